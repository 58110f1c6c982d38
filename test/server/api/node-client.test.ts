// How an API server behaves when its node stops responding.

import assert from 'node:assert/strict';
import { Duplex } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { Channel } from '#base/ipc/channel.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { ReaderPool } from '#db/workers/reader/reader-pool.ts';
import type { ForwardKind } from '#protocol/forward.ts';
import { ApiServerBackend } from '#server/api/node-client.ts';
import type { ForwardedReply } from '#service/backend.ts';
import { leaderSilentMs } from '#service/backend.ts';
import { defaultOptions } from '#service/data-request.ts';
import { forward } from '#service/forwarding.ts';
import { RunningRequest } from '#service/running-requests.ts';
import { configWith } from '#test/config/support.ts';
import { testCaller } from '#test/service/support.ts';

const push = {
  atMs: 50,
  role: 'follower',
  voter: true,
  term: 1,
  leader: undefined,
  commitIndex: 5,
  appliedIndex: 5,
  schemaIndex: 1,
  leaderContactMs: 7,
  dataAgeMs: 7,
  inheritedIndex: 0,
  leaseMs: 0,
  history: '',
  foreignKeys: true,
  ready: true,
  quarantined: false,
  catchingUp: false,
  generation: 0,
} as const;

/** An API server whose node never responds. */
const createBackend = (context: TestContext, nowMs: () => number): ApiServerBackend => {
  const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  const channel = new Channel(stream, { frameBytesMax: 1024, onClose: () => undefined });
  const readers = new ReaderPool({
    residentBytes: () => 0,
    directory: '/nowhere',
    doubleQuotedStrings: false,
    readersMax: 1,
    cores: 1,
    now: nowMs,
    log: createLogger('error', 'json', { node: 'n1', part: 'api' }),
  });
  context.after(() => {
    readers.close();
    stream.destroy();
  });
  return new ApiServerBackend({ config: configWith(), number: 1 }, channel, readers, nowMs);
};

test('a request that is cancelled while it is encoded is not forwarded', async (context) => {
  const backend = createBackend(context, () => 0);
  const statements = Array.from({ length: 5000 }, () => ({ text: 0, positional: [], named: [] }));
  const request = { kind: 'execute', texts: ['DELETE FROM t'], statements } as const;
  const running = new RunningRequest(testCaller(), request, defaultOptions, () => 0);
  const reply = forward(
    Object.assign(backend, { view: { ...backend.view, leader: { name: 'n2', apiUrl: '' } } }),
    running,
    'weak',
  );
  running.stoppedBy = new CodedError('permission_denied', 'revoked');
  await assert.rejects(reply, { code: 'killed' });
});

test('the time since leader contact keeps growing while the node is silent', (context) => {
  let now = 1000;
  const backend = createBackend(context, () => now);
  assert.ok(leaderSilentMs(backend) > 1e9, 'no view has arrived yet');
  backend.update(push, () => 50);
  assert.equal(leaderSilentMs(backend), 7);
  now += 5000;
  assert.equal(leaderSilentMs(backend), 5007);
  backend.update({ ...push, role: 'leader', leaderContactMs: 0 }, () => 50);
  now += 600;
  assert.equal(leaderSilentMs(backend), 0);
  now += 1;
  assert.equal(leaderSilentMs(backend), 601, 'another node may be the leader by now');
  backend.update({ ...push, role: 'leader', leaderContactMs: 0 }, () => 9050);
  assert.equal(leaderSilentMs(backend), 9000, 'the view was delayed in the pipe');
});

test('a pause while a view is taken does not make it seem newer', (context) => {
  let now = 1000;
  const backend = createBackend(context, () => now);
  backend.update(push, () => {
    now += 5000;
    return push.atMs;
  });
  assert.equal(backend.viewAgeMs(), 5000);
});

const request = {
  user: 'admin',
  tokenId: '',
  requestId: 'r',
  clientAddress: '127.0.0.1',
  render: 0,
  transaction: false,
  texts: [],
  statements: [],
  idempotencyKey: '',
  transactionId: '',
  timeoutMs: 1,
  linearizableTimeoutMs: 0,
  dbTimeoutMs: 0,
} as const;
const timeout = { kind: 'refused', code: 'timeout', message: 'the request timed out' };

test('a forwarded request does not wait for hours while its own node is silent', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] });
  let now = 0;
  const backend = createBackend(context, () => now);
  const reply = backend.forward({ ...request, kind: 'query', level: 'weak', timeoutMs: 7_200_000 });
  now += 30_000;
  context.mock.timers.tick(now);
  assert.deepEqual(await reply, { ...timeout, applied: 'no' });
});

test('on timeout, a forwarded read is reported as not applied and a write as unknown', async (context) => {
  const backend = createBackend(context, () => performance.now());
  const forward = (kind: ForwardKind): Promise<ForwardedReply> =>
    backend.forward({ ...request, kind, level: 'weak' });
  assert.deepEqual(await forward('query'), { ...timeout, applied: 'no' });
  const message = `${timeout.message}; whether it is applied is not known`;
  for (const kind of ['execute', 'request'] as const) {
    assert.deepEqual(await forward(kind), {
      ...timeout,
      message,
      reason: timeout.message,
      applied: 'unknown',
    });
  }
});
