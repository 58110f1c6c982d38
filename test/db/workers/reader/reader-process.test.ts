// The resource limits and temporary files of a reader process.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { systemEffects } from '#base/io/effects.ts';
import { type ReaderProcess, startReaderProcess } from '#db/workers/reader/reader-process.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { eventually } from '#test/harness/wait.ts';
import { testProgramOptions } from '#test/support/programs.ts';

const directoryWithDatabase = (t: TestContext): string => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-reader-'));
  t.after(() => rmSync(directory, { recursive: true }));
  openWriter({ dataDirectory: directory, ...systemEffects }).close();
  return directory;
};

const setUp = (t: TestContext, directory: string): Promise<ReaderProcess> =>
  new Promise((resolve, reject) => {
    const reader = startReaderProcess(
      { directory, doubleQuotedStrings: false },
      {
        onReady: () => resolve(reader),
        onFailed: (reason) => reject(new Error(reason)),
        onExit: () => reject(new Error('the reader exited')),
      },
    );
    t.after(() => reader.kill());
  });

test('a reader has memory and file size limits, and core dumps are disabled', async (t) => {
  const reader = await setUp(t, directoryWithDatabase(t));
  const limits = readFileSync(`/proc/${reader.pid}/limits`, 'utf8');
  assert.match(limits, /^Max core file size +0 +0/m);
  assert.match(limits, /^Max address space +16384000000 +16384000000/m);
  assert.match(limits, /^Max file size +1073741824 +1073741824/m);
});

test('a query spills to a directory that is private to the server', async (t) => {
  const directory = directoryWithDatabase(t);
  const reader = await setUp(t, directory);
  const spill = join(directory, 'spill');
  assert.equal(statSync(spill).mode & 0o777, 0o700);
  // The query never yields a row, so its temporary files stay open for inspection.
  const text = `WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c LIMIT 150000),
      endless(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM endless)
    SELECT (SELECT count(*) FROM endless WHERE x <> length(r))
      FROM (SELECT randomblob(200) AS r FROM c ORDER BY r LIMIT -1 OFFSET 1)`;
  const command = encodeCommand({
    texts: [text],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: false,
    schemaIndex: 0,
    changesSchema: false,
    user: 'ada',
    requestId: 'r',
  });
  const request = { render: 1, rowsMax: 10, bytesMax: 1000, command };
  reader.calls.read({ user: 1, snapshot: '', isSuspect: false, request }).catch(() => undefined);
  const descriptors = `/proc/${reader.pid}/fd`;
  const opened = (): readonly string[] =>
    readdirSync(descriptors).flatMap((name) => {
      try {
        return [readlinkSync(join(descriptors, name))];
      } catch {
        // The descriptor was closed in the meantime.
        return [];
      }
    });
  const temporary = await eventually('the query spills to disk', () => {
    const paths = opened().filter((path) => path.endsWith(' (deleted)'));
    return Promise.resolve(paths.length > 0 && paths);
  });
  for (const path of temporary) assert.ok(path.startsWith(`${spill}/`), path);
  await eventually('the temporary files are unlinked', () =>
    Promise.resolve(
      readdirSync(spill, { recursive: true, withFileTypes: true }).every((entry) =>
        entry.isDirectory(),
      ),
    ),
  );
});

test('a query that exceeds the file size limit fails, and the next one runs', (t) => {
  const program = fileURLToPath(new URL('../../reader/spilling-reader-main.ts', import.meta.url));
  const node = [process.execPath, ...testProgramOptions, program]
    .map((word) => `"${word}"`)
    .join(' ');
  const run = (limit: string): string => {
    const command = `${limit}; exec ${node} "${directoryWithDatabase(t)}"`;
    const { stdout } = spawnSync('/bin/sh', ['-c', command], { encoding: 'utf8' });
    return stdout;
  };
  assert.match(run('true'), /^\{"columns".*\[\[149999\]\]\}\n\{.*\[\[1\]\]\}\n$/);
  assert.match(
    run('ulimit -f 8192'),
    /^\{"error":"the query needs too much temporary space \(db\.readTempBytes\)"\}\n\{.*\[\[1\]\]\}\n$/,
  );
});
