// Accepting and refusing snapshots, with real Raft, writer and intake process.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { ReceivedSnapshot } from '#db/snapshot/receive-snapshot.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { nodeId } from '#raft/types.ts';
import { SnapshotReceiver } from '#snapshot/snapshot-receiver.ts';
import { createLogger } from '#telemetry/logger.ts';
import { bytesOf, cluster, filledWriter, leftIn, snapshotOf } from '#test/db/snapshot/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { createClusterWithLeader } from '#test/raft/cluster.ts';
import { until } from '#test/transport/nodes.ts';
import type { IncomingSnapshot, SnapshotAnnouncement, SnapshotSink } from '#transport/transport.ts';
import { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';

const silent = createLogger('fatal', 'json', { node: 'b', part: 'test' });
const leader = nodeNameFrom('a');

interface Offered {
  readonly incoming: IncomingSnapshot;
  taker: SnapshotSink | undefined;
  acknowledged: number;
  end: string | undefined;
}

const offer = (): Offered => {
  const offered: Offered = {
    taker: undefined,
    acknowledged: 0,
    end: undefined,
    incoming: {
      accept: (taker) => {
        offered.taker = taker;
      },
      acknowledge: (bytes) => {
        offered.acknowledged += bytes;
      },
      complete: () => {
        offered.end = 'complete';
      },
      refuse: (reason) => {
        offered.end = reason;
      },
    },
  };
  return offered;
};

/** Node b of a cluster in which a leads, with a database of its own that ends at entry 2. */
const setUp = async (t: TestContext) => {
  const [origin, directory] = [temporaryDirectory(t), temporaryDirectory(t)];
  const requests = Array.from({ length: 30 }, (_, at) => `CREATE TABLE t${at} (x)`);
  filledWriter(t, origin, requests).close();
  const snapshot = await snapshotOf(t, origin);
  filledWriter(t, directory, ['CREATE TABLE own (x)']).close();
  const { supervisor } = await WriterSupervisor.open(
    { directory, cluster, foreignKeys: false, changeBytes: 0 },
    silent,
  );
  const { raft } = createClusterWithLeader(['a', 'b']).member('b').node;
  const restarts: ReceivedSnapshot[] = [];
  const history = { mustPreserveDatabase: false };
  const receiver: SnapshotReceiver = new SnapshotReceiver({
    directory,
    cluster,
    self: nodeId('b'),
    log: silent,
    raft,
    supervisor,
    step: (message) => {
      raft.step(message);
      while (raft.hasReady()) {
        const { snapshot } = raft.ready();
        if (snapshot !== undefined) receiver.restarted(snapshot);
      }
    },
    onRestart: (complete) => restarts.push(complete),
    repairs: { isWanted: () => false, compactedIndex: () => 0, onInstalled: () => undefined },
    mustPreserveDatabase: () => history.mustPreserveDatabase,
    onFailed: (error) => {
      throw error;
    },
  });
  t.after(async () => {
    receiver.stop();
    await supervisor.stop(5000);
  });
  const announcement: SnapshotAnnouncement = {
    ...snapshot.offer,
    formatVersion: 1,
    senderTerm: raft.softState.term,
  };
  return { directory, snapshot, supervisor, raft, receiver, restarts, announcement, history };
};

test('FRM-10 an offer with a wrong version, an earlier term or from a non-leader is refused', async (t) => {
  const { receiver, announcement, directory } = await setUp(t);
  const refusalOf = (from: string, changes: Partial<SnapshotAnnouncement>): string | undefined => {
    const offered = offer();
    receiver.offered(nodeNameFrom(from), { ...announcement, ...changes }, offered.incoming);
    return offered.end;
  };
  assert.match(refusalOf('a', { formatVersion: 2 }) ?? '', /version 1/);
  assert.match(refusalOf('a', { senderTerm: announcement.senderTerm - 1 }) ?? '', /earlier term/);
  assert.match(refusalOf('c', {}) ?? '', /not the leader/);
  assert.deepEqual(leftIn(directory)['incoming'], []);
});

test('a snapshot of committed entries is acknowledged without a transfer', async (t) => {
  const { receiver, announcement, restarts, raft } = await setUp(t);
  const offered = offer();
  receiver.offered(leader, { ...announcement, index: raft.commitIndex }, offered.incoming);
  assert.equal(offered.end, 'complete');
  assert.equal(offered.taker, undefined);
  assert.deepEqual(restarts, []);
});

test('a snapshot is streamed to disk, accepted by Raft, and used once its record is durable', async (t) => {
  const { receiver, announcement, snapshot, directory, supervisor, restarts, raft } =
    await setUp(t);
  const offered = offer();
  receiver.offered(leader, announcement, offered.incoming);
  await until('it is accepted', () => offered.taker !== undefined);
  const second = offer();
  receiver.offered(leader, announcement, second.incoming);
  assert.match(second.end ?? '', /another snapshot is being received/);
  const bytes = bytesOf(snapshot);
  offered.taker?.onChunk(bytes.subarray(0, 100));
  await until('a part of it is written', () => offered.acknowledged === 100);
  offered.taker?.onChunk(bytes.subarray(100));
  await until('it is taken', () => offered.end !== undefined);
  assert.equal(offered.end, 'complete');
  assert.equal(raft.commitIndex, announcement.index);
  assert.equal(restarts[0]?.index, announcement.index);
  // Its record is not durable yet: the old database is still the one to start with.
  const generation = `i${announcement.index}t${announcement.term}`;
  assert.deepEqual(leftIn(directory)['db'], ['00000001', 'CURRENT', generation]);
  assert.equal(supervisor.installCount, 0);
  const late = offer();
  receiver.offered(leader, { ...announcement, index: announcement.index + 1 }, late.incoming);
  assert.match(late.end ?? '', /another snapshot is being received/);
  receiver.durable();
  await until('the new one is in use', () => supervisor.installCount === 1);
  await until('the old one is gone', () => leftIn(directory)['db']?.length === 2);
  assert.deepEqual(leftIn(directory), { snapshots: [], incoming: [], db: ['CURRENT', generation] });
});

test('FRM-10 a corrupt or interrupted snapshot keeps the old state, and the next one succeeds', async (t) => {
  const { receiver, announcement, snapshot, directory, restarts } = await setUp(t);
  const bytes = bytesOf(snapshot);
  const old = { snapshots: [], incoming: [], db: ['00000001', 'CURRENT'] };
  const accepted = async (changes: Partial<SnapshotAnnouncement>): Promise<Offered> => {
    for (;;) {
      const offered = offer();
      receiver.offered(leader, { ...announcement, ...changes }, offered.incoming);
      await until('a response', () => offered.taker !== undefined || offered.end !== undefined);
      // The previous intake process may still be cleaning up.
      if (offered.taker !== undefined) return offered;
      assert.match(offered.end ?? '', /being received/);
      await new Promise(setImmediate);
    }
  };
  const corrupted = await accepted({ digest: '0'.repeat(64) });
  corrupted.taker?.onChunk(bytes);
  await until('it is refused', () => corrupted.end !== undefined);
  assert.match(corrupted.end ?? '', /digest/);
  assert.deepEqual(leftIn(directory), old);

  const broken = await accepted({});
  const half = bytes.subarray(0, Math.floor(bytes.length / 2));
  broken.taker?.onChunk(half);
  await until('it is written', () => broken.acknowledged === half.length);
  broken.taker?.onClosed('the leader died');
  assert.match(broken.end ?? '', /the leader died/);

  const whole = await accepted({});
  assert.deepEqual(leftIn(directory), old);
  whole.taker?.onChunk(bytes);
  await until('the good one is taken', () => whole.end !== undefined);
  assert.equal(whole.end, 'complete');
  assert.equal(restarts.length, 1);
});

test('no snapshot replaces data that has another history', async (t) => {
  const { receiver, announcement, history } = await setUp(t);
  const offered = offer();
  history.mustPreserveDatabase = true;
  receiver.offered(leader, announcement, offered.incoming);
  assert.match(offered.end ?? '', /history_lost/);
});
