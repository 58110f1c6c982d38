// The main-thread side of the log: batching and the order of callbacks.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { InvariantError } from '#base/invariant.ts';
import { systemClock } from '#base/io/clock.ts';
import { logIndex, term } from '#raft/types.ts';
import type { DurableLogOptions } from '#replication/raft-log/durable-log.ts';
import { LogClient } from '#replication/raft-log/log-client.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { LogService } from '#replication/raft-log/log-service.ts';
import { spareNameOf } from '#replication/raft-log/segment-file.ts';
import {
  deserializeError,
  type FromLogThread,
  serializeError,
  type ToLogThread,
} from '#replication/raft-log/thread-message.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { appendOf, entriesAt, entryAt, hardStateOf, plainEntries } from './log-fixtures.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import { directory } from './simulated-log.ts';

const options: DurableLogOptions = { directory, segmentBytes: 64 * 1024, recentBytesMax: 1 << 20 };

/**
 * Client and service in one thread, on a simulated disk. Messages are queued until `turn` or
 * `settle`, so a test controls what happens during a sync.
 */
const connect = (disk: SimulatedDisk, settings: Partial<DurableLogOptions> = {}) => {
  const toThread: ToLogThread[] = [];
  const fromThread: FromLogThread[] = [];
  const idle: (() => void)[] = [];
  const timers: (() => void)[] = [];
  const durable: number[] = [];
  const synced: { readonly before: number; readonly micros: number }[] = [];
  const failures: Error[] = [];
  const full: boolean[] = [];
  const service = new LogService(
    { ...options, ...settings },
    {
      files: disk,
      random: seededRandom(1),
      clock: systemClock,
      timers: {
        after: (_delayMs, step) => {
          timers.push(step);
          return () => timers.splice(timers.indexOf(step), 1);
        },
        whenIdle: (step) => idle.push(step),
      },
    },
    (message, transfer) => fromThread.push(structuredClone(message, { transfer: [...transfer] })),
  );
  const opened = fromThread.shift();
  assert.equal(opened?.kind, 'opened');
  const client = new LogClient(
    {
      post: (message, transfer) => {
        toThread.push(structuredClone(message, { transfer: [...transfer] }));
      },
      terminate: () => Promise.resolve(),
    },
    opened,
    {
      onDurable: (sequence) => durable.push(sequence),
      onSynced: (micros) => synced.push({ before: durable.length, micros }),
      onFailed: (error) => failures.push(error),
      onDiskFull: (isFull) => full.push(isFull),
    },
  );
  /** Delivers one message to the service, and its responses. Returns whether more are queued. */
  const turn = (): boolean => {
    const message = toThread.shift();
    if (message !== undefined) service.receive(message);
    for (let posted = fromThread.shift(); posted !== undefined; posted = fromThread.shift()) {
      client.receive(posted);
    }
    return toThread.length > 0;
  };
  const settle = (): void => {
    while (turn());
  };
  const runTimers = (): void => {
    for (const step of timers.splice(0)) step();
    settle();
  };
  const runIdle = (): void => {
    for (let step = idle.shift(); step !== undefined; step = idle.shift()) step();
  };
  return {
    client,
    durable,
    synced,
    failures,
    full,
    turn,
    settle,
    runTimers,
    runIdle,
    toThread,
    idle,
  };
};

test('appends during a sync share the next one and are reported in order', () => {
  const disk = new SimulatedDisk();
  const { client, durable, settle, toThread } = connect(disk);
  const syncs = disk.dataSyncs;
  for (let index = 1; index <= 100; index++) {
    client.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  assert.equal(toThread.length, 1, 'the thread has one batch, the others wait');
  settle();
  assert.deepEqual(
    durable,
    Array.from({ length: 100 }, (_, at) => at + 1),
  );
  assert.equal(disk.dataSyncs - syncs, 2, 'the first, and all others together');
});

test('each sync reports its duration once, before its appends are reported', () => {
  const { client, durable, synced, settle } = connect(new SimulatedDisk());
  for (let index = 1; index <= 3; index++) {
    client.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  settle();
  assert.deepEqual(durable, [1, 2, 3]);
  assert.deepEqual(
    synced.map(({ before }) => before),
    [0, 1],
  );
  for (const { micros } of synced) assert.ok(Number.isInteger(micros) && micros >= 0, `${micros}`);
});

test('nothing is reported before its sync', () => {
  const disk = new SimulatedDisk();
  const { client, durable, turn } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  client.append(2, appendOf({ hardState: hardStateOf(3) }));
  client.append(3, appendOf({ entries: [entryAt(2)] }));
  assert.deepEqual(durable, []);
  turn();
  assert.deepEqual(durable, [1]);
  const syncs = disk.dataSyncs;
  turn();
  assert.deepEqual(durable, [1, 2, 3]);
  assert.equal(disk.dataSyncs, syncs + 1);
});

test('a batch does not exceed its size limit', () => {
  const { client, durable, settle, turn } = connect(new SimulatedDisk());
  const large = Buffer.alloc(3 << 20);
  for (let index = 1; index <= 4; index++) {
    client.append(index, appendOf({ entries: [entryAt(index, 1, large)] }));
  }
  turn();
  assert.deepEqual(durable, [1]);
  turn();
  assert.deepEqual(durable, [1, 2], 'the second and the third together are too large');
  settle();
  assert.deepEqual(durable, [1, 2, 3, 4]);
});

test('reads reflect pending entries, truncations and snapshots', async () => {
  const { client, settle } = connect(new SimulatedDisk());
  client.append(1, appendOf({ entries: entriesAt(1, 6) }));
  settle();
  client.append(2, appendOf({ entries: entriesAt(7, 8) }));
  client.append(3, appendOf({ truncateFrom: logIndex(5), entries: entriesAt(5, 6, 2) }));
  client.append(4, appendOf({ entries: entriesAt(7, 7, 2) }));
  const read = async (from: number, bytesMax = 1 << 20) => {
    const entries = client.read(logIndex(from), bytesMax);
    settle();
    return plainEntries(await entries);
  };
  // Responses come in order, before and after the batches are written.
  const earlyRead = client.read(logIndex(3), 1 << 20);
  assert.deepEqual(
    plainEntries(await client.read(logIndex(5), 1)),
    plainEntries(entriesAt(5, 5, 2)),
  );
  assert.deepEqual(
    plainEntries(await client.read(logIndex(7), 1)),
    plainEntries(entriesAt(7, 7, 2)),
  );
  assert.deepEqual(plainEntries(await client.read(logIndex(8), 1)), []);
  settle();
  assert.deepEqual(plainEntries(await earlyRead), plainEntries(entriesAt(3, 4)));
  assert.deepEqual(await read(3), plainEntries([...entriesAt(3, 4), ...entriesAt(5, 7, 2)]));
  assert.deepEqual(await read(9), []);

  client.append(5, appendOf({ hardState: hardStateOf(2) }));
  client.append(6, appendOf({ truncateFrom: logIndex(6) }));
  const truncatedRead = client.read(logIndex(5), 1 << 20);
  assert.deepEqual(plainEntries(await client.read(logIndex(6), 1)), []);
  settle();
  assert.deepEqual(plainEntries(await truncatedRead), plainEntries(entriesAt(5, 5, 2)));

  client.append(7, appendOf({ snapshot: { index: logIndex(9), term: term(3) } }));
  client.append(8, appendOf({ entries: entriesAt(10, 12, 3) }));
  assert.deepEqual(plainEntries(await client.read(logIndex(7), 1)), []);
  assert.deepEqual(
    plainEntries(await client.read(logIndex(10), 1)),
    plainEntries(entriesAt(10, 10, 3)),
  );
  assert.deepEqual(await read(4), []);
  assert.deepEqual(await read(11), plainEntries(entriesAt(11, 12, 3)));
});

test('a read returns at least one entry and respects its size limit', async () => {
  const { client, settle } = connect(new SimulatedDisk());
  const data = Buffer.alloc(1000);
  client.append(1, appendOf({ entries: [1, 2, 3, 4].map((index) => entryAt(index, 1, data)) }));
  settle();
  for (const [bytesMax, count] of [
    [1, 1],
    [2063, 1],
    [2064, 2],
    [9999, 4],
  ] as const) {
    const entries = client.read(logIndex(1), bytesMax);
    settle();
    assert.equal((await entries).length, count, `${bytesMax}`);
  }
});

test('a failed sync is reported once, stops the log, and nothing more is written or reported', async () => {
  const disk = new SimulatedDisk();
  const { client, durable, failures, settle, turn } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  turn();
  disk.failNextSync = true;
  client.append(2, appendOf({ entries: [entryAt(2)] }));
  client.append(3, appendOf({ entries: [entryAt(3)] }));
  const read = client.read(logIndex(1), 1);
  settle();
  const { writes } = disk;
  client.append(4, appendOf({ entries: [entryAt(4)] }));
  settle();
  assert.deepEqual(durable, [1]);
  assert.equal(failures.length, 1);
  const [failure] = failures;
  assert.ok(failure instanceof CodedError && failure.code === 'storage_failed');
  assert.match(failure.message, /EIO/);
  assert.equal(disk.writes, writes);
  await assert.rejects(read, failure);
  await assert.rejects(client.read(logIndex(1), 1), failure);
  await client.close();
});

test('a full disk is reported, and pending appends complete when space is freed', () => {
  const disk = new SimulatedDisk();
  const { client, durable, failures, full, settle, runTimers } = connect(disk);
  disk.availableBytes = 10;
  for (let index = 1; index <= 5; index++) {
    client.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  settle();
  runTimers();
  assert.deepEqual(full, [true]);
  assert.deepEqual(durable, []);
  disk.availableBytes = Number.POSITIVE_INFINITY;
  runTimers();
  assert.deepEqual(durable, [1, 2, 3, 4, 5]);
  assert.deepEqual(full, [true, false]);
  assert.deepEqual(failures, []);
});

test('reads work while the disk is full', async () => {
  const disk = new SimulatedDisk();
  const { client, settle } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  settle();
  disk.availableBytes = 0;
  client.append(2, appendOf({ entries: [entryAt(2)] }));
  settle();
  const read = client.read(logIndex(1), 1 << 20);
  settle();
  assert.deepEqual(plainEntries(await read), plainEntries([entryAt(1)]));
});

test('a held log queues appends and writes them when released', async () => {
  const disk = new SimulatedDisk();
  const { client, durable, full, settle } = connect(disk);
  client.hold(true);
  for (let index = 1; index <= 3; index++) {
    client.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  settle();
  assert.deepEqual(durable, []);
  assert.equal(connect(disk.crash()).client.recovered.lastIndex, 0);
  const read = client.read(logIndex(1), 1 << 20);
  settle();
  assert.deepEqual(plainEntries(await read).slice(0, 1), plainEntries([entryAt(1)]));
  client.hold(false);
  settle();
  assert.deepEqual(durable, [1, 2, 3]);
  assert.deepEqual(full, []);
});

test('closing a held log does not wait for queued appends', async () => {
  const disk = new SimulatedDisk();
  const { client, durable, settle } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  client.hold(true);
  client.append(2, appendOf({ entries: [entryAt(2)] }));
  const closed = client.close();
  settle();
  await closed;
  assert.deepEqual(durable, [1]);
  assert.equal(connect(disk).client.recovered.lastIndex, 1);
});

test('close waits for pending appends unless the disk is full', async () => {
  const disk = new SimulatedDisk();
  const first = connect(disk);
  for (let index = 1; index <= 5; index++) {
    first.client.append(index, appendOf({ entries: [entryAt(index)] }));
  }
  const closed = first.client.close();
  first.settle();
  await closed;
  assert.deepEqual(first.durable, [1, 2, 3, 4, 5]);

  const second = connect(disk);
  disk.availableBytes = 0;
  second.client.append(6, appendOf({ entries: [entryAt(6)] }));
  second.settle();
  const closedWhileFull = second.client.close();
  second.settle();
  await closedWhileFull;
  second.runTimers();
  assert.deepEqual(second.durable, []);
  disk.availableBytes = Number.POSITIVE_INFINITY;
  assert.equal(connect(disk).client.recovered.lastIndex, 5);
});

test('reading a corrupt record fails without stopping the log', async () => {
  const disk = new SimulatedDisk();
  const { client, durable, settle } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  client.append(2, appendOf({ entries: [entryAt(2)] }));
  settle();
  disk.bytesOf(`${directory}/00000000000000000001.log`).fill(1, 4096 + 30, 4096 + 40);
  const read = client.read(logIndex(1), 1);
  settle();
  await assert.rejects(read, /entry 1 can no longer be read/);
  client.append(3, appendOf({ entries: [entryAt(3)] }));
  settle();
  assert.deepEqual(durable, [1, 2, 3]);
});

test('the next segment is prepared when idle, so rotation writes no zeros', () => {
  const disk = new SimulatedDisk();
  const { client, runIdle, settle } = connect(disk);
  const half = Buffer.alloc(33 * 1024);
  client.append(1, appendOf({ entries: [entryAt(1, 1, half)] }));
  settle();
  runIdle();
  assert.ok(disk.list(directory).some((name) => name.endsWith('.spare')));
  const { writes } = disk;
  client.append(2, appendOf({ entries: [entryAt(2, 1, half)] }));
  settle();
  assert.equal(disk.writes - writes, 2, 'the first page and the frame');
});

test('compaction is ordered after earlier appends', () => {
  const disk = new SimulatedDisk();
  const { client, durable, settle } = connect(disk);
  const half = Buffer.alloc(33 * 1024);
  for (let index = 1; index <= 4; index++) {
    client.append(index, appendOf({ entries: [entryAt(index, 1, half)] }));
    settle();
  }
  const segments = () => disk.list(directory).filter((name) => name.endsWith('.log')).length;
  assert.equal(segments(), 4);
  client.compact(logIndex(2));
  settle();
  assert.equal(segments(), 2);
  assert.deepEqual(durable, [1, 2, 3, 4]);
});

test('a large segment is prepared in slices, with messages handled between them', () => {
  const disk = new SimulatedDisk();
  const { client, durable, idle, settle } = connect(disk, { segmentBytes: 4 << 20 });
  client.append(1, appendOf({ entries: [entryAt(1, 1, Buffer.alloc(3 << 20))] }));
  settle();
  const spareBytes = () => disk.status(`${directory}/${spareNameOf(1)}`)?.bytes;
  assert.equal(idle.length, 1, 'one slice at a time');
  idle.shift()?.();
  assert.equal(spareBytes(), 1 << 20);
  client.append(2, appendOf({ entries: [entryAt(2)] }));
  settle();
  assert.deepEqual(durable, [1, 2]);
  assert.equal(idle.length, 1);
  idle.shift()?.();
  assert.equal(spareBytes(), 2 << 20);
});

test('a disk error during preallocation stops the log', () => {
  const disk = new SimulatedDisk();
  const { client, failures, runIdle, settle } = connect(disk);
  client.append(1, appendOf({ entries: [entryAt(1, 1, Buffer.alloc(33 * 1024))] }));
  settle();
  disk.failNextSync = true;
  runIdle();
  settle();
  assert.match(String(failures), /EIO/);
});

test('a broken invariant is rethrown, not reported as a disk error', () => {
  const { client, failures, toThread, turn } = connect(new SimulatedDisk());
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  toThread.splice(0);
  // Entry 2 without entry 1, which a correct client never sends.
  toThread.push({ kind: 'batch', payload: encodeBatch([{ kind: 'entry', entry: entryAt(2) }]) });
  assert.throws(turn, InvariantError);
  assert.deepEqual(failures, []);
});

test('a duplicate opened message is ignored', () => {
  const { client, durable, settle } = connect(new SimulatedDisk());
  const empty = new Uint8Array(0);
  const { recovered } = client;
  client.receive({
    kind: 'opened',
    recovered: { ...recovered, lastIndex: logIndex(7) },
    recentEntries: empty,
    configurationEntries: empty,
  });
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  settle();
  assert.deepEqual(durable, [1]);
});

test('non-Error values and errors without a hint can be serialized', () => {
  const thrown = serializeError('the cable fell out');
  assert.equal(thrown.code, 'storage_failed');
  assert.match(thrown.message, /the cable fell out/);
  const restored = deserializeError(serializeError(new CodedError('disk_full', 'No space.')));
  assert.equal(restored.code, 'disk_full');
  assert.ok(!('hint' in restored.details), 'a missing hint stays absent');
});

test('releasing a failed log does not write its queued appends', () => {
  const { client, failures, toThread } = connect(new SimulatedDisk());
  client.hold(true);
  client.append(1, appendOf({ entries: [entryAt(1)] }));
  client.fail(new Error('the thread exited'));
  client.hold(false);
  assert.deepEqual(toThread, []);
  assert.equal(failures.length, 1);
});
