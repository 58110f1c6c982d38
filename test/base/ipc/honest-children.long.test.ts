// Both ends of a checked channel, over a real socket. What a client can cause fails only its call.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { nodeNameFrom } from '#base/identity/names.ts';
import { Channel } from '#base/ipc/channel.ts';
import { connectChild, failOnlyTheCall, ownChecksOf } from '#base/ipc/child-channel.ts';
import { backpressureBytes, messageValuesMax, resultFrameBytesMax } from '#base/limits.ts';
import { PeerCalls, peerCalls } from '#cluster/peers/peer-calls.ts';
import { createChildRecorder } from '#security/audit/audit-log.ts';
import { apiServerChecks } from '#server/api/api-checks.ts';
import { until } from '#test/replication/transport/nodes.ts';

type Calls = Record<
  'transact' | 'kill' | 'status' | 'recordAudit' | 'ping' | 'expiries',
  (request?: unknown) => unknown
>;

const open = async (t: TestContext, nodeService: object, apiService: object = {}) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const childStream = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [stream] = (await once(server, 'connection')) as [Socket];
  server.close();
  const kill = () => void childStream.destroy();
  t.after(kill);
  const [faults, bugs]: [string[], unknown[]] = [[], []];
  const onClose = () => undefined;
  const parent = connectChild({ stream, kill }, apiServerChecks, {
    name: 'the child',
    onInvalid: ({ message }) => faults.push(message),
    onClose,
  });
  const ownChecks = ownChecksOf(apiServerChecks);
  const child = new Channel(childStream, {
    frameBytesMax: resultFrameBytesMax,
    ownChecks,
    onClose,
  });
  parent.serve(nodeService, { errorOf: failOnlyTheCall(parent, (bug) => bugs.push(bug)) });
  child.serve(apiService, { errorOf: failOnlyTheCall(child, (bug) => bugs.push(bug)) });
  return {
    node: child.remote<Calls>(),
    api: parent.remote<Calls>(),
    stream,
    childStream,
    faults,
    bugs,
  };
};

test('IPC-11 a call or reply that the parent would refuse is not sent', async (t) => {
  const expiries = () => ({
    certificates: [],
    tokens: Array(messageValuesMax).fill(''),
    issuers: [],
  });
  const { node, api, faults, bugs } = await open(
    t,
    { transact: () => 'done' },
    { ping: () => 7, expiries },
  );
  const step = Object.freeze({
    kind: 'rollback',
    user: 'a',
    requestId: '',
    deadlineMs: 1,
    id: '',
    other: 1,
  });
  await assert.rejects(node.transact({ ...step, user: 'a'.repeat(257) }), {
    code: 'bad_request',
    details: { applied: 'no' },
  });
  const other = Buffer.alloc(resultFrameBytesMax);
  await assert.rejects(node.transact({ ...step, other }), { code: 'result_too_large' });
  await assert.rejects(api.expiries(), { code: 'result_too_large' });
  await assert.rejects(api.ping(), { code: 'internal' });
  assert.equal(await node.transact(step), 'done');
  assert.deepEqual([faults, bugs.length], [[], 1]);
});

test('IPC-11 a bug in a handler fails its call, while a forbidden call costs the child', async (t) => {
  const { node, faults, bugs } = await open(t, {
    kill: JSON.parse,
    // As a peer can nest its reply.
    status: async () => JSON.parse('['.repeat(100_000) + ']'.repeat(100_000)),
    recordAudit: createChildRecorder({
      countDroppedRead: () => assert.fail(),
      record: () => assert.fail(),
    }),
  });
  await assert.rejects(node.kill('{'), { code: 'internal' });
  await assert.rejects(node.status(), { code: 'internal' });
  assert.equal(await node.kill('1'), 1);
  assert.deepEqual([faults, bugs.length], [[], 2]);
  await assert.rejects(node.recordAudit({ event: 'stop' }));
  assert.match(faults.join(), /a forbidden call/);
});

test('IPC-11 replies wait for a child that reads slowly, and all arrive in order', async (t) => {
  const reply = Buffer.alloc(4 * 2 ** 20);
  const { node, stream, childStream, faults } = await open(t, { status: async () => reply });
  childStream.pause();
  const order: number[] = [];
  const calls = Array.from({ length: 110 }, (_, at) => node.status().then(() => order.push(at)));
  await until('the parent has written', () => stream.writableLength > 0 || faults.length > 0);
  assert.ok(stream.isPaused() && stream.writableLength < backpressureBytes + 2 * reply.length);
  childStream.resume();
  await Promise.all(calls);
  await node.status();
  assert.deepEqual([order, faults], [[...calls.keys()], []]);
});

test("IPC-11 a peer's large calls are declined beyond its budget, but not its small ones or another's", async () => {
  const calls = new PeerCalls({ call: () => assert.fail() }, 512 * 2 ** 20);
  const work = Promise.withResolvers<Buffer>();
  calls.serveBytes(peerCalls.forward, () => work.promise);
  const send = async (peer: string, mib: number) =>
    String(
      await calls.dispatch(
        nodeNameFrom(peer),
        peerCalls.forward.method,
        Buffer.alloc(mib * 2 ** 20),
      ),
    );
  const replies = [send('r1', 15), send('r1', 8), send('r1', 0), send('r2', 15)];
  work.resolve(Buffer.from('ok'));
  assert.deepEqual(await Promise.all(replies), ['ok', 'declined', 'ok', 'ok']);
  assert.equal(await send('r1', 15), 'ok');
});

test("IPC-11 a peer's JSON counts by its values, in a call and in a reply", async () => {
  const objects = `[${'{},'.repeat(300_000)}0]`;
  const payload = Buffer.from(`{"reply":1,"extra":${objects}}`);
  const calls = new PeerCalls({
    call: (_to, _method, _request, _timeoutMs, done) => done({ kind: 'reply', payload }),
  });
  await assert.rejects(calls.call('r1', peerCalls.readIndex, null, 1), /malformed/);
  calls.serve(peerCalls.registerKey, () => 1);
  const send = async (extra: string) => {
    const request = Buffer.from(`{"keyPin":"","history":"","extra":${extra}}`);
    return String(await calls.dispatch(nodeNameFrom('r1'), peerCalls.registerKey.method, request));
  };
  assert.equal(await send(objects), 'declined');
  assert.equal(await send(`"${objects}"`), '{"reply":1}');
});
