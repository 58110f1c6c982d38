// Each call between nodes completes exactly once: by reply, deadline or disconnection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { CallReply, TransportOptions } from '#transport/transport.ts';
import { callTo, closeAll, openNode, still, type TestNode, until } from './nodes.ts';

type Reply = (payload: Uint8Array) => void;

/** For calls that should time out. */
const moving: Partial<TransportOptions> = { monotonicMs: () => performance.now() };

/**
 * Two connected nodes. Calls to the second wait in `requested` until the test responds. The clock
 * is frozen by default.
 */
const withPair = async (
  use: (n1: TestNode, n2: TestNode, requested: Reply[]) => Promise<void>,
  overrides: Partial<TransportOptions> = {},
): Promise<void> => {
  const requested: Reply[] = [];
  const onCall: TransportOptions['onCall'] = (_from, _method, _payload, reply) => {
    requested.push(reply);
  };
  const nodes = [
    await openNode('n1', { ...still, ...overrides }),
    await openNode('n2', { onCall, ...still, ...overrides }),
  ] as const;
  try {
    // One side dials, so that there is one connection for calls and no choice between two.
    nodes[0].transport.setPeers(new Map([[nodes[1].name, nodes[1].address]]));
    await until('it is up', () => nodes[0].transport.isUp(nodes[1].name));
    await use(nodes[0], nodes[1], requested);
  } finally {
    await closeAll(nodes);
  }
};

test('a call delivers its sender, method and payload, and replies may arrive out of order', async () => {
  const questions: unknown[] = [];
  const replies: Reply[] = [];
  const onCall: TransportOptions['onCall'] = (from, method, payload, reply) => {
    questions.push([from, method, payload.toString()]);
    replies.push(reply);
  };
  await withPair(
    async (n1, n2) => {
      const first = callTo(n1, n2.name, Buffer.from('a'));
      const second = callTo(n1, n2.name, Buffer.alloc(0));
      await until('both are asked', () => replies.length === 2);
      assert.deepEqual(questions, [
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
  withPair(async (n1, n2, requested) => {
    const late = await callTo(n1, n2.name, Buffer.from('slow'), 30);
    assert.deepEqual(late, { kind: 'failed', reason: 'no reply in time', sent: true });
    await until('it is asked', () => requested.length === 1);
    requested[0]?.(Buffer.from('too late'));
    const next = callTo(n1, n2.name, Buffer.from('next'));
    await until('the next one is asked', () => requested.length === 2);
    requested[1]?.(Buffer.from('in time'));
    assert.deepEqual(await next, { kind: 'reply', payload: Buffer.from('in time') });
  }, moving));

test('a call to a node that is killed fails as sent; to one without a link as not sent', () =>
  withPair(async (n1, n2, requested) => {
    const cut = callTo(n1, n2.name, Buffer.from('x'));
    await until('it is asked', () => requested.length === 1);
    await n2.transport.close();
    const failed = await cut;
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
    const cut = callTo(n1, n2.name, Buffer.from('x'));
    await n1.transport.close();
    assert.equal((await cut).kind, 'failed');
  }));

test('done is called once and never before call returned', () =>
  withPair(async (n1, n2) => {
    let returned = false;
    const seen: boolean[] = [];
    const outsider = n1.name;
    n1.transport.call(outsider, 1, Buffer.alloc(0), 10, () => seen.push(returned));
    n1.transport.call(n2.name, 1, Buffer.alloc(0), 10, () => seen.push(returned));
    returned = true;
    await until('both ended', () => seen.length === 2);
    await n1.transport.close();
    await n2.transport.close();
    assert.deepEqual(seen, [true, true]);
  }, moving));

test('the payload of a call may be changed as soon as call returned', () =>
  withPair(async (n1, n2, requested) => {
    const payload = Buffer.from('before');
    const reply = callTo(n1, n2.name, payload);
    payload.fill('x');
    await until('it is asked', () => requested.length === 1);
    requested[0]?.(Buffer.from('ok'));
    await reply;
  }));

test('calls over the limit fail unsent until others complete', () =>
  withPair(async (n1, n2, requested) => {
    const replies: CallReply[] = [];
    const ask = (): void => {
      n1.transport.call(n2.name, 1, Buffer.from('x'), 60_000, (reply) => replies.push(reply));
    };
    for (let count = 0; count < 4096; count++) ask();
    await until('all are asked', () => requested.length === 4096);
    ask();
    await until('one is refused', () => replies.length === 1);
    const refusal = { kind: 'failed', reason: 'too many calls are open', sent: false };
    assert.deepEqual(replies, [refusal]);
    requested[0]?.(Buffer.from('ok'));
    await until('one ended', () => replies.length === 2);
    ask();
    await until('one more is asked', () => requested.length === 4097);
  }));

test('an oversized request fails unsent and an oversized reply is reported as lost', () =>
  withPair(async (n1, n2, requested) => {
    const large = Buffer.alloc(16 * 1024 * 1024);
    assert.deepEqual(await callTo(n1, n2.name, large), {
      kind: 'failed',
      reason: 'the call is larger than a frame',
      sent: false,
    });
    const reply = callTo(n1, n2.name, Buffer.from('x'));
    await until('it is asked', () => requested.length === 1);
    requested[0]?.(large);
    assert.deepEqual(await reply, {
      kind: 'failed',
      reason: 'the reply was lost there, or is larger than a frame',
      sent: true,
    });
    const most = large.subarray(1024);
    const fits = callTo(n1, n2.name, most);
    await until('it is asked', () => requested.length === 2);
    requested[1]?.(most);
    const response = await fits;
    assert.ok(response.kind === 'reply' && response.payload.equals(most));
  }));
