// Queued writes over HTTP: sequence numbers, order, waiting, failures, users and shutdown.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { QueueSettings } from '#config/settings.ts';
import type { QueueFailure } from '#http/queue/write-queue.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { queueDefaults } from '#test/config/support.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  jsonOf,
  openTestApiServer,
  type TestApiServer,
  testUsers,
} from '#test/http/test-api-server.ts';

const user = 'admin';
const firstSequence = 1_700_000_000_000_000_001n;

interface QueueApiServer extends TestApiServer {
  readonly failures: readonly QueueFailure[];
  /** Queues statements and returns the response body. */
  readonly queue: (body: string, query?: string) => Promise<string>;
  readonly rows: () => Promise<string>;
}

/** An API server with a table `t(v)` and custom queue settings. */
const queueApiServer = async (
  context: TestContext,
  settings: Partial<QueueSettings> = {},
  nowMs = (): number => performance.now(),
): Promise<QueueApiServer> => {
  const failures: QueueFailure[] = [];
  const apiServer = await openTestApiServer(context, {
    apiServer: {
      nowMs,
      queue: { ...queueDefaults, ...settings },
      onQueueFailure: (failure) => failures.push(failure),
    },
  });
  await apiServer.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(v UNIQUE)"]' });
  return {
    ...apiServer,
    failures,
    queue: async (body, query = '') =>
      (await apiServer.send('POST', `/db/execute?queue${query}`, { user, body })).text,
    rows: async () =>
      (await apiServer.send('GET', '/db/query?q=SELECT+group_concat(v)+FROM+t', { user })).text,
  };
};

const values = (list: string): string =>
  `{"results":[{"columns":["group_concat(v)"],"types":["text"],"values":[["${list}"]]}]}`;

const refusal = (code: BackendRefusal['code']): BackendRefusal => ({
  kind: 'refused',
  code,
  message: 'refused by the test',
  applied: 'no',
});

test('a queued write returns its exact sequence number before it runs', async (context) => {
  const { queue, rows, backend, send } = await queueApiServer(context, {
    timeoutMs: 60_000,
    batch: 3,
  });
  assert.equal(
    await queue('["INSERT INTO t VALUES(1)"]'),
    `{"results":[],"sequence_number":${firstSequence}}`,
  );
  const response = await send('POST', '/db/execute?queue', {
    user,
    body: '["INSERT INTO t VALUES(2)"]',
  });
  assert.equal(response.text, `{"results":[],"sequence_number":${firstSequence + 1n}}`);
  assert.equal(response.headers['x-rqlite-served-by'], undefined);
  assert.equal(backend.calls.propose, 1);
  const third = await queue('[["INSERT INTO t VALUES(?)",3]]', '&wait&raft_index&transaction');
  assert.equal(third, `{"results":[],"sequence_number":${firstSequence + 2n}}`);
  assert.equal(backend.calls.propose, 2);
  assert.equal(await rows(), values('1,2,3'));
});

test('a small batch is written when its timeout expires', async (context) => {
  const { queue, rows } = await queueApiServer(context, { timeoutMs: 10 });
  const response = await queue('["INSERT INTO t VALUES(1)"]', '&wait&timings');
  assert.match(response, /^\{"results":\[\],"time":[\d.e-]+,"sequence_number":\d{19}\}$/);
  assert.equal(await rows(), values('1'));
});

test('a malformed body is 400, and an empty request is accepted only with wait', async (context) => {
  const { send, rows, queue } = await queueApiServer(context);
  for (const body of ['bad', '[]', '', '[1]', '{"a":1}', '["SELECT 1"] x']) {
    const response = await send('POST', '/db/execute?queue', { user, body });
    assert.equal(response.status, 400, body);
    assert.equal((jsonOf(response) as { applied: string }).applied, 'no');
  }
  await queue('["INSERT INTO t VALUES(1)"]');
  assert.equal(
    await queue('[]', '&wait'),
    `{"results":[],"sequence_number":${firstSequence + 1n}}`,
  );
  assert.equal(await rows(), values('1'));
});

test('a text/plain body is queued and not dropped', async (context) => {
  const { send, rows } = await queueApiServer(context);
  await send('POST', '/db/execute?queue&wait', {
    user,
    headers: { 'Content-Type': 'text/plain' },
    body: "INSERT INTO t VALUES('text')",
  });
  assert.equal(await rows(), values('text'));
});

test('a full queue is 429 with Retry-After after a bounded wait, and nothing of it is written', async (context) => {
  let frozenMs: number | undefined;
  const nowMs = (): number => frozenMs ?? performance.now();
  const apiServer = await queueApiServer(context, { depth: 2, batch: 1 }, nowMs);
  const { send, queue, backend, rows } = apiServer;
  backend.refusal = refusal('not_ready');
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["INSERT INTO t VALUES(2)"]');
  const full = await send('POST', '/db/execute?queue', {
    user,
    body: '["INSERT INTO t VALUES(3)"]',
  });
  assert.equal(full.status, 429);
  assert.equal(full.headers['retry-after'], '1');
  const { code, applied } = jsonOf(full) as Record<string, string>;
  assert.deepEqual([code, applied], ['queue_full', 'no']);
  // The clock is frozen, so the next write waits however long the previous one takes.
  frozenMs = performance.now();
  const late = queue('["INSERT INTO t VALUES(4)"]', '&wait');
  backend.refusal = undefined;
  assert.equal(await late, `{"results":[],"sequence_number":${firstSequence + 2n}}`);
  assert.equal(await rows(), values('1,2,4'));
});

test('an expired wait is 408 as in rqlite, and the write stays queued', async (context) => {
  const { send, backend, queue, rows } = await queueApiServer(context);
  backend.refusal = refusal('not_ready');
  const response = await send('POST', '/db/execute?queue&wait&timeout=20ms', {
    user,
    body: '["INSERT INTO t VALUES(1)"]',
  });
  assert.equal(response.status, 408);
  const { error, applied } = jsonOf(response) as Record<string, string>;
  assert.deepEqual([error, applied], ['queue wait timeout', 'unknown']);
  assert.match(response.text, /,"sequence_number":\d{19}}$/);
  backend.refusal = undefined;
  await queue('[]', '&wait');
  assert.equal(await rows(), values('1'));
});

test('a refused statement fails only its own write and appears in /status', async (context) => {
  const { send, queue, failures, rows } = await queueApiServer(context, {
    batch: 3,
    timeoutMs: 60_000,
  });
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["ATTACH \'x\' AS y"]');
  await queue('["INSERT INTO t VALUES(2)"]', '&wait');
  assert.equal(await rows(), values('1,2'));
  assert.deepEqual(
    failures.map(({ sequence, code, applied }) => [sequence, code, applied]),
    [[firstSequence + 1n, 'statement_refused', 'no']],
  );
  const status = await send('GET', '/status?key=http.queue', { user });
  assert.match(
    status.text,
    new RegExp(
      `^\\{"_default":\\{"batch_size":3,"max_size":1024,"sequence_number":${firstSequence + 2n},"timeout":"1m0s"\\},"failures":\\[\\{"applied":"no","code":"statement_refused","error":"[^"]+","sequence_number":${firstSequence + 1n}\\}\\],"waiting":0\\}$`,
    ),
  );
});

test('a client that waits for a refused write gets the refusal', async (context) => {
  const { send } = await queueApiServer(context);
  const response = await send('POST', '/db/execute?queue&wait', {
    user,
    body: '["ATTACH \'x\' AS y"]',
  });
  assert.equal(response.status, 400);
  assert.equal((jsonOf(response) as { code: string }).code, 'statement_refused');
});

test('a statement error fails only its own write', async (context) => {
  const { queue, failures, rows } = await queueApiServer(context, { batch: 3, timeoutMs: 60_000 });
  await queue('["INSERT INTO t VALUES(1)"]');
  const bad = queue('["INSERT INTO t VALUES(1)","INSERT INTO t VALUES(2)"]', '&wait');
  const good = queue('["INSERT INTO t VALUES(3)"]', '&wait');
  assert.match(
    await bad,
    /^\{"results":\[\],"error":"UNIQUE constraint failed: t.v","sequence_number"/,
  );
  assert.doesNotMatch(await good, /error/);
  assert.equal(await rows(), values('1,2,3'));
  assert.deepEqual(
    failures.map(({ code, applied }) => [code, applied]),
    [['statement_failed', 'yes']],
  );
});

test('with queue.transaction each write is atomic, and others are not lost', async (context) => {
  const settings = { batch: 3, timeoutMs: 60_000, transaction: true };
  const { queue, failures, rows } = await queueApiServer(context, settings);
  await queue('["INSERT INTO t VALUES(1)"]');
  const bad = queue('["INSERT INTO t VALUES(2)","INSERT INTO t VALUES(1)"]', '&wait');
  const good = queue('["INSERT INTO t VALUES(3)"]', '&wait');
  assert.match(await bad, /"error":"UNIQUE constraint failed: t.v"/);
  assert.doesNotMatch(await good, /error/);
  assert.equal(await rows(), values('1,3'));
  assert.equal(failures[0]?.applied, 'no');
});

test('a write with transaction is atomic regardless of its neighbours', async (context) => {
  const { queue, rows, failures } = await queueApiServer(context, { timeoutMs: 60_000, batch: 4 });
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["INSERT INTO t VALUES(2)","INSERT INTO t VALUES(1)"]', '&transaction');
  await queue('["INSERT INTO t VALUES(3); INSERT INTO t VALUES(1)"]', '&transaction');
  const last = await queue('["INSERT INTO t VALUES(4)","INSERT INTO t VALUES(5)"]', '&wait');
  assert.equal(last, `{"results":[],"sequence_number":${firstSequence + 3n}}`);
  assert.equal(await rows(), values('1,4,5'));
  assert.deepEqual(
    failures.map(({ sequence, applied }) => [sequence, applied]),
    [
      [firstSequence + 1n, 'no'],
      [firstSequence + 2n, 'no'],
    ],
  );
});

const lost: BackendRefusal = { ...refusal('leadership_lost'), applied: 'unknown' };

test('a batch whose leader was lost is sent again, and applied once', async (context) => {
  const { queue, backend, failures, rows } = await queueApiServer(context);
  backend.lostOutcomes.push(lost, lost);
  assert.doesNotMatch(await queue('["INSERT INTO t SELECT count(*) FROM t"]', '&wait'), /error/);
  assert.deepEqual([await rows(), backend.lostOutcomes, failures], [values('0'), [], []]);
  const before = backend.calls.propose;
  backend.refuseProposals = lost;
  const written = queue('["INSERT INTO t VALUES(7)"]', '&wait');
  await eventually('the batch is retried', async () => backend.calls.propose > before + 1);
  backend.refuseProposals = undefined;
  assert.doesNotMatch(await written, /error/);
  assert.equal(await rows(), values('0,7'));
});

test('a batch that may have been applied is neither split nor reported as unapplied', async (context) => {
  const { queue, backend, failures, rows } = await queueApiServer(context, {
    timeoutMs: 60_000,
    batch: 2,
  });
  backend.lostOutcomes.push(lost, refusal('permission_denied'));
  await queue('["INSERT INTO t SELECT count(*) FROM t"]');
  await queue('["INSERT INTO t SELECT count(*) FROM t"]', '&wait');
  assert.deepEqual(
    failures.map(({ applied }) => applied),
    ['unknown', 'unknown'],
  );
  assert.equal(await rows(), values('0,1'));
});

test('a refused write fails no others when the leader was lost before receiving the batch', async (context) => {
  const { queue, backend, failures, rows } = await queueApiServer(context, {
    timeoutMs: 60_000,
    batch: 2,
  });
  backend.viewOverrides = { role: 'follower', leader: { name: 'n2', apiUrl: '', peerAddress: '' } };
  backend.forward = async () => {
    backend.viewOverrides = {};
    return lost;
  };
  await queue('["ATTACH \'x\' AS y"]');
  assert.doesNotMatch(await queue('["INSERT INTO t VALUES(1)"]', '&wait'), /error/);
  assert.deepEqual(
    failures.map(({ code, applied }) => [code, applied]),
    [['statement_refused', 'no']],
  );
  assert.equal(await rows(), values('1'));
});

test('a batch waits indefinitely for a leader, but retries in doubt are bounded', async (context) => {
  let clockOffsetMs = 0;
  const { queue, backend, failures, rows } = await queueApiServer(
    context,
    {},
    () => performance.now() + clockOffsetMs,
  );
  const waitForManyRetries = async (): Promise<void> => {
    const before = backend.calls.propose;
    await eventually('the batch is attempted', async () => {
      clockOffsetMs += 4000;
      return backend.calls.propose > before + 3 && clockOffsetMs > 100_000;
    });
  };
  backend.refuseProposals = refusal('no_leader');
  await queue('["INSERT INTO t VALUES(1)"]');
  await waitForManyRetries();
  backend.refuseProposals = undefined;
  await eventually('the batch is written', async () => (await rows()) === values('1'));
  assert.equal(failures.length, 0);
  backend.refuseProposals = lost;
  await queue('["INSERT INTO t VALUES(2)"]');
  const failure = await eventually('the batch is abandoned', async () => {
    clockOffsetMs += 4000;
    return failures[0];
  });
  assert.deepEqual([failure.code, failure.applied], ['leadership_lost', 'unknown']);
});

test('without a leader a queued write is 503, unless noleader is set', async (context) => {
  const { send, backend, queue, rows } = await queueApiServer(context);
  backend.viewOverrides = { role: 'follower', leader: undefined };
  const body = '["INSERT INTO t VALUES(1)"]';
  const response = await send('POST', '/db/execute?queue&timeout=10ms', { user, body });
  assert.equal(response.status, 503);
  assert.match(response.text, /"error":"leader not found","code":"no_leader"/);
  const queued = queue(body, '&noleader&wait');
  backend.viewOverrides = {};
  assert.equal(await queued, `{"results":[],"sequence_number":${firstSequence}}`);
  assert.equal(await rows(), values('1'));
});

test('AZ-05 a follower’s batches hold one user each, and the leader decides what each may do', async (context) => {
  const follower = await openTestApiServer(context, {
    apiServer: { queue: { ...queueDefaults, timeoutMs: 60_000, batch: 3 } },
  });
  const restrictedUsers = testUsers.map((entry) =>
    entry.username === 'reader-writer' ? { ...entry, perms: ['query'] } : entry,
  );
  const leaderServer = await openTestApiServer(context, {
    authFile: JSON.stringify(restrictedUsers),
  });
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  follower.backend.viewOverrides = { role: 'follower', leader };
  follower.backend.leaderApiServer = leaderServer.apiServer.serveForwarded;
  await leaderServer.send('POST', '/db/execute', { user, body: '["CREATE TABLE t(v)"]' });
  const queue = async (name: string, value: number, query = ''): Promise<number> => {
    const body = `["INSERT INTO t VALUES(${value})"]`;
    return (await follower.send('POST', `/db/execute?queue${query}`, { user: name, body })).status;
  };
  assert.equal(await queue('only-execute', 1), 200);
  const [second, third] = await Promise.all([
    queue('reader-writer', 2, '&wait'),
    queue('only-execute', 3, '&wait'),
  ]);
  assert.deepEqual([second, third], [403, 200]);
  const rows = await leaderServer.send('GET', '/db/query?q=SELECT+v+FROM+t', { user });
  assert.match(rows.text, /"values":\[\[1\],\[3\]\]/);
});

test('closing drains the queue and takes a last write from an open connection', async (context) => {
  const { apiServer, queue, backend } = await queueApiServer(context, { timeoutMs: 60_000 });
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["INSERT INTO t VALUES(2)"]');
  const before = backend.view.appliedIndex;
  const closed = apiServer.close(60_000);
  await queue('["INSERT INTO t VALUES(3)"]');
  await closed;
  assert.equal(backend.view.appliedIndex, before + 2);
});

test('writes left after the grace period are reported as lost', async (context) => {
  const { apiServer, queue, backend, failures } = await queueApiServer(context, { batch: 1 });
  backend.refusal = refusal('not_ready');
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["INSERT INTO t VALUES(2)"]');
  await apiServer.close(20);
  assert.deepEqual(
    failures.map(({ sequence, code }) => [sequence, code]),
    [
      [firstSequence + 1n, 'shutting_down'],
      [firstSequence, 'not_ready'],
    ],
  );
});

test('a retried write that is refused after the grace period is reported as lost', async (context) => {
  const { apiServer, queue, backend, failures } = await queueApiServer(context, { batch: 1 });
  const pendingRefusals: (() => void)[] = [];
  backend.authorize = () =>
    new Promise((resolve) => pendingRefusals.push(() => resolve(refusal('not_ready'))));
  await queue('["INSERT INTO t VALUES(1)"]');
  await queue('["INSERT INTO t VALUES(2)"]');
  await eventually('the first write is attempted', async () => pendingRefusals.length > 0);
  const closed = apiServer.close(20);
  await eventually('the grace period has ended', async () => failures.length > 0);
  pendingRefusals[0]?.();
  await eventually('the first write is abandoned', async () => failures.length > 1);
  assert.deepEqual(
    failures.map(({ sequence, code }) => [sequence, code]),
    [
      [firstSequence + 1n, 'shutting_down'],
      [firstSequence, 'not_ready'],
    ],
  );
  await closed;
});

test('a text that failed halfway is not reported as unapplied', async (context) => {
  const { queue, failures, rows } = await queueApiServer(context, { batch: 1 });
  await queue('["INSERT INTO t VALUES(1); INSERT INTO t VALUES(1)"]', '&wait');
  assert.deepEqual([await rows(), failures[0]?.applied], [values('1'), 'unknown']);
});

test('a write with an oversized result fails alone, and is reported as unapplied', async (context) => {
  const { queue, failures, rows } = await queueApiServer(context, {
    batch: 2,
    timeoutMs: 60_000,
    transaction: true,
  });
  await queue('["INSERT INTO t SELECT count(*) FROM t RETURNING zeroblob(13000000)"]');
  await queue('["INSERT INTO t VALUES(7)"]', '&wait');
  assert.deepEqual([await rows(), failures.map(({ applied }) => applied)], [values('7'), ['no']]);
});
