// Another history appears in a store without a claim, as from a copy that runs 1.2.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { SegmentWriter } from '#backup/archive/segments.ts';
import { discardedHistory } from '#backup/forks/discard.ts';
import type { RestoreTarget } from '#backup/restore/target.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { writeMarker } from '#backup/store/markers.ts';
import { shortClusterId } from '#backup/store/object-names.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { commandEntry } from '#test/db/support.ts';
import { startLeader } from './leader.ts';
import { ArchivedDatabase, cluster as clusterId, dayMs, refusal, restoreFrom } from './support.ts';

const cluster = shortClusterId(clusterId);
const forked = refusal('not_found', /more than one history/);

const foreignEntries = (afterIndex: number, count: number, inTerm: number): Entry[] =>
  Array.from({ length: count }, (_, at) => {
    const index = logIndex(afterIndex + 1 + at);
    return { ...commandEntry(index, ["INSERT INTO t VALUES('copy')"]), index, term: term(inTerm) };
  });

const startWithStore = async (t: TestContext, drillInterval: string) => {
  const leader = await startLeader(t, { 'backup.auto.drillInterval': drillInterval });
  const { storeFile, clock } = leader.database;
  const store = await openStore(readStoreSettings(storeFile, systemFiles), systemFiles, t.signal);
  t.after(() => store.close());
  await leader.untilHealthy();
  return {
    ...leader,
    upload: (timeline: number, entries: readonly Entry[]) =>
      new SegmentWriter(store, undefined, clock).append({ cluster, timeline }, entries),
    restore: (target: RestoreTarget) => restoreFrom(t, { store, identities: [] }, target),
    discard: async (timeline: number): Promise<void> => {
      for (const name of discardedHistory(await readCatalog(store), timeline)) {
        await store.remove(name);
      }
    },
  };
};

test('BAK-08: the watch of an idle leader', async (t) => {
  const leader = await startWithStore(t, 'off');
  const { database, server, upload, restore, insert } = leader;
  const assertForkEnds = async (own: number, other: number): Promise<void> => {
    await leader.untilRaised(new RegExp(`^archive_forked: .*writes timeline ${own}`));
    await assert.rejects(restore({}), forked);
    await insert();
    assert.equal((await restore({ timeline: own })).content, database.contentHash());
    await leader.discard(other);
    await leader.untilHealthy();
    assert.equal((await restore({})).content, database.contentHash());
    assert.deepEqual(leader.status().backups.damage, []);
  };

  await t.test('accepts the late upload and the claim of a deposed leader', async () => {
    for (let row = 0; row < 3; row++) await insert();
    await upload(1, database.pending.slice(-3, -1));
    server.objects.set(`stockade-claim-${cluster}`, Buffer.from('deposed'));
    await insert();
    const inspections = () => server.seen.filter(({ url }) => url.includes('.json')).length;
    const before = inspections();
    await leader.until('the store is inspected', () => inspections() > before + 1);
    assert.deepEqual([leader.alarms.active, leader.status().archive.timeline], [[], 1]);
    assert.equal((await restore({})).content, database.contentHash());
    await assert.rejects(leader.discard(1), refusal('not_found', /competes with no other/));
  });

  await t.test('finds a later timeline', async () => {
    await upload(2, foreignEntries(database.index - 2, 1, 2));
    await assertForkEnds(1, 2);
  });

  await t.test('finds entries after its own', async () => {
    await upload(1, foreignEntries(database.index, 2, 2));
    await assertForkEnds(2, 1);
  });

  await t.test('finds entries among its own, which differ only in their digests', async () => {
    const { index } = database;
    database.write(['INSERT INTO t VALUES(1)']);
    await insert();
    await insert();
    await upload(2, foreignEntries(index, 1, 1));
    await assert.rejects(restore({ timeline: 2 }), /mixes two histories/);
    await assertForkEnds(3, 2);
  });
});

test('the drill fails during a fork, and succeeds after it', async (t) => {
  const leader = await startWithStore(t, '1s');
  await leader.upload(2, foreignEntries(leader.database.index, 1, 2));
  await leader.untilRaised(/^drill_failed: .*more than one history/);
  await assert.rejects(leader.discard(1), refusal('not_found', /no history but timeline 1/));
  await leader.discard(2);
  await leader.untilHealthy();
});

const withBackup = async (t: TestContext): Promise<ArchivedDatabase> => {
  const database = new ArchivedDatabase(t, ['CREATE TABLE t(a)']);
  database.write(['INSERT INTO t VALUES(0)']);
  await database.archive();
  await database.backUp();
  return database;
};

test('without a leader, a mixed timeline is restored only up to where it parts', async (t) => {
  const database = await withBackup(t);
  const [index, content] = [database.index, database.contentHash()];
  await database.archive(foreignEntries(index, 2, 2));
  for (const rows of [1, 2]) {
    for (let row = 0; row < rows; row++) database.write(['INSERT INTO t VALUES(1)']);
    await database.archive();
  }
  await assert.rejects(database.restore({}), forked);
  await assert.rejects(database.restore({ timeline: 1 }), new RegExp(`after entry ${index}$`));
  assert.equal((await database.restore({ timeline: 1, before: index + 1 })).content, content);
});

test('nothing expires during a fork, marked or not', async (t) => {
  const database = await withBackup(t);
  const { store } = database;
  const [first] = (await readCatalog(store)).backups;
  const isKeptAfterDays = async (timeline: number): Promise<boolean> => {
    for (let round = 0; round < 2; round++) {
      database.advanceClock(2 * dayMs);
      database.write(['INSERT INTO t VALUES(1)']);
      await database.archive(undefined, timeline);
      await database.backUp({ timeline, keep: { count: 1, periodMs: dayMs } });
    }
    return (await store.list()).some(({ name }) => name === first?.name);
  };
  await database.archive(foreignEntries(database.index, 1, 2), 2);
  assert.equal(await isKeptAfterDays(1), true);
  await writeMarker(store, { kind: 'fork', cluster, earlier: 1, later: 2 });
  assert.equal(await isKeptAfterDays(3), true);
  for (const name of discardedHistory(await readCatalog(store), 2)) await store.remove(name);
  assert.equal(await isKeptAfterDays(3), false);
});

test('discarding the earlier of two timelines keeps what precedes the later', async (t) => {
  const database = await withBackup(t);
  const { store, index } = database;
  const content = database.contentHash();
  for (let row = 0; row < 5; row++) database.write(['INSERT INTO t VALUES(1)']);
  await database.archive(database.pending.slice(-1), 2);
  await database.backUp({ timeline: 2 });
  // A copy from before the gap continues the first timeline.
  database.advanceClock(dayMs);
  const data = Buffer.alloc(0);
  await database.archive([{ index: logIndex(index + 1), term: term(2), kind: 'barrier', data }]);
  await writeMarker(store, { kind: 'fork', cluster, earlier: 1, later: 2 });
  for (const name of discardedHistory(await readCatalog(store), 1)) await store.remove(name);
  const past = await database.restore({ timeline: 1 });
  assert.deepEqual([past.index, past.content], [index, content]);
  assert.equal((await database.restore({})).content, database.contentHash());
});
