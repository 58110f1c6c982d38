// Clusters that were rebuilt from each other, in one store: the newest state, forks and retention.
import assert from 'node:assert/strict';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { SegmentWriter } from '#backup/archive/segments.ts';
import type { ConfiguredRetention } from '#backup/lineage/policy.ts';
import { announceCluster, findPredecessor } from '#backup/lineage/predecessor.ts';
import { updateRecords } from '#backup/lineage/records.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { ArchivePosition } from '#protocol/member.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { stockade } from '#test/harness/command.ts';
import { ArchivedDatabase, dayMs, flipByte, oneTable, refusal, restoreFrom } from './support.ts';

// In the opposite order of their creation, which therefore cannot come from their names.
const [a, b, c] = ['ffffffff', 'bbbbbbbb', '11111111'];

const openSharedStore = (t: TestContext) => {
  const path = temporaryDirectory(t);
  writeFileSync(join(path, 'stockade-store'), '');
  const store = openDirectoryStore(path, systemFiles);
  const file = join(temporaryDirectory(t), 'store.json');
  writeFileSync(file, JSON.stringify({ type: 'directory', path }), { mode: 0o600 });
  const newest = () => findPredecessor(store, 'directory');
  /** Has archived a write, but has no backup. */
  const announce = async (cluster: string, predecessor: ArchivePosition | undefined, day = 0) => {
    const database = new ArchivedDatabase(t, oneTable);
    database.advanceClock(day * dayMs);
    const identity = { cluster, record: { predecessor } };
    const segments = new SegmentWriter(store, undefined, database.clock);
    const write = async (): Promise<void> => {
      database.write([`CREATE TABLE IF NOT EXISTS t${cluster}_${database.index}(a)`]);
      await segments.append({ cluster, timeline: 1 }, database.pending.splice(0));
    };
    await announceCluster(store, cluster, database.clock.wallMs());
    await write();
    const backUp = (periodMs?: number) =>
      database.take({ ...identity, keep: { count: 1, periodMs } }, store);
    return {
      database,
      write,
      backUp,
      run: (keep: ConfiguredRetention) => database.take({ ...identity, keep }, store),
      fork: async () => (await updateRecords(store, await readCatalog(store), identity)).fork,
      /** A day passes, with a write and a backup at its end. */
      passDay: async (periodMs: number): Promise<void> => {
        database.advanceClock(dayMs);
        await write();
        await backUp(periodMs);
      },
    };
  };
  return {
    path,
    store,
    file,
    newest,
    announce,
    start: async (cluster: string, day = 0) => {
      const started = await announce(cluster, await newest(), day);
      await started.backUp();
      return started;
    },
    namesOf: (cluster: string) =>
      readdirSync(path).filter((name) => /-([0-9a-f]{8})-/.exec(name)?.[1] === cluster),
    restore: (target = {}) => restoreFrom(t, { store, identities: [] }, target),
  };
};

test('a directory is an empty store only if the operator has said so', async (t) => {
  const { path, newest } = openSharedStore(t);
  assert.equal(await newest(), undefined);
  rmSync(join(path, 'stockade-store'));
  await assert.rejects(newest(), refusal('store_failed', /may not be mounted/));
  rmSync(path, { recursive: true });
  await assert.rejects(newest(), refusal('store_failed', /no such directory/));
});

test('the newest state is that of the last successor, and earlier moments stay', async (t) => {
  const { start, newest, restore, file } = openSharedStore(t);
  const first = await start(a);
  await first.write();
  await start(b, 1);
  const third = await start(c, 2);
  await third.write();
  assert.deepEqual(await newest(), { cluster: c, timeline: 1, index: third.database.index });
  assert.equal(await third.fork(), '');
  assert.equal((await restore()).content, third.database.contentHash());
  const to = first.database.clock.wallMs();
  assert.equal((await restore({ to })).content, first.database.contentHash());
  const before = first.database.index + 1;
  await assert.rejects(restore({ before }), refusal('not_found', /ambiguous: it is in clusters/));
  assert.equal((await restore({ before, cluster: a })).content, first.database.contentHash());
  const { stdout } = await stockade(['history', '--store', file]);
  assert.deepEqual(stdout.match(/(?<=^cluster )\w+/gm), [a, b, c]);
});

test('a cluster that died before its first backup is ignored, and expires', async (t) => {
  const { start, announce, newest, restore, namesOf } = openSharedStore(t);
  await announce('dddddddd', undefined);
  assert.equal(await newest(), undefined);
  const first = await start(a);
  const end = await newest();
  await announce(b, end);
  assert.deepEqual(await newest(), end);
  assert.equal((await restore()).content, first.database.contentHash());
  assert.equal(await first.fork(), '');
  await first.backUp();
  assert.equal(namesOf(b).length, 2, 'it may still be starting');
  first.database.advanceClock(2 * dayMs);
  await first.backUp();
  assert.deepEqual(namesOf(b), []);
});

test('a successor that has lost objects is not replaced by its predecessor', async (t) => {
  const { path, start, newest, restore, namesOf } = openSharedStore(t);
  await start(a);
  const second = await start(b);
  const remove = (pattern: RegExp): void => {
    for (const name of namesOf(b)) if (pattern.test(name)) rmSync(join(path, name));
  };
  remove(/-after-/);
  await assert.rejects(newest(), refusal('backup_invalid', /2 clusters/));
  assert.equal(await second.fork(), '', 'it stores its record again');
  assert.equal((await newest())?.cluster, b);
  remove(/\.sqlite/);
  await assert.rejects(restore(), refusal('not_found', /no backup leads to it/));
  remove(/-log-/);
  await assert.rejects(newest(), refusal('backup_invalid', /no backup of its cluster bbbbbbbb/));
  await assert.rejects(restore(), refusal('not_found', /no backup of its newest cluster/));
});

test("retention counts a predecessor's backups as older backups of its successor", async (t) => {
  const { start, restore, namesOf, newest } = openSharedStore(t);
  const periodMs = 2.5 * dayMs;
  const first = await start(a);
  await first.passDay(periodMs);
  const [to, content] = [first.database.clock.wallMs(), first.database.contentHash()];
  const second = await start(b, 1.01);
  await second.passDay(periodMs);
  const third = await start(c, 2.02);
  const backupsOf = (id: string) => namesOf(id).filter((name) => name.endsWith('.json')).length;
  const counts = [];
  for (let day = 0; day < 4; day++) {
    await third.passDay(periodMs);
    counts.push([a, b, c].map(backupsOf));
    if (day === 0) assert.equal((await restore({ to })).content, content);
    assert.equal((await newest())?.cluster, c);
  }
  assert.deepEqual(counts, [
    [2, 2, 2],
    [0, 2, 3],
    [0, 0, 4],
    [0, 0, 4],
  ]);
  assert.deepEqual([...namesOf(a), ...namesOf(b)], []);
  assert.equal((await restore()).content, third.database.contentHash());
});

const unset = { count: 1, periodMs: 7 * dayMs, unset: ['periodMs', 'count'] } as const;

/** `a` has five backups, ten days apart. Its successor `b` has run for eight days. */
const withSuccessor = async (t: TestContext, change?: (paths: readonly string[]) => void) => {
  const { path, start, announce, newest, namesOf } = openSharedStore(t);
  const first = await start(a);
  for (let backup = 1; backup < 5; backup++) {
    first.database.advanceClock(9 * dayMs);
    await first.passDay(90 * dayMs);
  }
  const pathsOf = (id: string) => namesOf(id).map((name) => join(path, name));
  change?.(pathsOf(a));
  const second = await announce(b, await newest(), 42);
  await second.run(unset);
  second.database.advanceClock(8 * dayMs);
  const backupsOfFirst = () => namesOf(a).filter((name) => name.endsWith('.json')).length;
  return { second, backupsOfFirst, pathsOf };
};

test("a successor without settings applies its predecessor's retention", async (t) => {
  const { second, backupsOfFirst } = await withSuccessor(t);
  assert.equal((await second.run(unset)).pruneError, '');
  assert.equal(backupsOfFirst(), 5);
  second.database.advanceClock(53 * dayMs);
  await second.run(unset);
  assert.equal(backupsOfFirst(), 4);
  const { policy } = await second.run({ count: 1, periodMs: dayMs });
  assert.deepEqual([backupsOfFirst(), policy.earlier?.periodMs], [0, 90 * dayMs]);
});

test('a predecessor that has recorded no retention keeps its backups until keepFor is set', async (t) => {
  const { second, backupsOfFirst } = await withSuccessor(t, (paths) => {
    for (const path of paths) if (path.includes('-retention-')) rmSync(path);
  });
  assert.match((await second.run(unset)).pruneError, /Set backup.auto.keepFor/);
  assert.equal(backupsOfFirst(), 5);
  assert.equal((await second.run({ ...unset, unset: ['count'] })).pruneError, '');
  assert.equal(backupsOfFirst(), 0);
});

test("a predecessor's damaged backup replaces nothing, and is reported", async (t) => {
  const { second, backupsOfFirst, pathsOf } = await withSuccessor(t, (paths) => {
    flipByte(paths.findLast((path) => path.endsWith('.sqlite.gz')) ?? '');
  });
  // The successor's own backup is damaged too, so that the predecessor's are needed.
  flipByte(pathsOf(b).find((path) => path.endsWith('.sqlite.gz')) ?? '');
  const { pruneError, corrupt } = await second.run({ count: 1, periodMs: dayMs });
  assert.match(pruneError, /is corrupt.*ffffffff/);
  assert.deepEqual([corrupt.length, backupsOfFirst()], [1, 2]);
});

for (const activity of ['writes again', 'is idle']) {
  test(`BAK-08: a predecessor that ${activity} loses no object, and no restore guesses`, async (t) => {
    const { start, newest, restore, namesOf, file } = openSharedStore(t);
    const live = await start(a);
    await live.passDay(dayMs);
    const original = namesOf(a);
    const copy = await start(b, 1);
    for (let round = 0; round < 3; round++) {
      copy.database.advanceClock(1000);
      await copy.write();
      await copy.backUp(1);
    }
    assert.deepEqual(namesOf(a), original, 'it has had no time to notice the copy');
    if (activity === 'is idle') await live.backUp();
    else await live.write();
    const names = [...namesOf(a), ...namesOf(b)];
    for (const cluster of [copy, copy, live, live]) await cluster.passDay(1);
    const left = [...namesOf(a), ...namesOf(b)];
    assert.deepEqual(
      names.filter((name) => !left.includes(name)),
      [],
    );
    assert.match(await live.fork(), /2 clusters.*This one is ffffffff/);
    assert.match(await copy.fork(), /2 clusters.*This one is bbbbbbbb/);
    await assert.rejects(newest(), refusal('backup_invalid', /do not continue each other/));
    await assert.rejects(restore(), refusal('not_found', /do not continue each other/));

    const [kept, id] = activity === 'is idle' ? ([live, b] as const) : ([copy, a] as const);
    const discard = ['backups', 'discard', '--store', file, '--cluster', id];
    assert.match((await stockade(discard)).stderr, /pass --force/);
    assert.deepEqual([...namesOf(a), ...namesOf(b)], left);
    assert.equal((await stockade([...discard, '--force'])).code, 0);
    assert.equal(await kept.fork(), '');
    assert.equal((await restore()).content, kept.database.contentHash());
  });
}

test('two successors of one cluster, or two first clusters, are a fork', async (t) => {
  for (const hasPredecessor of [true, false]) {
    const { start, announce, newest } = openSharedStore(t);
    if (hasPredecessor) await start(a);
    const end = await newest();
    const pair = [await announce(b, end), await announce(c, end)];
    for (const cluster of pair) await cluster.backUp();
    for (const cluster of pair) assert.match(await cluster.fork(), /2 clusters/);
    await assert.rejects(newest(), refusal('backup_invalid', /11111111.*bbbbbbbb/));
  }
});

test('clusters without the setting share a store as before', async (t) => {
  const database = new ArchivedDatabase(t, oneTable);
  for (const cluster of [a, b]) await database.backUp({ cluster });
  const { store } = database;
  const { fork } = await updateRecords(store, await readCatalog(store), { cluster: a });
  assert.equal(fork, '');
  assert.ok(!(await store.list()).some(({ name }) => name.startsWith('stockade-cluster-')));
  await assert.rejects(
    findPredecessor(store, 'directory'),
    refusal('backup_invalid', /2 clusters/),
  );
});
