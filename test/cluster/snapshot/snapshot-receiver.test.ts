// Accepting and refusing snapshots, with real Raft, writer and receiving process.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterId, nodeNameFrom } from '#base/identity/names.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { SnapshotReceiver } from '#cluster/snapshot/snapshot-receiver.ts';
import type { CommittedConfiguration } from '#config/data-directory/configuration-file.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { emptyMembership } from '#raft/configuration.ts';
import { logIndex, nodeId } from '#raft/types.ts';
import type {
  IncomingSnapshot,
  SnapshotAnnouncement,
  SnapshotSink,
} from '#replication/transport/transport.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  listSnapshotFiles,
  snapshotOf,
} from '#test/db/snapshot/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { createClusterWithLeader } from '#test/raft/cluster.ts';
import { createDriver } from '#test/replication/events.ts';
import { until } from '#test/replication/transport/nodes.ts';

const silent = createLogger('fatal', 'json', { node: 'b', part: 'test' });
const leader = nodeNameFrom('a');

interface Transfer {
  readonly incoming: IncomingSnapshot;
  sink: SnapshotSink | undefined;
  acknowledged: number;
  result: string | undefined;
}

const createTransfer = (): Transfer => {
  const transfer: Transfer = {
    sink: undefined,
    acknowledged: 0,
    result: undefined,
    incoming: {
      accept: (sink) => {
        transfer.sink = sink;
      },
      acknowledge: (bytes) => {
        transfer.acknowledged += bytes;
      },
      complete: () => {
        transfer.result = 'complete';
      },
      refuse: (reason) => {
        transfer.result = reason;
      },
    },
  };
  return transfer;
};

/** Follower b of leader a, with a database that ends at entry 2. */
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
  /** The indexes at which the log has restarted. */
  const restarts: number[] = [];
  const history = {
    hasLostHistory: false,
    wantsSnapshot: (): boolean => false,
    onSnapshotOffered: () => undefined,
    onSnapshotAccepted: () => undefined,
  };
  const driver = createDriver({
    step: (messages) => {
      for (const message of messages) raft.step(message);
      while (raft.hasReady()) {
        const { snapshot: accepted } = raft.ready();
        if (accepted !== undefined) driver.emit('snapshot', accepted.index);
      }
    },
  });
  /** The configurations that were stored, and then those with which the log has restarted. */
  const stored: [string, Uint8Array][] = [];
  const configurations = {
    isSwitched: false,
    hasSpace: true,
    isPending: false,
    isPendingUpTo: () => configurations.isPending,
    prepareSnapshot: ({ data }: CommittedConfiguration) => {
      stored.push(['prepare', data]);
      return configurations.hasSpace;
    },
    restart: ({ data }: CommittedConfiguration) => void stored.push(['restart', data]),
  };
  const receiver = new SnapshotReceiver({
    directory,
    identity: { cluster: cluster as ClusterId, name: nodeNameFrom('b') },
    raft,
    driver,
    gate: { mayInstallSnapshotOf: () => true },
    members: { restart: (index) => restarts.push(index) },
    configurations,
    supervisor,
    sequencer: { outcomesUnknown: () => undefined },
    compactor: { compactedIndex: 0 },
    checker: history,
    log: silent,
    onFatal: assert.fail,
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
  return {
    directory,
    snapshot,
    supervisor,
    raft,
    receiver,
    restarts,
    announcement,
    history,
    driver,
    configurations,
    stored,
  };
};

test('FRM-10 an offer with a wrong version, an earlier term or from a non-leader is refused', async (t) => {
  const { receiver, announcement, directory } = await setUp(t);
  const refusalOf = (from: string, changes: Partial<SnapshotAnnouncement>): string | undefined => {
    const transfer = createTransfer();
    receiver.handleOffer(nodeNameFrom(from), { ...announcement, ...changes }, transfer.incoming);
    return transfer.result;
  };
  assert.match(refusalOf('a', { formatVersion: 3 }) ?? '', /version 1/);
  assert.match(refusalOf('a', { formatVersion: 2 }) ?? '', /configuration cannot be read/);
  assert.match(refusalOf('a', { senderTerm: announcement.senderTerm - 1 }) ?? '', /earlier term/);
  assert.match(refusalOf('c', {}) ?? '', /not the leader/);
  assert.deepEqual(listSnapshotFiles(directory)['incoming'], []);
});

test('a snapshot of committed entries is acknowledged without a transfer', async (t) => {
  const { receiver, announcement, restarts, raft } = await setUp(t);
  const transfer = createTransfer();
  receiver.handleOffer(leader, { ...announcement, index: raft.commitIndex }, transfer.incoming);
  assert.equal(transfer.result, 'complete');
  assert.equal(transfer.sink, undefined);
  assert.deepEqual(restarts, []);
});

test('a snapshot is streamed to disk, accepted by Raft, and used once its record is durable', async (t) => {
  const { receiver, announcement, snapshot, directory, supervisor, restarts, raft, driver } =
    await setUp(t);
  const transfer = createTransfer();
  receiver.handleOffer(leader, announcement, transfer.incoming);
  await until('the offer is accepted', () => transfer.sink !== undefined);
  const second = createTransfer();
  receiver.handleOffer(leader, announcement, second.incoming);
  assert.match(second.result ?? '', /another snapshot is being received/);
  const bytes = bytesOf(snapshot);
  transfer.sink?.onChunk(bytes.subarray(0, 100));
  await until('the first chunk is written', () => transfer.acknowledged === 100);
  transfer.sink?.onChunk(bytes.subarray(100));
  await until('the transfer has finished', () => transfer.result !== undefined);
  assert.equal(transfer.result, 'complete');
  assert.equal(raft.commitIndex, announcement.index);
  assert.equal(restarts[0], announcement.index);
  // Its record is not durable yet: the old database is still the one to start with.
  const generation = `i${announcement.index}t${announcement.term}`;
  assert.deepEqual(listSnapshotFiles(directory)['db'], ['00000001', 'CURRENT', generation]);
  assert.equal(supervisor.installCount, 0);
  const late = createTransfer();
  receiver.handleOffer(leader, { ...announcement, index: announcement.index + 1 }, late.incoming);
  assert.match(late.result ?? '', /another snapshot is being received/);
  driver.emit('snapshotDurable');
  await until('the new generation is in use', () => supervisor.installCount === 1);
  await until(
    'the old generation is deleted',
    () => listSnapshotFiles(directory)['db']?.length === 2,
  );
  assert.deepEqual(listSnapshotFiles(directory), {
    snapshots: [],
    incoming: [],
    db: ['CURRENT', generation],
  });
});

test('FRM-10 a corrupt or interrupted snapshot keeps the old state, and the next one succeeds', async (t) => {
  const { receiver, announcement, snapshot, directory, restarts } = await setUp(t);
  const bytes = bytesOf(snapshot);
  const old = { snapshots: [], incoming: [], db: ['00000001', 'CURRENT'] };
  const offerUntilAccepted = async (changes: Partial<SnapshotAnnouncement>): Promise<Transfer> => {
    for (;;) {
      const transfer = createTransfer();
      receiver.handleOffer(leader, { ...announcement, ...changes }, transfer.incoming);
      await until('a response', () => transfer.sink !== undefined || transfer.result !== undefined);
      // The previous receiving process may still be cleaning up.
      if (transfer.sink !== undefined) return transfer;
      assert.match(transfer.result ?? '', /being received/);
      await new Promise(setImmediate);
    }
  };
  const corrupted = await offerUntilAccepted({ digest: '0'.repeat(64) });
  corrupted.sink?.onChunk(bytes);
  await until('the snapshot is refused', () => corrupted.result !== undefined);
  assert.match(corrupted.result ?? '', /digest/);
  assert.deepEqual(listSnapshotFiles(directory), old);

  const broken = await offerUntilAccepted({});
  const half = bytes.subarray(0, Math.floor(bytes.length / 2));
  broken.sink?.onChunk(half);
  await until('the first half is written', () => broken.acknowledged === half.length);
  broken.sink?.onClosed('the leader died');
  assert.match(broken.result ?? '', /the leader died/);

  const intact = await offerUntilAccepted({});
  assert.deepEqual(listSnapshotFiles(directory), old);
  intact.sink?.onChunk(bytes);
  await until('the intact snapshot is received', () => intact.result !== undefined);
  assert.equal(intact.result, 'complete');
  assert.equal(restarts.length, 1);
});

test('no snapshot replaces data that has another history', async (t) => {
  const { receiver, announcement, history } = await setUp(t);
  const transfer = createTransfer();
  history.hasLostHistory = true;
  receiver.handleOffer(leader, announcement, transfer.incoming);
  assert.match(transfer.result ?? '', /history_lost/);
});

test('after the switch, members and users come from the offer and never from the database', async (t) => {
  const { receiver, announcement, snapshot, raft, configurations, stored } = await setUp(t);
  configurations.isSwitched = true;
  const send = async (changes: Partial<SnapshotAnnouncement>): Promise<string | undefined> => {
    const transfer = createTransfer();
    receiver.handleOffer(leader, { ...announcement, ...changes }, transfer.incoming);
    await until('a response', () => transfer.sink !== undefined || transfer.result !== undefined);
    transfer.sink?.onChunk(bytesOf(snapshot));
    await until('the transfer has finished', () => transfer.result !== undefined);
    await sleep(10);
    // The previous receiving process may still be cleaning up.
    return transfer.result?.includes('being received') ? send(changes) : transfer.result;
  };
  assert.match((await send({})) ?? '', /no longer takes members and users from a database/);

  const context = encodeClusterRecord({ ...noClusterRecord, users: '[]' });
  const configuration = encodeConfiguration({
    ...emptyMembership,
    voters: ['a', 'b', 'c'],
    context,
  });
  configurations.hasSpace = false;
  assert.match((await send({ formatVersion: 2, configuration })) ?? '', /cannot be stored/);
  assert.deepEqual(raft.membership.voters, ['a', 'b']);

  configurations.hasSpace = true;
  assert.equal(await send({ formatVersion: 2, configuration }), 'complete');
  assert.deepEqual(raft.membership.voters, ['a', 'b', 'c']);
  assert.deepEqual(stored.slice(1), [
    ['prepare', configuration],
    ['restart', configuration],
  ]);
});

test('a repair does not take the database past a configuration that a crash could lose', async (t) => {
  const { receiver, announcement, snapshot, directory, raft, history, configurations, supervisor } =
    await setUp(t);
  const { softState, membership } = raft;
  const position = { index: logIndex(announcement.index), indexTerm: softState.term };
  const [from, to] = [nodeId('a'), nodeId('b')];
  raft.step({ kind: 'snapshot', from, to, term: softState.term, ...position, membership });
  raft.ready();
  history.wantsSnapshot = () => true;
  configurations.isPending = true;
  const retire = t.mock.method(supervisor, 'retire');
  const transfer = createTransfer();
  receiver.handleOffer(leader, announcement, transfer.incoming);
  await until('the offer is accepted', () => transfer.sink !== undefined);
  transfer.sink?.onChunk(bytesOf(snapshot));
  await until('the transfer has finished', () => transfer.result !== undefined);
  assert.equal(transfer.result, 'complete');
  assert.equal(retire.mock.callCount(), 0);
  await until('the snapshot is deleted', () => listSnapshotFiles(directory)['db']?.length === 2);
});
