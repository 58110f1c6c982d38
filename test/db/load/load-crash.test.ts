// Kills the last step of a load before each of its disk operations. The next writer must find the
// old or the new database intact, finish the step, and leave no temporary files.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { cpSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { testProgramOptions } from '#test/support/programs.ts';
import { effects, executeJson, temporaryDirectory, writerIn } from '../support.ts';
import { applySteps, convertedBytes, fileOf, stepEntry, stepsOf } from './support.ts';

// Copied directories must be private too.
process.umask(0o077);

const program = fileURLToPath(new URL('./load-crash-main.ts', import.meta.url));

/** Returns the operation before which the program was killed, or `applied`. */
const applyUntil = (args: readonly string[]): Promise<string> =>
  new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [...testProgramOptions, program, ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.on('close', (code, signal) => {
      if (code === 0 || signal === 'SIGKILL') resolve(output.trim());
      else reject(new Error(`the program exited with ${code ?? signal}`));
    });
  });

const hashOf = (directory: string) => {
  const reader = openReader({ dataDirectory: directory, ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

test('a load killed before any of its changes to the disk is loaded fully or not at all', async (t) => {
  const [old, directory, scratch] = [
    temporaryDirectory(t),
    temporaryDirectory(t),
    temporaryDirectory(t),
  ];
  const steps = stepsOf(
    convertedBytes(
      t,
      fileOf(t, "CREATE TABLE new(x); INSERT INTO new VALUES (zeroblob(50000)), ('new')"),
    ),
  );
  const end = steps.at(-1);
  assert.ok(end !== undefined);
  const writer = writerIn(t, old);
  executeJson(writer, ['CREATE TABLE old(x)', "INSERT INTO old VALUES ('old')"]);
  applySteps(writer, steps.slice(0, -1));
  const { appliedIndex } = writer.state;
  writer.close();
  const before = hashOf(old);
  const entry = stepEntry(appliedIndex + 1, end);
  const entryPath = join(scratch, 'entry.json');
  writeFileSync(
    entryPath,
    JSON.stringify({ ...entry, data: Buffer.from(entry.data).toString('base64') }),
  );

  const seen = { old: 0, new: 0 };
  let expectedState: string | undefined;
  for (let killBefore = 0; ; killBefore++) {
    rmSync(directory, { recursive: true });
    cpSync(old, directory, { recursive: true });
    const killPoint = await applyUntil([directory, entryPath, `${killBefore}`]);
    const next = writerIn(t, directory);
    const label = `killed before: ${killPoint}`;
    if (next.state.appliedIndex === appliedIndex) {
      seen.old += 1;
      assert.equal(hashOf(directory).digest, before.digest, label);
      next.apply([entry]);
    } else seen.new += 1;
    assert.equal(next.state.appliedIndex, appliedIndex + 1, label);
    next.removeLeftovers(true);
    next.close();
    const { digest, outcomeChain } = hashOf(directory);
    expectedState ??= `${digest} ${outcomeChain}`;
    assert.equal(`${digest} ${outcomeChain}`, expectedState, label);
    assert.equal(readdirSync(join(directory, 'db')).length, 2, label);
    assert.deepEqual(readdirSync(join(directory, 'loading')), [], label);
    if (killPoint === 'applied') break;
  }
  assert.ok(seen.old > 8 && seen.new > 1, JSON.stringify(seen));
});
