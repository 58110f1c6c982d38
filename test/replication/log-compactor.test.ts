// What the compactor discards, with real cores: whatever it decides the core must be able to live
// with, so each compaction is also one of its log.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { logIndex } from '#raft/types.ts';
import { LogCompactor, type LogCompactorOptions } from '#replication/log-compactor.ts';
import { type Cluster, command, createLedCluster } from '#test/raft/cluster.ts';

const entryBytes = 1000;

interface CompactionFixture {
  readonly cluster: Cluster;
  /** Where the log begins now. */
  readonly compactedIndex: () => number;
  readonly appliedIndex: () => number;
  /** Applies this many entries, in batches of ten, and waits for the compactor each time. */
  readonly write: (count: number) => Promise<void>;
}

const withCompactor = (
  voters: readonly string[],
  options: Partial<LogCompactorOptions>,
  cluster = createLedCluster(voters, { uncommittedBytesMax: 1e9, inFlightBytesMax: 1e9 }),
): CompactionFixture => {
  const { node } = cluster.member('a');
  let reportedIndex = node.database.appliedIndex as number;
  const compactor = new LogCompactor(
    {
      raft: node.raft,
      log: node.disk,
      trailingEntries: 100,
      trailingBytes: 1e9,
      segmentBytes: 10 * entryBytes,
      databaseBytes: () => 1e9,
      isAlone: () => false,
      durableIndex: () => Promise.resolve(node.database.appliedIndex),
      heldIndex: () => undefined,
      suspectIndex: () => 0,
      ...options,
    },
    node.disk.durable.compactedIndex,
    node.database.appliedIndex,
  );
  return {
    cluster,
    compactedIndex: () => node.disk.durable.compactedIndex,
    appliedIndex: () => node.database.appliedIndex,
    write: async (count) => {
      for (let at = 0; at < count; at += 10) {
        for (let one = 0; one < 10; one++) node.raft.propose(command('x'.repeat(entryBytes)));
        cluster.settle('a');
        cluster.deliverAll();
        const entries = node.database.applied.filter(({ index }) => index > reportedIndex);
        reportedIndex = node.database.appliedIndex;
        compactor.applied(entries);
        await new Promise(setImmediate);
      }
    },
  };
};

test('the trailing entries stay in the log, what is before them goes', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], {});
  await write(90);
  assert.equal(compactedIndex(), 0);
  await write(400);
  const kept = appliedIndex() - compactedIndex();
  assert.ok(kept >= 100 && kept <= 120, `${kept} entries`);
});

test('fewer entries stay when they have more bytes than the window', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], {
    trailingEntries: 1_000_000,
    trailingBytes: 50 * entryBytes,
  });
  await write(400);
  const kept = appliedIndex() - compactedIndex();
  assert.ok(kept >= 45 && kept <= 75, `${kept} entries`);
});

test('of a small database a quarter of its bytes stays, but four segments', async () => {
  let databaseBytes = 400 * entryBytes;
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], {
    trailingEntries: 1_000_000,
    trailingBytes: 300 * entryBytes,
    databaseBytes: () => databaseBytes,
  });
  const kept = (): number => appliedIndex() - compactedIndex();
  await write(400);
  assert.ok(kept() >= 90 && kept() <= 125, `${kept()} entries`);
  databaseBytes = 0;
  await write(100);
  assert.ok(kept() >= 35 && kept() <= 65, `${kept()} entries`);
});

test('a node that is alone keeps one segment', async () => {
  const options = { trailingEntries: 1e6, trailingBytes: 300 * entryBytes, isAlone: () => true };
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], options);
  await write(400);
  const kept = appliedIndex() - compactedIndex();
  assert.ok(kept >= 10 && kept <= 30, `${kept} entries`);
});

test('where the size of the database cannot be told, what is configured stays', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], {
    trailingEntries: 1_000_000,
    trailingBytes: 100 * entryBytes,
    databaseBytes: () => {
      throw new Error('no such file');
    },
  });
  await write(400);
  const kept = appliedIndex() - compactedIndex();
  assert.ok(kept >= 90 && kept <= 125, `${kept} entries`);
});

test('nothing goes that the database would not hold after a power cut', async () => {
  let durable = 30;
  const { write, compactedIndex } = withCompactor(['a'], {
    trailingEntries: 0,
    durableIndex: () => Promise.resolve(durable),
  });
  await write(200);
  assert.equal(compactedIndex(), 30);
  durable = 90;
  await write(20);
  assert.equal(compactedIndex(), 90);
});

test('without a writer nothing goes, and with the next one it does', async () => {
  let hasWriter = false;
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], {
    trailingEntries: 0,
    durableIndex: () =>
      hasWriter ? Promise.resolve(appliedIndex()) : Promise.reject(new Error('no writer')),
  });
  await write(100);
  assert.equal(compactedIndex(), 0);
  hasWriter = true;
  await write(20);
  assert.ok(compactedIndex() > 100);
});

test('what a live follower lacks stays, within four times the bytes of the window', async () => {
  const { cluster, write, compactedIndex, appliedIndex } = withCompactor(['a', 'b', 'c'], {
    trailingEntries: 10,
    trailingBytes: 100 * entryBytes,
  });
  // c answers heartbeats, but nothing that was appended reaches it.
  const match = appliedIndex();
  cluster.cut('a', 'c');
  await write(200);
  assert.ok(compactedIndex() <= match, `${compactedIndex()}, c has ${match}`);
  await write(600);
  const kept = appliedIndex() - compactedIndex();
  assert.ok(kept >= 350 && kept <= 480, `${kept} entries`);
});

test('a follower that was not heard lately keeps nothing', async () => {
  const { cluster, write, compactedIndex, appliedIndex } = withCompactor(['a', 'b', 'c'], {
    trailingEntries: 10,
  });
  cluster.isolate('c');
  // Two checks of the quorum: in the first c still counts as heard.
  for (let tick = 0; tick < 25; tick++) {
    cluster.tick('a');
    cluster.deliverAll();
  }
  await write(100);
  assert.ok(appliedIndex() - compactedIndex() <= 40);
});

test('what a snapshot in progress needs behind it stays', async () => {
  let held: number | undefined = 42;
  const { write, compactedIndex } = withCompactor(['a'], {
    trailingEntries: 0,
    heldIndex: () => held,
  });
  await write(200);
  assert.equal(compactedIndex(), 42);
  held = undefined;
  await write(20);
  assert.ok(compactedIndex() > 100);
});

test('an adopted snapshot takes the place of what was counted before it', async () => {
  const cluster = createLedCluster(['a']);
  const { raft, disk, database } = cluster.member('a').node;
  const compactions: number[] = [];
  const compactor = new LogCompactor(
    {
      raft,
      log: { compact: (index) => compactions.push(index) },
      trailingEntries: 0,
      trailingBytes: 1e9,
      segmentBytes: 1,
      databaseBytes: () => 0,
      isAlone: () => false,
      durableIndex: () => Promise.resolve(2),
      heldIndex: () => undefined,
      suspectIndex: () => 0,
    },
    disk.durable.compactedIndex,
    database.appliedIndex,
  );
  // Its reply comes when the log begins after entry 1000 already.
  compactor.applied([...database.applied]);
  compactor.restarted(logIndex(1000));
  await new Promise(setImmediate);
  assert.deepEqual(compactions, []);
});

test('a follower that lacks a doubted entry is not sent it, although the disk still has it', async () => {
  for (const [suspectIndex, isSent] of [
    [0, true],
    [20, false],
    [1000, true],
  ] as const) {
    const { cluster, write, compactedIndex } = withCompactor(['a', 'b', 'c'], {
      suspectIndex: () => suspectIndex,
    });
    cluster.isolate('c');
    await write(30);
    cluster.mend();
    for (let tick = 0; tick < 5; tick++) {
      cluster.tick('a');
      cluster.deliverAll();
    }
    assert.equal(compactedIndex(), 0);
    const log = cluster.member('c').node.disk.durable;
    assert.equal(
      log.entries.some(({ index }) => index === 20),
      isSent,
      `${suspectIndex}`,
    );
  }
});
