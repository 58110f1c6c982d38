// Each call between nodes completes exactly once: by reply, deadline or disconnection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { CallReply, TransportOptions } from '#replication/transport/transport.ts';
import { callTo, closeAll, frozenClock, openNode, type TestNode, until } from './nodes.ts';

type Reply = (payload: Uint8Array) => void;

/** For calls that should time out. */
const realClock: Partial<TransportOptions> = { monotonicMs: () => performance.now() };

/**
 * Two connected nodes. Calls to the second wait in `pendingReplies` until the test responds. The
 * clock is frozen by default.
 */
const withPair = async (
  use: (n1: TestNode, n2: TestNode, pendingReplies: Reply[]) => Promise<void>,
  overrides: Partial<TransportOptions> = {},
): Promise<void> => {
  const pendingReplies: Reply[] = [];
  const onCall: TransportOptions['onCall'] = (_from, _method, _payload, reply) => {
    pendingReplies.push(reply);
  };
  const nodes = [
    await openNode('n1', { ...frozenClock, ...overrides }),
    await openNode('n2', { onCall, ...frozenClock, ...overrides }),
  ] as const;
  try {
    // One side dials, so that there is one connection for calls and no choice between two.
    nodes[0].transport.setPeers(new Map([[nodes[1].name, nodes[1].address]]));
    await until('it is up', () => nodes[0].transport.isUp(nodes[1].name));
    await use(nodes[0], nodes[1], pendingReplies);
  } finally {
    await closeAll(nodes);
  }
};

test('a call delivers its sender, method and payload, and replies may arrive out of order', async () => {
  const calls: unknown[] = [];
  const replies: Reply[] = [];
  const onCall: TransportOptions['onCall'] = (from, method, payload, reply) => {
    calls.push([from, method, payload.toString()]);
    replies.push(reply);
  };
  await withPair(
    async (n1, n2) => {
      const first = callTo(n1, n2.name, Buffer.from('a'));
      const second = callTo(n1, n2.name, Buffer.alloc(0));
      await until('both calls arrive', () => replies.length === 2);
      assert.deepEqual(calls, [
        ['n1', 7, 'a'],
        ['n1', 7, ''],
      ]);
      replies[1]?.(Buffer.from('second'));
      replies[0]?.(Buffer.alloc(0));
      assert.deepEqual(await first, { kind: 'reply', payload: Buffer.alloc(0) });
      assert.deepEqual(await second, { kind: 'reply', payload: Buffer.from('second') });
    },
    { onCall },
  );
});

test('a call times out at its deadline and a late reply is ignored', () =>
  withPair(async (n1, n2, pendingReplies) => {
    const late = await callTo(n1, n2.name, Buffer.from('slow'), 30);
    assert.deepEqual(late, {
      kind: 'failed',
      reason: 'timed out waiting for the reply',
      sent: true,
    });
    await until('the call arrives', () => pendingReplies.length === 1);
    pendingReplies[0]?.(Buffer.from('too late'));
    const next = callTo(n1, n2.name, Buffer.from('next'));
    await until('the next call arrives', () => pendingReplies.length === 2);
    pendingReplies[1]?.(Buffer.from('in time'));
    assert.deepEqual(await next, { kind: 'reply', payload: Buffer.from('in time') });
  }, realClock));

test('a call to a node that is killed fails as sent; to one without a link as not sent', () =>
  withPair(async (n1, n2, pendingReplies) => {
    const interruptedCall = callTo(n1, n2.name, Buffer.from('x'));
    await until('the call arrives', () => pendingReplies.length === 1);
    await n2.transport.close();
    const failed = await interruptedCall;
    assert.ok(failed.kind === 'failed' && failed.sent);
    await until('the link is down', () => !n1.transport.isUp(n2.name));
    assert.deepEqual(await callTo(n1, n2.name, Buffer.from('x')), {
      kind: 'failed',
      reason: 'the peer is not connected',
      sent: false,
    });
  }));

test('a call made just as the transport closes still completes', () =>
  withPair(async (n1, n2) => {
    const interruptedCall = callTo(n1, n2.name, Buffer.from('x'));
    await n1.transport.close();
    assert.equal((await interruptedCall).kind, 'failed');
  }));

test('done is called once and never before call returned', () =>
  withPair(async (n1, n2) => {
    let returned = false;
    const seen: boolean[] = [];
    const unconnected = n1.name;
    n1.transport.call(unconnected, 1, Buffer.alloc(0), 10, () => seen.push(returned));
    n1.transport.call(n2.name, 1, Buffer.alloc(0), 10, () => seen.push(returned));
    returned = true;
    await until('both calls complete', () => seen.length === 2);
    await n1.transport.close();
    await n2.transport.close();
    assert.deepEqual(seen, [true, true]);
  }, realClock));

test('the payload of a call may be changed as soon as call returned', () =>
  withPair(
    async (n1, n2) => {
      const payload = Buffer.from('before');
      const reply = callTo(n1, n2.name, payload);
      payload.fill('x');
      assert.deepEqual(await reply, { kind: 'reply', payload: Buffer.from('before') });
    },
    { onCall: (_from, _method, payload, reply) => reply(payload) },
  ));

test('calls over the limit fail unsent until others complete', () =>
  withPair(async (n1, n2, pendingReplies) => {
    const replies: CallReply[] = [];
    const call = (): void => {
      n1.transport.call(n2.name, 1, Buffer.from('x'), 60_000, (reply) => replies.push(reply));
    };
    for (let count = 0; count < 4096; count++) call();
    await until('all calls arrive', () => pendingReplies.length === 4096);
    call();
    await until('one is refused', () => replies.length === 1);
    const refusal = { kind: 'failed', reason: 'too many calls are pending', sent: false };
    assert.deepEqual(replies, [refusal]);
    pendingReplies[0]?.(Buffer.from('ok'));
    await until('one call completes', () => replies.length === 2);
    call();
    await until('one more call arrives', () => pendingReplies.length === 4097);
  }));

test('an oversized request fails unsent and an oversized reply is reported as lost', () =>
  withPair(async (n1, n2, pendingReplies) => {
    const large = Buffer.alloc(16 * 1024 * 1024);
    assert.deepEqual(await callTo(n1, n2.name, large), {
      kind: 'failed',
      reason: 'the call is larger than a frame',
      sent: false,
    });
    const reply = callTo(n1, n2.name, Buffer.from('x'));
    await until('the call arrives', () => pendingReplies.length === 1);
    pendingReplies[0]?.(large);
    assert.deepEqual(await reply, {
      kind: 'failed',
      reason: 'the reply was lost on the peer or exceeds the frame size limit',
      sent: true,
    });
    const largestPayload = large.subarray(1024);
    const fits = callTo(n1, n2.name, largestPayload);
    await until('the call arrives', () => pendingReplies.length === 2);
    pendingReplies[1]?.(largestPayload);
    const response = await fits;
    assert.ok(response.kind === 'reply' && response.payload.equals(largestPayload));
  }));
