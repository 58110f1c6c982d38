// Log compaction against real Raft cores, which must keep working after every compaction.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { AppliedBatch } from '#db/writer/writer.ts';
import { logIndex } from '#raft/types.ts';
import { LogCompactor, type LogCompactorOptions } from '#replication/log-compactor.ts';
import type { RaftDriver } from '#replication/raft-driver.ts';
import { type Cluster, command, createClusterWithLeader } from '#test/raft/cluster.ts';
import { createDriver, createFeed } from '#test/replication/events.ts';

const entryBytes = 1000;

interface CompactionFixture {
  readonly cluster: Cluster;
  readonly compactor: LogCompactor;
  readonly driver: RaftDriver;
  /** The last discarded entry. */
  readonly compactedIndex: () => number;
  readonly appliedIndex: () => number;
  /** Applies this many entries, in batches of ten, and waits for the compactor each time. */
  readonly write: (count: number) => Promise<void>;
}

type Settings = LogCompactorOptions['settings'];

interface Conditions extends Partial<Settings> {
  readonly databaseBytes?: () => number;
  readonly durableIndex?: () => Promise<number>;
  readonly heldIndex?: () => number | undefined;
  readonly suspectIndex?: number;
  readonly flush?: () => boolean;
}

const withCompactor = (
  voters: readonly string[],
  conditions: Conditions,
  cluster = createClusterWithLeader(voters, { uncommittedBytesMax: 1e9, inFlightBytesMax: 1e9 }),
): CompactionFixture => {
  const { node } = cluster.member('a');
  let reportedIndex = node.database.appliedIndex as number;
  const { databaseBytes = () => 1e9, heldIndex, suspectIndex = 0 } = conditions;
  const { durableIndex = () => Promise.resolve(node.database.appliedIndex) } = conditions;
  const [driver, feed] = [createDriver(), createFeed()];
  const holder = {
    get heldIndex() {
      return heldIndex?.();
    },
  };
  const settings = {
    trailingEntries: 100,
    trailingBytes: 1e9,
    segmentBytes: 10 * entryBytes,
    ...conditions,
  };
  const options = {
    raft: node.raft,
    log: node.disk,
    driver,
    feed,
    configurations: { flush: conditions.flush ?? (() => true) },
    supervisor: { durableIndex },
    settings,
    databaseBytes,
    holders: [holder],
    quarantine: { suspectIndex },
  };
  const compactor = new LogCompactor(
    options,
    node.disk.durable.compactedIndex,
    node.database.appliedIndex,
  );
  return {
    cluster,
    compactor,
    driver,
    compactedIndex: () => node.disk.durable.compactedIndex,
    appliedIndex: () => node.database.appliedIndex,
    write: async (count) => {
      for (let written = 0; written < count; written += 10) {
        for (let entry = 0; entry < 10; entry++) node.raft.propose(command('x'.repeat(entryBytes)));
        cluster.settle('a');
        cluster.deliverAll();
        const entries = node.database.applied.filter(({ index }) => index > reportedIndex);
        reportedIndex = node.database.appliedIndex;
        feed.emit('applied', {} as AppliedBatch, entries);
        await new Promise(setImmediate);
      }
    },
  };
};

test('trailing entries are retained and older ones discarded', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a', 'b'], {});
  await write(90);
  assert.equal(compactedIndex(), 0);
  await write(400);
  const retained = appliedIndex() - compactedIndex();
  assert.ok(retained >= 100 && retained <= 120, `${retained} entries`);
});

test('fewer entries are retained if they exceed the byte limit', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 1_000_000,
    trailingBytes: 50 * entryBytes,
  });
  await write(400);
  const retained = appliedIndex() - compactedIndex();
  assert.ok(retained >= 45 && retained <= 75, `${retained} entries`);
});

test('a small database retains a quarter of its size, but at least four segments', async () => {
  let databaseBytes = 400 * entryBytes;
  const { write, compactedIndex, appliedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 1_000_000,
    trailingBytes: 300 * entryBytes,
    databaseBytes: () => databaseBytes,
  });
  const retained = (): number => appliedIndex() - compactedIndex();
  await write(400);
  assert.ok(retained() >= 90 && retained() <= 125, `${retained()} entries`);
  databaseBytes = 0;
  await write(100);
  assert.ok(retained() >= 35 && retained() <= 65, `${retained()} entries`);
});

test('a single node retains one segment', async () => {
  const options = { trailingEntries: 1e6, trailingBytes: 300 * entryBytes };
  const { write, compactedIndex, appliedIndex } = withCompactor(['a'], options);
  await write(400);
  const retained = appliedIndex() - compactedIndex();
  assert.ok(retained >= 10 && retained <= 30, `${retained} entries`);
});

test('the configured limit applies if the database size is unknown', async () => {
  const { write, compactedIndex, appliedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 1_000_000,
    trailingBytes: 100 * entryBytes,
    databaseBytes: () => {
      throw new Error('no such file');
    },
  });
  await write(400);
  const retained = appliedIndex() - compactedIndex();
  assert.ok(retained >= 90 && retained <= 125, `${retained} entries`);
});

test('entries that are not durable in the database are retained', async () => {
  let durable = 30;
  const { write, compactedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 0,
    durableIndex: () => Promise.resolve(durable),
  });
  await write(200);
  assert.equal(compactedIndex(), 30);
  durable = 90;
  await write(20);
  assert.equal(compactedIndex(), 90);
});

test('compaction pauses without a writer and resumes with the next one', async () => {
  let hasWriter = false;
  const { write, compactedIndex, appliedIndex } = withCompactor(['a', 'b'], {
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

test('entries that an active follower needs are retained, up to four times the byte limit', async () => {
  const { cluster, write, compactedIndex, appliedIndex } = withCompactor(['a', 'b', 'c'], {
    trailingEntries: 10,
    trailingBytes: 100 * entryBytes,
  });
  // c replies to heartbeats but receives no appends.
  const match = appliedIndex();
  cluster.cut('a', 'c');
  await write(200);
  assert.ok(compactedIndex() <= match, `${compactedIndex()}, c has ${match}`);
  await write(600);
  const retained = appliedIndex() - compactedIndex();
  assert.ok(retained >= 350 && retained <= 480, `${retained} entries`);
});

test('no entries are retained for an inactive follower', async () => {
  const { cluster, write, compactedIndex, appliedIndex } = withCompactor(['a', 'b', 'c'], {
    trailingEntries: 10,
  });
  cluster.isolate('c');
  // Two quorum checks are needed, because c still counts as active in the first.
  for (let tick = 0; tick < 25; tick++) {
    cluster.tick('a');
    cluster.deliverAll();
  }
  await write(100);
  assert.ok(appliedIndex() - compactedIndex() <= 40);
});

test('entries after a snapshot in progress are retained', async () => {
  let held: number | undefined = 42;
  const { write, compactedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 0,
    heldIndex: () => held,
  });
  await write(200);
  assert.equal(compactedIndex(), 42);
  held = undefined;
  await write(20);
  assert.ok(compactedIndex() > 100);
});

test("installing a snapshot resets the compactor's accounting", async () => {
  const reply = Promise.withResolvers<number>();
  const { write, compactor, driver, compactedIndex } = withCompactor(['a', 'b'], {
    trailingEntries: 0,
    durableIndex: () => reply.promise,
  });
  await write(20);
  // The reply arrives when the log already starts after entry 1000.
  driver.emit('snapshot', logIndex(1000));
  reply.resolve(20);
  await new Promise(setImmediate);
  assert.deepEqual([compactedIndex(), compactor.compactedIndex], [0, 1000]);
});

test('a suspect entry is not sent to a follower, even though it is still on disk', async () => {
  for (const [suspectIndex, isSent] of [
    [0, true],
    [20, false],
    [1000, true],
  ] as const) {
    const { cluster, write, compactedIndex } = withCompactor(['a', 'b', 'c'], {
      suspectIndex,
    });
    cluster.isolate('c');
    await write(30);
    cluster.heal();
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

test('the log is not compacted while its configuration cannot be stored', async () => {
  let hasSpace = false;
  const { write, compactedIndex } = withCompactor(['a'], { flush: () => hasSpace });
  await write(300);
  assert.equal(compactedIndex(), 0);
  hasSpace = true;
  await write(20);
  assert.ok(compactedIndex() > 0);
});
