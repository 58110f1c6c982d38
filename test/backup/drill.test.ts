// What one restore drill, or one inspection, finds in a store.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { SegmentWriter } from '#backup/archive/segments.ts';
import { type DrillOptions, type DrillTask, runDrill } from '#backup/drill/run-drill.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import { inspectStore } from '#backup/watch/inspect-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { logIndex, term } from '#raft/types.ts';
import { commandEntry, effects, temporaryDirectory } from '#test/db/support.ts';
import { skipOutsideCi } from '#test/e2e/infrastructure/programs.ts';
import { ArchivedDatabase, cluster, dayMs, flipByte, oneTable, startSqlite } from './support.ts';

const drill = async (
  t: TestContext,
  store: BackupStore,
  task: Partial<DrillTask> = {},
  overrides: Partial<DrillOptions> = {},
) => {
  const directory = temporaryDirectory(t);
  const result = await runDrill(
    { cluster, round: 0, corrupt: [], ...task },
    {
      store,
      identities: [],
      path: join(directory, 'restored.sqlite'),
      effects,
      startSqlite,
      onProgress: () => undefined,
      hasSpaceFor: () => true,
      isForeign: async () => false,
      ...overrides,
    },
  );
  assert.deepEqual(readdirSync(directory), []);
  return result;
};

const success = { checked: 'restore', corrupt: [] };

/** Backups a day apart, each followed by a segment. Returns their paths in that order. */
const withBackups = async (t: TestContext, count: number, statements?: readonly string[]) => {
  const database = new ArchivedDatabase(t, statements);
  const paths: string[] = [];
  for (let day = 0; day < count; day++) {
    database.advanceClock(dayMs);
    paths.push(join(database.storePath, (await database.backUp()).name));
    database.write([`CREATE TABLE t${day}(a)`]);
    paths.push(await database.archive());
  }
  return { database, store: database.store, paths };
};

test('a drill names a corrupt object of the last two stages, in any round', async (t) => {
  const { database, store, paths } = await withBackups(t, 2);
  const objects = readdirSync(database.storePath);
  assert.deepEqual(await drill(t, store), success);
  assert.deepEqual(readdirSync(database.storePath), objects);
  for (const path of paths) {
    const undo = flipByte(path);
    const { corrupt, fault } = await drill(t, store);
    assert.deepEqual([corrupt.map(({ name }) => name), fault?.code], [[basename(path)], 'corrupt']);
    assert.ok(fault?.message.includes(basename(path)), fault?.message);
    undo();
  }
});

test('an older object is found in one of seven rounds, and is then known', async (t) => {
  const { store, paths } = await withBackups(t, 3, oneTable);
  const [, path = ''] = paths;
  const undo = flipByte(path);
  const faults = [];
  for (let round = 0; round < 7; round++) faults.push((await drill(t, store, { round })).fault);
  assert.equal(faults.filter((fault) => fault?.code === 'corrupt').length, 1);
  const known = { corrupt: [basename(path)] };
  const { corrupt, fault } = await drill(t, store, known);
  assert.deepEqual([corrupt.length, fault], [1, undefined]);
  undo();
  assert.deepEqual(await drill(t, store, known), success);
});

test('a drill fails as long as the newest backup is corrupt or missing', async (t) => {
  const { database, store, paths } = await withBackups(t, 2, oneTable);
  const [, , newest = ''] = paths;
  const known = { corrupt: [basename(newest)] };
  flipByte(newest);
  assert.equal((await drill(t, store, known)).fault?.code, 'corrupt');
  rmSync(newest);
  assert.match((await drill(t, store)).fault?.message ?? '', /is missing/);
  await database.backUp();
  assert.deepEqual(await drill(t, store, known), success);
});

test('a drill compares the replay with the newest backup', async (t) => {
  const { database, store } = await withBackups(t, 1);
  const index = database.write(['INSERT INTO t0 VALUES(1)']);
  const forged = commandEntry(index, ['INSERT INTO t0 VALUES(2)']);
  await database.archive([{ ...forged, index: logIndex(index), term: term(1) }]);
  await database.backUp();
  assert.match((await drill(t, store)).fault?.message ?? '', /does not have the content of/);
});

test('a drill does not start without space, and stops when it runs out', async (t) => {
  const { store } = await withBackups(t, 1);
  for (const hasSpaceFor of [(bytes: number) => bytes === 0, (bytes: number) => bytes > 0]) {
    assert.equal((await drill(t, store, {}, { hasSpaceFor })).fault?.code, 'disk_full');
  }
});

test('without a key a drill compares checksums, and says so', async (t) => {
  const database = new ArchivedDatabase(t);
  const { store, storePath } = database;
  const identity = await generateX25519Identity();
  const [identities, recipients] = [[identity], [await identityToRecipient(identity)]];
  const backup = await database.backUp({ recipients });
  database.write(['CREATE TABLE t(a)']);
  const segment = await new SegmentWriter(store, recipients, database.clock).append(
    { cluster: shortClusterId(cluster), timeline: 1 },
    database.pending,
  );
  assert.deepEqual(await drill(t, store), { ...success, checked: 'checksums' });
  assert.deepEqual(await drill(t, store, {}, { identities }), success);
  for (const { name } of [backup, segment]) {
    const undo = flipByte(join(storePath, name));
    assert.equal((await drill(t, store)).corrupt[0]?.name, name);
    undo();
  }
  rmSync(join(storePath, backup.name));
  assert.match((await drill(t, store)).fault?.message ?? '', /no backup leads/);
});

test('an inspection tells a deleted object from an expired one', async (t) => {
  const { database, store, paths } = await withBackups(t, 4, oneTable);
  const { backups, segments } = await readCatalog(store);
  const periodMs = 1.5 * dayMs;
  const expected = { backups, damage: [], keptFromMs: database.clock.wallMs() - periodMs };
  const inspect = async () => {
    const { damage, needsBackup } = await inspectStore(
      store,
      segments.at(-1) ?? assert.fail(),
      expected,
    );
    return [needsBackup, ...damage.map(({ name }) => name)];
  };
  await database.take({ intervalMs: dayMs, keep: { count: 1, periodMs } });
  assert.ok((await readCatalog(store)).backups.length < backups.length);
  assert.deepEqual(await inspect(), [false]);
  const [, , base = '', , , , newest = ''] = paths;
  for (const path of [base, `${base}.json`]) rmSync(path);
  assert.ok((await inspect()).includes(basename(base)));
  writeFileSync(`${newest}.json`, '{');
  const findings = await inspect();
  assert.deepEqual([findings[0], findings.at(-1)], [true, basename(newest)]);
});

test('a store that 1.0.0 wrote passes a drill and an inspection', async (t) => {
  const root = temporaryDirectory(t);
  const release = join(import.meta.dirname, '../data/releases/1.0.0.tar.gz');
  execFileSync('tar', ['-xzf', release, '--no-same-owner', '-C', root]);
  const { arch } = JSON.parse(readFileSync(join(root, 'expected.json'), 'utf8')) as {
    arch: string;
  };
  if (arch !== process.arch) return skipOutsideCi(t, 'entries replay only on their architecture');
  const store = openDirectoryStore(join(root, 'backups'), systemFiles);
  const last = (await readCatalog(store)).segments.at(-1) ?? assert.fail();
  assert.deepEqual(await drill(t, store, { cluster: last.cluster }), success);
  const inspection = await inspectStore(store, last, { backups: [], damage: [], keptFromMs: 0 });
  assert.deepEqual([inspection.damage, inspection.needsBackup], [[], false]);
});
