// Which absent files count as deleted.
import assert from 'node:assert/strict';
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { prepareDatabaseFiles } from '#db/storage/database-files.ts';
import { MissingFiles } from '#server/disk/missing-files.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const watch = (t: TestContext, files = systemFiles) => {
  const directory = temporaryDirectory(t);
  const paths = prepareDatabaseFiles(directory, systemEffects);
  const raised: string[] = [];
  const supervisor = { pid: 1 };
  const missing = new MissingFiles({
    files,
    directory,
    supervisor,
    raftLog: { findMissingFile: () => undefined },
    alarms: { raise: (_name, message) => raised.push(message.split(' ')[0] ?? '') },
  });
  const pollTwice = () => [missing.poll(), missing.poll()];
  return {
    ...paths,
    current: join(directory, 'db/CURRENT'),
    raised,
    supervisor,
    missing,
    pollTwice,
  };
};

test('the database, its WAL or CURRENT counts as deleted at the second poll without it', (t) => {
  for (const name of ['database', 'writeAheadLog', 'current'] as const) {
    const node = watch(t);
    writeFileSync(node.writeAheadLog, '');
    assert.deepEqual(node.pollTwice(), [false, false]);
    rmSync(node[name]);
    assert.deepEqual([node.pollTwice(), node.raised], [[false, true], [node[name]]]);
  }
});

test('so does a database that is replaced or emptied while its writer runs', (t) => {
  for (const isReplaced of [true, false]) {
    const { database, writeAheadLog, pollTwice, raised } = watch(t);
    for (const path of [database, writeAheadLog]) writeFileSync(path, 'pages');
    assert.deepEqual(pollTwice(), [false, false]);
    if (isReplaced) renameSync(database, `${database}.1`);
    writeFileSync(database, isReplaced ? 'pages' : '');
    assert.deepEqual([pollTwice(), raised], [[false, true], [database]]);
  }
});

test('a file that returns, and a WAL that the writer has not opened, raise nothing', (t) => {
  const { database, writeAheadLog, current, supervisor, missing, pollTwice, raised } = watch(t);
  writeFileSync(writeAheadLog, '');
  renameSync(database, join(dirname(database), 'away'));
  missing.poll();
  renameSync(join(dirname(database), 'away'), database);
  pollTwice();
  rmSync(writeAheadLog);
  supervisor.pid = 0;
  pollTwice();
  supervisor.pid = 2;
  mkdirSync(join(dirname(current), 'the previous generation'));
  pollTwice();
  assert.deepEqual(raised, []);
});

test('a lookup that fails in another way proves nothing', (t) => {
  const status = () => {
    throw Object.assign(new Error('I/O error'), { code: 'EIO' });
  };
  assert.deepEqual(watch(t, { ...systemFiles, status }).pollTwice(), [false, false]);
});
