// Peers with a valid certificate that violate the protocol are ignored and disconnected.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { StoreId } from '#base/identity/names.ts';
import { encodeCall } from '#replication/transport/calls.ts';
import { frameKind, messageFrameKind } from '#replication/transport/frame-kind.ts';
import { frameOf } from '#replication/transport/frame-link.ts';
import { decodeHello, encodeHello } from '#replication/transport/hello.ts';
import { keepaliveIntervalMs, peerIdleTimeoutMs } from '#replication/transport/limits.ts';
import { encodeMessage } from '#replication/transport/message-codec.ts';
import type { TransportOptions } from '#replication/transport/transport.ts';
import { nodePortSizes } from '#security/tls/handshake-queue.ts';
import { connectAs, dialAs, type FakePeer, helloOf } from './fake-peer.ts';
import {
  append,
  frozenClock,
  heartbeat,
  materialOf,
  openNode,
  type TestNode,
  until,
} from './nodes.ts';

/** The read contexts of the heartbeats that a node received. */
const receivedReadContexts = ({ messages }: TestNode): readonly number[] =>
  messages.flatMap((message) => (message.kind === 'heartbeat' ? [message.readContext] : []));

/** The clock is frozen unless a test advances it, so a slow machine causes no timeouts. */
const withNode = async (
  use: (node: TestNode) => Promise<void>,
  overrides: Partial<TransportOptions> = {},
): Promise<void> => {
  const node = await openNode('n1', { ...frozenClock, ...overrides });
  try {
    await use(node);
  } finally {
    await node.transport.close();
  }
};

/** Asserts that the peer is disconnected for `expected` and that no message was delivered. */
const assertDisconnected = async (
  node: TestNode,
  peer: FakePeer,
  expected: RegExp,
): Promise<void> => {
  await until('the close', () => peer.closed);
  assert.match(node.refused.join(), expected);
  assert.deepEqual(node.messages, []);
};

test('a valid peer receives a hello and its messages are delivered', () =>
  withNode(async (node) => {
    const peer = await connectAs('n2', node, { connection: 'heartbeat' });
    const hello = decodeHello((await peer.frame(frameKind.hello)).payload);
    assert.ok(hello.kind === 'ok');
    assert.equal(hello.value.name, 'n1');
    assert.equal(hello.value.connection, 'heartbeat');
    peer.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await until('the message', () => node.messages.length === 1);
    assert.deepEqual(node.messages, [heartbeat('n2', 'n1')]);
  }));

const badHellos: readonly (readonly [string, Parameters<typeof helloOf>[1], RegExp])[] = [
  ['ID-09 of another cluster', { cluster: 'f'.repeat(32) as never }, /^other_cluster$/],
  ['ID-01 of another node', { name: 'n3' as never }, /^identity_mismatch$/],
  ['of a later protocol', { version: 3 }, /uses protocol version 3, but this node uses 2/],
  ['of an earlier protocol', { version: 1 }, /uses protocol version 1, but this node uses 2/],
];

for (const [what, changes, reason] of badHellos) {
  test(`${what}: the hello is refused with a reason`, () =>
    withNode(async (node) => {
      const peer = await dialAs('n2', node);
      peer.sendHello(changes);
      assert.match((await peer.reason()) ?? '', reason);
      await assertDisconnected(node, peer, reason);
      assert.deepEqual(node.links, []);
    }));
}

test('a second node with our own name is refused', () =>
  withNode(async (node) => {
    const peer = await dialAs('n1', node);
    peer.sendHello();
    assert.equal(await peer.reason(), 'own_name');
  }));

test('admission receives the name, key pin, serial and store ID, and its refusal reaches the peer', async () => {
  const seen: unknown[] = [];
  const admit: TransportOptions['admit'] = (peer) => {
    seen.push([peer.name, peer.keyPin.length, peer.serial.length > 0, peer.storeId]);
    return { kind: 'refused', reason: 'another disk than recorded' };
  };
  await withNode(
    async (node) => {
      const peer = await dialAs('n2', node);
      peer.sendHello({ storeId: 'd'.repeat(32) as StoreId });
      assert.equal(await peer.reason(), 'another disk than recorded');
      assert.deepEqual(seen, [['n2', 64, true, 'd'.repeat(32)]]);
    },
    { admit },
  );
});

test('FRM-01 an oversized frame before the hello closes the connection', () =>
  withNode(async (node) => {
    const peer = await dialAs('n2', node);
    const head = Buffer.alloc(4);
    head.writeUInt32LE(0xffff_ffff);
    peer.write(head);
    await assertDisconnected(node, peer, /4294967295 bytes is outside 1\.\.16384/);
    const other = await dialAs('n2', node);
    other.sendFrame(frameKind.hello, Buffer.alloc(16_384));
    await assertDisconnected(node, other, /16385 bytes is outside/);
  }));

test('FRM-02 an oversized frame after the hello closes the connection', () =>
  withNode(async (node) => {
    const bulk = await connectAs('n2', node, { connection: 'bulk' });
    const head = Buffer.alloc(4);
    head.writeUInt32LE(16 * 1024 * 1024 + 1);
    bulk.write(head);
    await assertDisconnected(node, bulk, /16777217 bytes is outside/);
    const beat = await connectAs('n2', node, { connection: 'heartbeat' });
    beat.sendFrame(messageFrameKind.heartbeat, Buffer.alloc(1024));
    await assertDisconnected(node, beat, /1025 bytes is outside 1\.\.1024/);
  }));

test('FRM-03 a hello sent byte by byte is accepted', () =>
  withNode(async (node) => {
    const peer = await dialAs('n2', node);
    for (const byte of frameOf(frameKind.hello, encodeHello(helloOf('n2')))) {
      peer.write(Buffer.of(byte));
    }
    await peer.frame(frameKind.hello);
  }));

test('FRM-05 anything but a hello first, a second hello and unknown kinds close the connection', () =>
  withNode(async (node) => {
    const first = await dialAs('n2', node);
    first.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await assertDisconnected(node, first, /frame kind 20 before the hello/);
    for (const kind of [0, frameKind.hello, 6, 15, 24, 255]) {
      const peer = await connectAs('n2', node);
      peer.sendFrame(kind, Buffer.alloc(0));
      await assertDisconnected(node, peer, new RegExp(`frame kind ${kind}`));
    }
  }));

test('FRM-05 FRM-07 a malformed message closes the connection and discards its batch', () =>
  withNode(async (node) => {
    const peer = await connectAs('n2', node, { connection: 'heartbeat' });
    const good = encodeMessage(heartbeat('n2', 'n1'));
    peer.write(
      Buffer.concat([
        frameOf(messageFrameKind.heartbeat, good),
        frameOf(messageFrameKind.heartbeat, good.subarray(0, 5)),
      ]),
    );
    await assertDisconnected(node, peer, /malformed message: .* Heartbeat/);
  }));

test('ID-01 a message with a forged sender or wrong recipient closes the connection', () =>
  withNode(async (node) => {
    for (const message of [heartbeat('n3', 'n1'), heartbeat('n2', 'n3')]) {
      const peer = await connectAs('n2', node, { connection: 'heartbeat' });
      peer.sendFrame(messageFrameKind.heartbeat, encodeMessage(message));
      assert.equal(await peer.reason(), 'identity_mismatch');
      await assertDisconnected(node, peer, /identity_mismatch/);
    }
  }));

test('messages and calls on the wrong kind of connection close it', () =>
  withNode(async (node) => {
    const beat = await connectAs('n2', node, { connection: 'heartbeat' });
    beat.sendFrame(messageFrameKind.append, encodeMessage(append('n2', 'n1', Buffer.from('x'))));
    await assertDisconnected(node, beat, /append on a connection for heartbeat/);
    const bulk = await connectAs('n2', node, { connection: 'bulk' });
    bulk.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await assertDisconnected(node, bulk, /heartbeat on a connection for bulk/);
    const caller = await connectAs('n2', node, { connection: 'heartbeat' });
    caller.sendFrame(frameKind.call, encodeCall(1, 1, Buffer.from('x')));
    await assertDisconnected(node, caller, /a call on a heartbeat connection/);
  }));

test('TLS-29 a frame truncated by a disconnect is not delivered', () =>
  withNode(async (node) => {
    const peer = await connectAs('n2', node, { connection: 'heartbeat' });
    const frame = frameOf(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await new Promise<void>((resolve) => {
      peer.socket.write(frame.subarray(0, -1), () => resolve());
    });
    peer.socket.destroy();
    await until(
      'the node sees the disconnect',
      () => node.transport.silentMs(helloOf('n2').name) === Infinity,
    );
    assert.deepEqual(node.messages, []);
  }));

test('ID-03 a new connection replaces an older one of the same peer and kind', () =>
  withNode(async (node) => {
    const older = await connectAs('n2', node, { connection: 'heartbeat' });
    const bulk = await connectAs('n2', node, { connection: 'bulk' });
    const newer = await connectAs('n2', node, { connection: 'heartbeat' });
    await until('the older one is closed', () => older.closed);
    newer.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await until('a message arrives on the newer connection', () => node.messages.length === 1);
    assert.deepEqual([newer.closed, bulk.closed], [false, false]);
  }));

test('ID-03 a second process of a node replaces the first, and both sides report it', () =>
  withNode(async (node) => {
    const first = await connectAs('n2', node, { connection: 'heartbeat' });
    const second = await connectAs('n2', node, { connection: 'heartbeat', boot: 'cd'.repeat(16) });
    const reason = await first.reason();
    assert.match(reason ?? '', /^replaced by another process of this node.*Stop the copy/);
    assert.deepEqual(node.refused, [reason]);
    assert.equal(second.closed, false);
  }));

test('ID-03 data from a replaced connection or process is not delivered', () =>
  withNode(async (node) => {
    const beat = (readContext: number) => ({ ...heartbeat('n2', 'n1'), readContext });
    const sendHeartbeat = (peer: FakePeer, readContext: number): Promise<void> => {
      const frame = frameOf(messageFrameKind.heartbeat, encodeMessage(beat(readContext)));
      return new Promise((resolve) => peer.socket.write(frame, () => resolve()));
    };
    const first = await connectAs('n2', node, { connection: 'heartbeat' });
    const second = await connectAs('n2', node, { connection: 'heartbeat' });
    await sendHeartbeat(first, 1);
    await sendHeartbeat(second, 2);
    const third = await connectAs('n2', node, { connection: 'heartbeat', boot: 'cd'.repeat(16) });
    for (const [readContext, peer] of [first, second].entries())
      await sendHeartbeat(peer, 3 + readContext);
    await sendHeartbeat(third, 5);
    await sendHeartbeat(third, 6);
    await until('the last heartbeat arrives', () => receivedReadContexts(node).at(-1) === 6);
    assert.deepEqual(
      receivedReadContexts(node).filter((readContext) => readContext !== 2),
      [5, 6],
    );
  }));

test('DOS-05 PEER-06 connections without a hello are evicted oldest first; known and new peers are served', () =>
  withNode(async (node) => {
    const known = await connectAs('n2', node, { connection: 'heartbeat' });
    const material = materialOf('n3');
    const idle: FakePeer[] = [];
    while (idle.length < nodePortSizes().authenticating + 6)
      idle.push(await dialAs('n3', node, {}, material));
    await until('the oldest are closed', () => idle.slice(0, 6).every(({ closed }) => closed));
    assert.equal(idle.filter(({ closed }) => closed).length, 6);
    assert.match(node.refused[0] ?? '', /too many unauthenticated connections/);
    known.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
    await until('the message of the known peer arrives', () => node.messages.length === 1);
    await connectAs('n4', node);
  }, frozenClock));

test('FRM-04 a frame that is never completed closes the connection', async () => {
  let nowMs = 0;
  await withNode(
    async (node) => {
      const { name } = helloOf('n2');
      const peer = await connectAs('n2', node);
      const head = Buffer.alloc(4);
      head.writeUInt32LE(1_000_000);
      peer.write(head);
      // Trickle bytes for longer than the frame timeout, so that the idle timeout does not fire.
      while (nowMs < 70_000 && !peer.closed) {
        nowMs += 2000;
        peer.write(Buffer.of(0));
        await until('the data arrives', () => node.transport.silentMs(name) === 0 || peer.closed);
      }
      await assertDisconnected(node, peer, /timed out reading a frame/);
    },
    { monotonicMs: () => nowMs },
  );
});

test('an idle peer receives keepalives and is eventually disconnected', async () => {
  let nowMs = 0;
  await withNode(
    async (node) => {
      const peer = await connectAs('n2', node);
      nowMs = keepaliveIntervalMs;
      await peer.frame(frameKind.alive);
      assert.equal(peer.closed, false);
      await until('the close', () => {
        nowMs += keepaliveIntervalMs / 20;
        return peer.closed;
      });
      assert.ok(nowMs >= peerIdleTimeoutMs, `${nowMs}`);
      assert.deepEqual(node.refused, []);
    },
    { monotonicMs: () => nowMs },
  );
});

test('a pause of the whole machine does not disconnect peers', async () => {
  let nowMs = 0;
  await withNode(
    async (node) => {
      const peer = await connectAs('n2', node, { connection: 'heartbeat' });
      const alive = () => peer.frames.filter(({ kind }) => kind === frameKind.alive).length;
      for (const stalls of [1, 2]) {
        nowMs = stalls * 60_000;
        await until('the next timeout check', () => alive() === stalls || peer.closed);
        assert.equal(peer.closed, false);
      }
      peer.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
      await until('the data arrives', () => node.messages.length === 1);
    },
    { monotonicMs: () => nowMs },
  );
});

test('a paused process reads pending data before applying the idle timeout', async () => {
  let aheadMs = 0;
  await withNode(
    async (node) => {
      const peer = await connectAs('n2', node, { connection: 'heartbeat' });
      // After an immediate callback, timers run before socket reads. Each stall exceeds the timeout
      // check interval: the first makes the timer due, and the second falls between timer and
      // check.
      for (const stalls of [1, 2]) {
        await new Promise((resolve) => setImmediate(resolve));
        peer.sendFrame(messageFrameKind.heartbeat, encodeMessage(heartbeat('n2', 'n1')));
        const endMs = performance.now() + 400;
        while (performance.now() < endMs);
        aheadMs = stalls * 60_000;
      }
      await until('the data arrives', () => node.messages.length === 2);
      assert.equal(peer.closed, false);
    },
    { monotonicMs: () => performance.now() + aheadMs },
  );
});

test('a peer whose bulk connection has gone silent is up, but not flowing', async () => {
  let nowMs = 0;
  await withNode(
    async (node) => {
      const { transport } = node;
      await connectAs('n2', node, { connection: 'heartbeat' });
      const bulk = await connectAs('n2', node, { connection: 'bulk' });
      assert.ok(transport.isFlowing('n2'));
      nowMs += 2000;
      assert.deepEqual([transport.isUp('n2'), transport.isFlowing('n2')], [true, false]);
      bulk.sendFrame(frameKind.alive, Buffer.alloc(0));
      await until('it flows again', () => transport.isFlowing('n2'));
    },
    { monotonicMs: () => nowMs },
  );
});
