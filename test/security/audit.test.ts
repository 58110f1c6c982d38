// Which requests are audited, and what happens while the log cannot be written.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { eventually } from '#test/harness/wait.ts';
import {
  openTestApiServer,
  type TestApiServer,
  type TestApiServerOptions,
  testUsers,
} from '#test/http/test-api-server.ts';

/** The clock is frozen, so that repeats are aggregated even on a slow machine. */
const setUp = (context: TestContext, options: TestApiServerOptions = {}): Promise<TestApiServer> =>
  openTestApiServer(context, { ...options, apiServer: { nowMs: () => 0, ...options.apiServer } });

test('AUD-01 denials, logins and administration are recorded with request, user and address', async (context) => {
  const { send, audited } = await setUp(context);
  const denied = await send('POST', '/db/execute', { user: 'only-query', body: '["SELECT 1"]' });
  await send('GET', '/status');
  await send('POST', '/leader', { user: 'admin' });
  await send('POST', '/leader', { user: 'admin', body: '{"bad":1}' });
  const summaries = audited.map(
    ({ event, user = '-', action = '-', by = '-', code = '-', status = 0 }) =>
      [event, user, by, action, code, status].join(' '),
  );
  assert.deepEqual(summaries, [
    'denied only-query password POST /db/execute permission_denied 0',
    'denied - - GET /status unauthenticated 0',
    'login admin password - - 0',
    'administration admin password POST /leader - 0',
    'administered admin - POST /leader - 200',
    'administration admin password POST /leader - 0',
    'administered admin - POST /leader bad_request 400',
  ]);
  assert.equal(audited[0]?.requestId, denied.headers['x-request-id']);
  assert.equal(audited[0]?.address, '127.0.0.1');
});

test('AUD-01 successful, failed and denied backups and loads are recorded', async (context) => {
  const { send, audited } = await setUp(context);
  await send('GET', '/db/backup?fmt=sql', { user: 'only-backup' });
  await send('GET', '/db/backup', { user: 'only-load' });
  await send('POST', '/db/load', { user: 'only-load', body: 'CREATE TABLE t(a)' });
  await send('POST', '/db/load', { user: 'only-execute', body: 'CREATE TABLE u(a)' });
  await send('POST', '/boot', { user: 'only-load', body: 'no database' });
  const summaries = audited
    .filter(({ event }) => event !== 'login')
    .map(({ event, user, action, code = '-', status = 0 }) =>
      [event, user, action, code, status].join(' '),
    );
  assert.deepEqual(summaries, [
    'administration only-backup GET /db/backup - 0',
    'administered only-backup GET /db/backup - 200',
    'denied only-load GET /db/backup permission_denied 0',
    'administration only-load POST /db/load - 0',
    'administered only-load POST /db/load - 200',
    'denied only-execute POST /db/load permission_denied 0',
    'administration only-load POST /boot - 0',
    'administered only-load POST /boot bad_request 400',
  ]);
});

test('AUD-01 data requests are not audited, since the Raft log records them', async (context) => {
  const { send, audited } = await setUp(context);
  const user = 'reader-writer';
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t (a)"]' });
  await send('POST', '/db/query', { user, body: '["SELECT * FROM t"]' });
  await send('GET', '/db/query?q=SELECT+1', { user });
  assert.deepEqual(
    audited.map(({ event }) => event),
    ['login'],
  );
});

test('AUD-05 under `refuse`, unauditable administration fails while data requests continue', async (context) => {
  let fails = true;
  const { send, backend } = await setUp(context, { auditFails: () => fails });
  const leader = await send('POST', '/leader', { user: 'admin' });
  assert.equal(leader.status, 503);
  assert.match(leader.text, /"code":"audit_failed".*"applied":"no"/);
  assert.equal(backend.stepDowns.length, 0, 'nothing was done');
  assert.equal((await send('GET', '/status', { user: 'admin' })).status, 200);
  const write = { user: 'admin', body: '["CREATE TABLE t (a)"]' };
  assert.equal((await send('POST', '/db/execute', write)).status, 200);
  // A client whose login cannot be recorded may not write.
  const fresh = { user: 'reader-writer', body: '["INSERT INTO t VALUES (1)"]' };
  assert.equal((await send('POST', '/db/execute', fresh)).status, 503);
  // Retrying or reading first does not help.
  assert.equal((await send('GET', '/whoami', { user: fresh.user })).status, 200);
  assert.equal((await send('POST', '/db/execute', fresh)).status, 503);
  fails = false;
  assert.equal((await send('POST', '/leader', { user: 'admin' })).status, 200);
  assert.equal(backend.stepDowns.length, 1);
  assert.equal((await send('POST', '/db/execute', fresh)).status, 200);
});

test('AUD-05 under `alarm` everything continues', async (context) => {
  const { send, backend } = await setUp(context, {
    apiServer: { audit: { refuse: false, record: async () => false } },
  });
  assert.equal((await send('POST', '/leader', { user: 'admin' })).status, 200);
  assert.equal(backend.stepDowns.length, 1);
});

test('AUD-02 a flood of denials is aggregated, whatever names and paths it uses', async (context) => {
  const { send, audited, apiServer } = await setUp(context);
  for (let count = 0; count < 60; count++) {
    await send('GET', `/status?${count}`, { user: `guess-${count}`, password: '' });
    await send('GET', '/nodes');
  }
  const before = audited.length;
  assert.equal(before, 1);
  await apiServer.close(0);
  const aggregate = audited.slice(before).find(({ user }) => user === undefined);
  assert.equal(aggregate?.repeated, 119);
});

test('AUD-03 denials by table rules are audited', async (context) => {
  const [admin] = testUsers;
  const clerk = { ...admin, username: 'clerk', perms: ['query'], tables: { read: ['orders'] } };
  const { send, audited } = await setUp(context, {
    authFile: JSON.stringify([admin, clerk]),
  });
  const body = '["SELECT sql FROM sqlite_schema"]';
  assert.equal((await send('POST', '/db/query', { user: 'clerk', body })).status, 403);
  assert.deepEqual(
    audited.map(({ event, user, code }) => [event, user, code]),
    [
      ['login', 'clerk', undefined],
      ['denied', 'clerk', 'permission_denied'],
    ],
  );
});

test('LEAK-06 no audit line contains a password, token, statement or parameter', async (context) => {
  const { send, audited } = await setUp(context);
  const body = '[["INSERT INTO secretive VALUES (?)", "the parameter"]]';
  await send('POST', '/db/execute', { user: 'admin', body });
  await send('POST', '/db/execute', { user: 'only-query', body });
  await send('GET', '/db/query?q=SELECT+secretive', { user: 'nothing' });
  await send('GET', '/status', { user: 'admin', password: 'a wrong password' });
  await send('GET', '/status', { headers: { Authorization: 'Bearer stk_not_a_token' } });
  const text = JSON.stringify(audited);
  assert.doesNotMatch(text, /password of the tests|a wrong password|secretive|the parameter|stk_/);
});

test('LEAK-06 AUD-08 a token or password sent as the user name is not logged', async (context) => {
  const { send, audited, denials } = await setUp(context);
  for (const user of [`stk_${'0a'.repeat(8)}_${'s'.repeat(43)}`, 'my-secret']) {
    assert.equal((await send('GET', '/status', { user, password: 'admin' })).status, 401);
  }
  assert.equal(denials.length, 2);
  assert.doesNotMatch(JSON.stringify([audited, denials]), /stk_|my-secret/);
});

test('AUD-01 a removal records the member', async (context) => {
  const { send, audited } = await setUp(context);
  await send('DELETE', '/remove', { user: 'admin', body: '{"id":"n7"}' });
  assert.equal(audited.find(({ event }) => event === 'administered')?.detail, 'n7');
});

test('AUD-03 a queued write that is denied after its response is audited', async (context) => {
  const [admin] = testUsers;
  const clerk = { ...admin, username: 'clerk', perms: ['execute'], tables: { write: ['orders'] } };
  const { send, audited } = await openTestApiServer(context, {
    authFile: JSON.stringify([admin, clerk]),
  });
  await send('POST', '/db/execute', { user: 'admin', body: '["CREATE TABLE t(a)"]' });
  const response = await send('POST', '/db/execute?queue', {
    user: 'clerk',
    body: '["DELETE FROM t"]',
  });
  assert.equal(response.status, 200);
  const { user, requestId } = await eventually('it is denied', () =>
    Promise.resolve(audited.find(({ event }) => event === 'denied')),
  );
  assert.deepEqual([user, requestId], ['clerk', response.headers['x-request-id']]);
});
