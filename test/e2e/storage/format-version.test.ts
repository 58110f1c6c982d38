// A data directory or an archive with an unsupported format version is refused and left untouched.
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, type TestContext, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { formatSegmentStem } from '#backup/store/object-names.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { logIndex, term } from '#raft/types.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';

const cluster = await Cluster.startFromNothing(1);
after(() => cluster.remove());
await cluster.execute(0, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES (1)']);
const node = cluster.file.nodes[0] ?? assert.fail('the cluster has no node');
await cluster.stop();

const checksums = (directory: string): string[] =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const path = join(directory, name);
    return statSync(path).isFile() ? `${name} ${hash('sha1', readFileSync(path))}` : name;
  });

const editJson = (fields: object) => (path: string) =>
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), ...fields }));

const editSegmentHeader = (path: string): void => {
  const segment = readFileSync(path);
  segment.writeUInt32LE(99, 8);
  writeFileSync(path, segment);
};

const editDatabase = (path: string): void => {
  using database = new DatabaseSync(path);
  database.exec("UPDATE _stockade_values SET value = 99 WHERE name = 'format'");
};

/** Edits the file whose name ends with `suffix`, until the test ends. */
const editFile = (t: TestContext, root: string, suffix: string, edit: (path: string) => void) => {
  const names = readdirSync(root, { recursive: true, encoding: 'utf8' });
  const name = names.find((one) => one.endsWith(suffix) && !one.startsWith('audit'));
  const path = join(root, name ?? assert.fail(suffix));
  const original = readFileSync(path);
  t.after(() => writeFileSync(path, original));
  edit(path);
};

/** Asserts that the command fails the safety check, and changes no file of the cluster. */
const assertRefused = async (t: TestContext, args: readonly string[], error: RegExp) => {
  const before = checksums(cluster.directory);
  const running = new RunningCommand(args);
  t.after(() => running.kill('SIGKILL'));
  assert.equal(await running.waitForExit(), 5, running.stderr);
  assert.match(running.stderr, error);
  assert.deepEqual(checksums(cluster.directory), before);
};

const tooNew = /has format version 99, .* only version \d.*Use the release/s;

for (const [what, suffix, edit, error] of [
  ['an older directory', 'identity.json', editJson({ version: 1 }), /version 1, .* only version 2/],
  ['a newer directory', 'identity.json', editJson({ version: 99 }), tooNew],
  ['a newer log', '.log', editSegmentHeader, tooNew],
  ['a newer database', 'state.sqlite', editDatabase, tooNew],
] as const) {
  test(`${what} is refused and not modified`, async (t) => {
    editFile(t, node.data, suffix, edit);
    await assertRefused(t, ['run', '--config', node.config], error);
    await assertRefused(t, ['recover', node.data], error);
  });
}

const restore = [
  'restore',
  ...['--store', join(cluster.directory, 'backups.json')],
  ...['--output', join(cluster.directory, 'restored.sqlite')],
];

test('a newer backup is not restored', async (t) => {
  editFile(t, join(cluster.directory, 'backups'), '.json', editJson({ format: 99, rows: 'new' }));
  await assertRefused(t, restore, tooNew);
});

test('a newer entry in the archive is not replayed', async (t) => {
  const store = openDirectoryStore(join(cluster.directory, 'backups'), systemFiles);
  const run = (await readCatalog(store)).runs.at(-1) ?? assert.fail('the archive is empty');
  // Field 1 is the format.
  const data = Buffer.of(0x08, 99);
  const entry = {
    index: logIndex(run.lastIndex + 1),
    term: term(9),
    kind: 'command',
    data,
  } as const;
  const content = gzipSync(encodeBatch([{ kind: 'entry', entry }]));
  const last = run.segments.at(-1) ?? assert.fail('there is no segment');
  const stem = formatSegmentStem({ ...last, firstIndex: entry.index, lastIndex: entry.index });
  const checksum = hash('sha256', Buffer.concat([Buffer.from(stem), content])).slice(0, 32);
  await writeObject(store, `${stem}${checksum}.gz`, content);
  await assertRefused(t, restore, tooNew);
});

test('recover reads the current version, given a node directory or its data directory', async (t) => {
  const root = temporaryDirectory(t);
  cpSync(node.data, join(root, 'data'), {
    recursive: true,
    filter: (path) => !path.endsWith('.sock'),
  });
  writeFileSync(join(root, 'node.yaml'), '');
  const { code, stdout, stderr } = await stockade(['recover', root]);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /\bn1\b/);
  assert.equal((await stockade(['recover', join(root, 'data')])).stdout, stdout);
});
