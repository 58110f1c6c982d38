// Snapshot transfer: flow control, and limits against a hostile sender (threat FRM-10).
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { nodeId, term } from '#raft/types.ts';
import { frameKind, messageFrameKind } from '#replication/transport/frame-kind.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import {
  peerIdleTimeoutMs,
  snapshotChunkBytes,
  snapshotFrameBytesMax,
  snapshotIdleMs,
  snapshotWindowBytes,
} from '#replication/transport/limits.ts';
import { encodeMessage } from '#replication/transport/message-codec.ts';
import {
  decodeSnapshotProgress,
  encodeSnapshotOffer,
  encodeSnapshotProgress,
  snapshotDeadlineMs,
} from '#replication/transport/snapshot-transfer.ts';
import type {
  IncomingSnapshot,
  SnapshotAnnouncement,
  SnapshotSendResult,
  TransportOptions,
} from '#replication/transport/transport.ts';
import { connectAs, type FakePeer } from './fake-peer.ts';
import {
  closeAll,
  connectAll,
  frozenClock,
  heartbeat,
  openNode,
  type TestNode,
  until,
} from './nodes.ts';

const announcementOf = (bytes: number): SnapshotAnnouncement => ({
  formatVersion: 1,
  senderTerm: 3,
  index: 100,
  term: 2,
  bytes,
  rawBytes: bytes,
  digest: 'ab'.repeat(32),
});

interface Receiver {
  readonly node: TestNode;
  readonly offers: SnapshotAnnouncement[];
  readonly chunks: Buffer[];
  readonly closed: string[];
  incoming: IncomingSnapshot | undefined;
}

/** Accepts every snapshot and by default acknowledges at once. The clock is frozen. */
const openReceiver = async (
  t: TestContext,
  acknowledges = true,
  overrides: Partial<TransportOptions> = {},
): Promise<Receiver> => {
  const receiver: { -readonly [Key in keyof Receiver]: Receiver[Key] } = {
    node: await openNode('b', {
      onSnapshot: (_from, snapshot, incoming) => {
        receiver.offers.push(snapshot);
        receiver.incoming = incoming;
        incoming.accept({
          onChunk: (chunk) => {
            receiver.chunks.push(chunk);
            if (acknowledges) incoming.acknowledge(chunk.length);
          },
          onClosed: (reason) => receiver.closed.push(reason),
        });
      },
      ...frozenClock,
      ...overrides,
    }),
    offers: [],
    chunks: [],
    closed: [],
    incoming: undefined,
  };
  t.after(() => closeAll([receiver.node]));
  return receiver;
};

interface Transfer {
  readonly results: SnapshotSendResult[];
  readonly reads: number[];
  readonly cancel: () => void;
}

const send = (from: TestNode, snapshot: Buffer): Transfer => {
  const results: SnapshotSendResult[] = [];
  const reads: number[] = [];
  const cancel = from.transport.sendSnapshot(nodeNameFrom('b'), {
    announcement: announcementOf(snapshot.length),
    read: (position, bytes) => {
      reads.push(position);
      return Promise.resolve(snapshot.subarray(position, position + bytes));
    },
    onEnd: (end) => results.push(end),
  });
  return { results, reads, cancel };
};

const openSender = async (t: TestContext, receiver: Receiver): Promise<TestNode> => {
  const sender = await openNode('a', frozenClock);
  t.after(() => closeAll([sender]));
  await connectAll([sender, receiver.node]);
  return sender;
};

test('a snapshot arrives intact and both sides see it complete', async (t) => {
  const receiver = await openReceiver(t);
  const sender = await openSender(t, receiver);
  const snapshot = randomBytes(5 * snapshotChunkBytes + 17);
  const { results } = send(sender, snapshot);
  await until('all bytes', () => Buffer.concat(receiver.chunks).length === snapshot.length);
  assert.deepEqual(Buffer.concat(receiver.chunks), snapshot);
  assert.deepEqual(receiver.offers, [announcementOf(snapshot.length)]);
  assert.deepEqual(results, []);
  receiver.incoming?.complete();
  await until('the end', () => results.length > 0 && receiver.closed.length > 0);
  assert.deepEqual(results, [{ kind: 'complete' }]);
});

test('a stalled receiver stops the transfer at the window while heartbeats continue', async (t) => {
  const receiver = await openReceiver(t, false);
  const sender = await openSender(t, receiver);
  const { results, reads, cancel } = send(sender, Buffer.alloc(8 * snapshotWindowBytes));
  const windowChunks = snapshotWindowBytes / snapshotChunkBytes;
  await until('the window is full', () => receiver.chunks.length === windowChunks);
  sender.transport.send([heartbeat('a', 'b', 7)]);
  await until('a heartbeat', () => receiver.node.messages.length > 0);
  assert.equal(reads.length, windowChunks);
  receiver.incoming?.acknowledge(snapshotChunkBytes);
  await until('one more', () => receiver.chunks.length === windowChunks + 1);
  assert.equal(reads.length, windowChunks + 1);
  cancel();
  assert.deepEqual(results, [{ kind: 'failed', reason: 'the snapshot transfer was cancelled' }]);
  await until('the receiver sees the cancellation', () => receiver.closed.length === 1);
  assert.ok(receiver.node.transport.isUp(sender.name));
});

test('a refusal before or during a transfer is reported to the sender once', async (t) => {
  let refuseAt = 0;
  const receiver = await openReceiver(t, true, {
    onSnapshot: (_from, _snapshot, incoming) => {
      let received = 0;
      if (refuseAt === 0) incoming.refuse('no space');
      else
        incoming.accept({
          onChunk: (chunk) => {
            received += chunk.length;
            incoming.acknowledge(chunk.length);
            if (received > refuseAt) incoming.refuse('the disk broke');
          },
          onClosed: () => undefined,
        });
    },
  });
  const sender = await openSender(t, receiver);
  const first = send(sender, Buffer.alloc(10));
  await until('a refusal', () => first.results.length > 0);
  assert.deepEqual(first.results, [{ kind: 'failed', reason: 'refused by the peer: no space' }]);
  refuseAt = snapshotWindowBytes;
  const second = send(sender, Buffer.alloc(10 * snapshotWindowBytes));
  await until('another', () => second.results.length > 0);
  assert.deepEqual(second.results, [
    { kind: 'failed', reason: 'refused by the peer: the disk broke' },
  ]);
});

test('a snapshot to an unknown or unreachable node fails', async (t) => {
  const receiver = await openReceiver(t);
  const sender = await openNode('a', frozenClock);
  t.after(() => closeAll([sender]));
  const unknown = send(sender, Buffer.alloc(10));
  assert.deepEqual(unknown.results, []);
  await until('no address', () => unknown.results.length > 0);
  await connectAll([sender, receiver.node]);
  await receiver.node.transport.close();
  const gone = send(sender, Buffer.alloc(10));
  await until('the transfer fails', () => gone.results.length > 0);
  assert.equal(gone.results[0]?.kind, 'failed');
});

test('FRM-10 a concurrent second snapshot from one node is refused and the first continues', async (t) => {
  const receiver = await openReceiver(t, false);
  const sender = await openSender(t, receiver);
  const snapshot = Buffer.alloc(2 * snapshotChunkBytes);
  const first = send(sender, snapshot);
  await until('the first is accepted', () => receiver.chunks.length === 2);
  const second = send(sender, snapshot);
  await until('the second is refused', () => second.results.length > 0);
  assert.deepEqual(second.results, [
    { kind: 'failed', reason: 'refused by the peer: another snapshot of this node is in progress' },
  ]);
  receiver.incoming?.complete();
  await until('the first ends', () => first.results.length > 0);
  assert.deepEqual(first.results, [{ kind: 'complete' }]);
});

const offerOf = (bytes: number): Buffer => encodeSnapshotOffer(announcementOf(bytes));

const snapshotPeer = (receiver: Receiver): Promise<FakePeer> =>
  connectAs('a', receiver.node, { connection: 'snapshot' });

const hostile: Readonly<
  Record<string, { readonly reason: RegExp; readonly act: (peer: FakePeer) => void }>
> = {
  'more bytes than announced': {
    reason: /longer than announced/,
    act: (peer) => {
      peer.sendFrame(frameKind.snapshotOffer, offerOf(10));
      peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(11));
    },
  },
  'the snapshot window was exceeded': {
    reason: /snapshot window was exceeded/,
    act: (peer) => {
      peer.sendFrame(frameKind.snapshotOffer, offerOf(100 * snapshotWindowBytes));
      for (let at = 0; at < 5; at++) {
        peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(snapshotChunkBytes));
      }
    },
  },
  'a chunk that is too large': {
    reason: /bytes of a snapshot at once/,
    act: (peer) => {
      peer.sendFrame(frameKind.snapshotOffer, offerOf(snapshotWindowBytes));
      peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(snapshotChunkBytes + 1));
    },
  },
  'a frame beyond the cap': {
    reason: /outside/,
    act: (peer) => peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(snapshotFrameBytesMax)),
  },
  'an empty chunk': {
    reason: /0 bytes of a snapshot/,
    act: (peer) => {
      peer.sendFrame(frameKind.snapshotOffer, offerOf(10));
      peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(0));
    },
  },
  'bytes before an offer': {
    reason: /a chunk before the snapshot was accepted/,
    act: (peer) => peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(1)),
  },
  'a second offer': {
    reason: /a second snapshot/,
    act: (peer) => {
      peer.sendFrame(frameKind.snapshotOffer, offerOf(10));
      peer.sendFrame(frameKind.snapshotOffer, offerOf(10));
    },
  },
  'an offer of nothing': {
    reason: /an empty snapshot/,
    act: (peer) => peer.sendFrame(frameKind.snapshotOffer, offerOf(0)),
  },
  'an offer with a short digest': {
    reason: /a digest of 3 bytes/,
    act: (peer) => {
      const offer = encodeSnapshotOffer({ ...announcementOf(10), digest: 'abcdef' });
      peer.sendFrame(frameKind.snapshotOffer, offer);
    },
  },
  'progress instead of an offer': {
    reason: /frame kind 8/,
    act: (peer) =>
      peer.sendFrame(
        frameKind.snapshotProgress,
        encodeSnapshotProgress({ received: 0, complete: true }),
      ),
  },
  'a Raft message': {
    reason: /frame kind 20/,
    act: (peer) => peer.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('a', 'b'))),
  },
};

for (const [what, { reason, act }] of Object.entries(hostile)) {
  test(`FRM-10 ${what} on the connection of a snapshot closes it`, async (t) => {
    const receiver = await openReceiver(t, false);
    const peer = await snapshotPeer(receiver);
    act(peer);
    await until('it is closed', () => peer.closed);
    assert.match(receiver.node.refused.join(), reason);
    const bytes = receiver.chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    assert.ok(bytes <= snapshotWindowBytes, `${bytes} bytes were accepted`);
    if (receiver.offers.length > 0) assert.equal(receiver.closed.length, 1);
  });
}

test('FRM-10 a bare snapshot message is rejected on every kind of connection', async (t) => {
  const receiver = await openReceiver(t);
  // A snapshot message has no frame kind. This is the one that is unassigned among the others.
  const unassignedKind = 22;
  const envelope = encodeMessage({
    kind: 'timeout-now',
    from: nodeId('a'),
    to: nodeId('b'),
    term: term(3),
  });
  for (const connection of ['bulk', 'snapshot'] as const) {
    const peer = await connectAs('a', receiver.node, { connection });
    peer.sendFrame(unassignedKind, envelope);
    await until('it is closed', () => peer.closed);
  }
  assert.deepEqual(receiver.node.messages, []);
});

test('FRM-10 an unfinished transfer and a connection without an offer time out', async (t) => {
  let nowMs = 0;
  const receiver = await openReceiver(t, true, { monotonicMs: () => nowMs });
  const endless = await snapshotPeer(receiver);
  endless.sendFrame(frameKind.snapshotOffer, offerOf(1024));
  await endless.frame(frameKind.snapshotProgress);
  // The chunk arrives at a byte a minute, and each is reported to the sender as progress.
  const chunk = frameOf(frameKind.snapshotChunk, Buffer.alloc(100));
  const reports = (): number =>
    endless.frames.filter(({ kind }) => kind === frameKind.snapshotProgress).length;
  endless.write(chunk.subarray(0, 4));
  for (let at = 4; at < 10; at++) {
    const before = reports();
    nowMs += 60_000;
    endless.write(chunk.subarray(at, at + 1));
    await until('the byte is reported', () => reports() > before || endless.closed);
    assert.equal(endless.closed, false);
  }
  nowMs += snapshotIdleMs;
  await until('it is closed', () => endless.closed);
  assert.match(receiver.node.refused.join(), /the snapshot transfer timed out/);
  const silent = await snapshotPeer(receiver);
  for (let waited = 0; waited < 10 && !silent.closed; waited++) {
    silent.sendFrame(frameKind.alive, Buffer.alloc(0));
    nowMs += 2000;
    await new Promise((resolve) => setTimeout(resolve, 300));
  }
  assert.match(receiver.node.refused.join(), /timed out waiting for a snapshot offer/);
});

test('progress reports only the bytes written to disk', async (t) => {
  const receiver = await openReceiver(t, false);
  const peer = await snapshotPeer(receiver);
  peer.sendFrame(frameKind.snapshotOffer, offerOf(1000));
  const accepted = await peer.frame(frameKind.snapshotProgress);
  const read = (payload: Buffer) => {
    const progress = decodeSnapshotProgress(payload);
    return progress.kind === 'ok' ? progress.value : undefined;
  };
  assert.deepEqual(read(accepted.payload), { received: 0, complete: false });
  peer.sendFrame(frameKind.snapshotChunk, Buffer.alloc(600));
  await until('the chunk', () => receiver.chunks.length === 1);
  receiver.incoming?.acknowledge(600);
  const progressFrames = () =>
    peer.frames.filter(({ kind }) => kind === frameKind.snapshotProgress);
  await until('progress', () => progressFrames().length === 2);
  assert.deepEqual(read(progressFrames()[1]?.payload ?? Buffer.alloc(0)), {
    received: 600,
    complete: false,
  });
});

test('accepting a snapshot after its connection has closed calls onClosed', async (t) => {
  const receiver = await openReceiver(t, false);
  const { cancel } = send(await openSender(t, receiver), Buffer.alloc(10));
  await until('it is offered', () => receiver.incoming !== undefined);
  cancel();
  await until('the connection is closed', () => receiver.closed.length === 1);
  const onClosed = t.mock.fn();
  receiver.incoming?.accept({ onChunk: () => undefined, onClosed });
  assert.equal(onClosed.mock.callCount(), 1);
});

test('a silent transfer gives way to a new one', async (t) => {
  let nowMs = 0;
  const receiver = await openReceiver(t, true, { monotonicMs: () => nowMs });
  for (const name of ['a', 'a', 'c']) {
    const peer = await connectAs(name, receiver.node, { connection: 'snapshot' });
    peer.sendFrame(frameKind.snapshotOffer, offerOf(1024));
    await peer.frame(frameKind.snapshotProgress);
    nowMs += peerIdleTimeoutMs;
  }
  assert.deepEqual(receiver.closed, Array(2).fill('replaced by a newer snapshot'));
});

test('a fully received snapshot gets another 30 minutes for verification', () => {
  const snapshot = { bytes: 1000, rawBytes: 2 * 1024 * 1024 };
  assert.deepEqual(
    [snapshotDeadlineMs(snapshot, 999), snapshotDeadlineMs(snapshot, 1000)],
    [130_000, 1_802_000],
  );
});

test('an offer carries a configuration with as many users as a cluster may have', async (t) => {
  const receiver = await openReceiver(t);
  const sender = await openSender(t, receiver);
  const configuration = randomBytes(2 * 1024 * 1024);
  const announcement = { ...announcementOf(10), formatVersion: 2, configuration };
  sender.transport.sendSnapshot(nodeNameFrom('b'), {
    announcement,
    read: () => Promise.resolve(Buffer.alloc(10)),
    onEnd: () => undefined,
  });
  await until('the offer', () => receiver.offers.length > 0);
  assert.deepEqual(receiver.offers, [announcement]);
});
