// Staleness of reads: `freshness`, and weak reads during a leader change.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
const user = 'admin';
const selectOne = '/db/query?q=SELECT+1';
const oneResult = '{"results":[{"columns":["1"],"types":["integer"],"values":[[1]]}]}';

test('data older than freshness allows is refused at level none, except at the leader', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.viewOverrides = { role: 'follower', leader, leaderContactMs: 15 };
  const stale = '{"results":[],"error":"stale read"}';
  const readWith = async (query: string): Promise<string> =>
    (await send('GET', `${selectOne}&level=none&${query}`, { user })).text;
  assert.equal(await readWith('freshness=10ms'), stale);
  assert.equal(await readWith('freshness=1s'), oneResult);
  assert.equal(await readWith('freshness=0s'), oneResult);
  backend.viewOverrides = { ...backend.viewOverrides, commitIndex: 7, dataAgeMs: 1500 };
  assert.equal(await readWith('freshness=1s'), oneResult);
  assert.equal(await readWith('freshness=1s&freshness_strict'), stale);
  assert.equal(await readWith('freshness=2s&freshness_strict'), oneResult);
  backend.viewOverrides = { dataAgeMs: 1500 };
  assert.equal(await readWith('freshness=1s&freshness_strict'), stale, 'its writer is behind');
  backend.viewOverrides = { dataAgeMs: 50 };
  backend.leaderSilenceMs = 500;
  assert.equal(await readWith('freshness=10ms&freshness_strict'), oneResult);
  backend.leaderSilenceMs = 700;
  assert.equal(await readWith('freshness=10ms'), stale, 'a stalled leader');
});

test('whatever reads at the default level asks a quorum once the lease has ended', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const pipeline = (...requests: readonly object[]) =>
    send('POST', '/v2/pipeline', {
      user,
      body: JSON.stringify({ requests: [...requests, { type: 'close' }] }),
    });
  const execute = (sql: string) => ({ type: 'execute', stmt: { sql } });
  const reads = {
    query: () => send('GET', selectOne, { user }),
    request: () => send('POST', '/db/request', { user, body: '["SELECT 1"]' }),
    libsql: () => pipeline(execute('SELECT 1')),
    describe: () => pipeline({ type: 'describe', sql: 'SELECT 1' }),
    transaction: () => pipeline(...['BEGIN IMMEDIATE', 'SELECT 1', 'ROLLBACK'].map(execute)),
  };
  backend.viewOverrides = { leaseMs: 200 };
  for (const [name, read] of Object.entries(reads)) {
    for (const viewAgeMs of [199, 200]) {
      backend.leaderSilenceMs = viewAgeMs;
      backend.calls.readIndex = 0;
      const { status, text } = await read();
      assert.deepEqual([status, text.includes('"error"')], [200, false], text);
      assert.equal(backend.calls.readIndex, viewAgeMs - 199, name);
    }
  }
});

test('a weak read on a new leader waits for inherited entries, and fails at its deadline', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.viewOverrides = { inheritedIndex: 9 };
  const late = await send('GET', `${selectOne}&timeout=100ms`, { user });
  assert.equal(late.status, 503);
  assert.match(late.text, /"code":"not_ready"/);
  assert.equal(backend.calls.read, 0);
  assert.equal((await send('GET', `${selectOne}&level=none`, { user })).text, oneResult);
  let waits = 0;
  backend.whenApplied = async (index) => {
    waits += 1;
    if (waits === 50) backend.viewOverrides = { inheritedIndex: index, appliedIndex: index };
    return waits === 50;
  };
  assert.equal((await send('GET', selectOne, { user })).text, oneResult);
  assert.deepEqual([waits, backend.calls.readIndex], [50, 0]);
});

test('a new leader neither describes nor authorizes a read with its old schema', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.viewOverrides = { inheritedIndex: 9 };
  assert.equal((await send('GET', `${selectOne}&timeout=100ms`, { user })).status, 503);
  const earlyAuthorizations = backend.calls.authorize;
  backend.whenApplied = async () => {
    backend.viewOverrides = {};
    await send('POST', '/db/execute', { user, body: '["CREATE TABLE migrated (total)"]' });
    return true;
  };
  const requests = [{ type: 'describe', sql: 'SELECT * FROM migrated' }, { type: 'close' }];
  const described = await send('POST', '/v2/pipeline', {
    user,
    body: JSON.stringify({ requests }),
  });
  assert.match(described.text, /"cols":\[\{"name":"total"/);
  assert.equal(earlyAuthorizations, 0);
});

test('a read is retried on the next leader if the old one stays silent', async (context) => {
  let clockOffsetMs = 0;
  const { send, backend } = await openTestApiServer(context, {
    apiServer: { nowMs: () => performance.now() / 10 + clockOffsetMs },
  });
  backend.viewOverrides = { role: 'follower', leader };
  backend.forward = async () => {
    clockOffsetMs += 5000;
    backend.viewOverrides = {};
    return { kind: 'refused', code: 'unreachable', message: 'silent', applied: 'unknown' };
  };
  assert.equal((await send('GET', selectOne, { user })).text, oneResult);
});
