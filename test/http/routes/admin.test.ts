// Status and administration routes, and the headers common to all responses.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import type { ClusterNode } from '#protocol/backend.ts';
import { jsonOf, openTestApiServer } from '#test/http/test-api-server.ts';

const user = 'admin';

const node = (name: string, extra: Partial<ClusterNode> = {}): ClusterNode => ({
  name,
  apiUrl: `https://${name}:4001`,
  peerAddress: `${name}:4002`,
  version: '9.9.9',
  voter: true,
  reachable: true,
  leader: false,
  seconds: 0.0001,
  error: '',
  ...extra,
});

test('/nodes is a map by name, or a list with ver=2', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.cluster = [
    node('n2', { reachable: false, version: '', seconds: 0, error: 'connection refused' }),
    node('n1', { leader: true }),
  ];
  const n1 =
    '{"id":"n1","api_addr":"https://n1:4001","addr":"n1:4002","version":"9.9.9","voter":true,"reachable":true,"leader":true,"time":0.0001,"time_s":"100µs"}';
  const n2 =
    '{"id":"n2","api_addr":"https://n2:4001","addr":"n2:4002","version":"","voter":true,"reachable":false,"leader":false,"error":"connection refused"}';
  assert.equal((await send('GET', '/nodes', { user })).text, `{"n1":${n1},"n2":${n2}}`);
  assert.equal((await send('GET', '/nodes?ver=2', { user })).text, `{"nodes":[${n1},${n2}]}`);
  assert.equal((await send('GET', '/nodes?ver=3', { user })).text, `{"n1":${n1},"n2":${n2}}`);
  assert.equal((await send('GET', '/leader', { user })).text, n1);
});

test('/leader without a leader is 503', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.cluster = [node('n1')];
  const response = await send('GET', '/leader', { user });
  assert.equal(response.status, 503);
  assert.equal((jsonOf(response) as { code: string }).code, 'no_leader');
});

test("/status has the API server's section after `store`", async (context) => {
  const { send, backend, port } = await openTestApiServer(context);
  backend.nodeStatus = { os: {}, store: { raft: { state: 'Leader' }, b: 1, a: [1] }, build: {} };
  const status = jsonOf(await send('GET', '/status', { user })) as Record<string, unknown>;
  assert.deepEqual(Object.keys(status), ['os', 'store', 'http', 'build']);
  const statusAt = async (key: string): Promise<string> =>
    (await send('GET', `/status?key=${key}`, { user })).text;
  assert.equal(await statusAt('store.raft.state'), '"Leader"');
  assert.equal(await statusAt('store'), '{"a":[1],"b":1,"raft":{"state":"Leader"}}');
  assert.equal(await statusAt('store.raft.state.deeper'), '"Leader"');
  assert.equal(await statusAt('nope.nope'), '{}');
  assert.equal(await statusAt('constructor'), '{}');
  assert.equal(await statusAt('http.auth'), '"enabled"');
  assert.equal(await statusAt('http.bind_addr'), `"127.0.0.1:${port}"`);
  assert.equal(await statusAt('http&pretty'), await statusAt('http'));
  assert.match((await send('GET', '/status?pretty', { user })).text, /^\{\n {4}"os": \{\},\n/);
});

test("/readyz shows rqlite's details only to authorized users", async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const ready = async (query = ''): Promise<readonly [number, string, string]> => {
    const response = await send('GET', `/readyz${query}`, { user: 'only-ready' });
    const anonymous = await send('GET', `/readyz${query}`);
    const service = await send('GET', `/readyz${query}`, { user: 'only-query' });
    assert.deepEqual([service.status, service.text], [anonymous.status, anonymous.text]);
    assert.equal(anonymous.status, response.status);
    assert.equal(response.headers['content-type'], 'text/plain; charset=utf-8');
    return [response.status, response.text, anonymous.text];
  };
  const all = '[+]node ok\n[+]leader ok\n[+]store ok\n[+]db ok';
  assert.deepEqual(await ready(), [200, all, 'ready']);
  assert.deepEqual(await ready('?sync'), [200, all.replace('[+]db', '[+]sync ok\n[+]db'), 'ready']);
  backend.viewOverrides = { role: 'follower', leader: undefined };
  assert.deepEqual(await ready(), [503, '[+]node ok\n[+]leader does not exist', 'not ready']);
  assert.deepEqual(await ready('?noleader'), [200, '[+]node ok', 'ready']);
  backend.viewOverrides = { ready: false };
  assert.deepEqual(await ready(), [
    503,
    '[+]node ok\n[+]leader ok\n[+]store not ready',
    'not ready',
  ]);
  backend.viewOverrides = { appliedIndex: -1 };
  const lagging = await send('GET', '/readyz?sync', { user: 'only-ready' });
  assert.deepEqual([lagging.status, lagging.text.split('\n').at(-1)], [503, '[+]sync timeout']);
  const rounds = backend.calls.readIndex;
  assert.equal((await send('GET', '/readyz?sync')).text, 'ready');
  assert.equal(backend.calls.readIndex, rounds);
  backend.viewOverrides = {};
  backend.refusal = { kind: 'refused', code: 'unreachable', message: 'not ok', applied: 'no' };
  const syncFailure = await send('GET', '/readyz?sync', { user: 'only-ready' });
  assert.deepEqual(
    [syncFailure.status, syncFailure.text.split('\n').at(-1)],
    [503, '[+]sync failed (not ok)'],
  );
  backend.leaderSilenceMs = 5001;
  assert.match(
    (await ready()).join(),
    /^503,\[\+]node ok\n\[\+]leader not contactable: .*,not ready: node is silent$/,
  );
});

test("/whoami returns the user's name and permissions", async (context) => {
  const { send } = await openTestApiServer(context);
  const response = await send('GET', '/whoami', { user: 'reader-writer' });
  assert.equal(response.text, '{"user":"reader-writer","permissions":["execute","query"]}');
});

test('responses of data and of ordinary routes carry the same headers', async (context) => {
  const { send } = await openTestApiServer(context);
  const names = async (path: string): Promise<readonly string[]> => {
    const response = await send('GET', path, { user });
    return response.rawHeaders
      .filter((_value, at) => at % 2 === 0)
      .map((name) => name.toLowerCase());
  };
  const data = await names('/db/query?q=SELECT+1');
  const ordinary = await names('/whoami');
  assert.deepEqual(
    data.filter((name) => name !== 'x-rqlite-served-by').sort(),
    ordinary.toSorted(),
  );
});

test('every response has the security headers and a unique request id', async (context) => {
  const { send } = await openTestApiServer(context);
  const ids = new Set<string>();
  for (const [method, path] of [
    ['GET', '/db/query?q=SELECT+1'],
    ['GET', '/whoami'],
    ['GET', '/nowhere'],
    ['PUT', '/whoami'],
    ['GET', '/db/query?q='],
    ['GET', '/%zz'],
  ] as const) {
    const { headers } = await send(method, path, { user });
    const label = `${method} ${path}`;
    assert.match(String(headers['strict-transport-security']), /^max-age=63072000/, label);
    assert.equal(
      headers['content-security-policy'],
      "default-src 'none';frame-ancestors 'none'",
      label,
    );
    assert.equal(headers['x-content-type-options'], 'nosniff', label);
    assert.equal(headers['cache-control'], 'no-store', label);
    ids.add(String(headers['x-request-id']));
  }
  assert.equal(ids.size, 6);
});

test('POST /leader transfers leadership to the named node or to any, and optionally waits', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  for (const [query, body, to, waitMs] of [
    ['', undefined, '', 0],
    ['?wait', '{"id":"n2"}', 'n2', 30_000],
    ['?wait&timeout=2s', '{"id":null}', '', 2000],
    ['', '{}', '', 0],
  ] as const) {
    const response = await send(
      'POST',
      `/leader${query}`,
      body === undefined ? { user } : { user, body },
    );
    assert.equal(response.status, 200, response.text);
    assert.equal(response.text, '');
    assert.equal(response.headers['x-rqlite-served-by'], '127.0.0.1:4001');
    assert.deepEqual(backend.stepDowns.at(-1), { to, waitMs });
  }
});

test('POST /leader with an invalid body is 400 and transfers nothing', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  for (const body of [
    '{bad',
    '{"id":5}',
    '[]',
    '{"id":"a","x":1}',
    '{"id":"a","id":"b"}',
    '[[[1]]]',
  ]) {
    const response = await send('POST', '/leader', { user, body });
    assert.equal(response.status, 400, body);
    assert.match(response.text, /"error":"invalid JSON: .*"applied":"no"\}$/);
  }
  assert.equal(backend.stepDowns.length, 0);
});

test('POST /leader reports a failed transfer, and a follower names the leader', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  backend.refusal = {
    kind: 'refused',
    code: 'unreachable',
    message: 'cannot find peer',
    applied: 'no',
  };
  const refusal = await send('POST', '/leader?wait', { user });
  assert.equal(refusal.status, 503);
  assert.match(refusal.text, /"error":"stepdown: cannot find peer","code":"unreachable"/);
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  backend.viewOverrides = { role: 'follower', leader };
  const follower = await send('POST', '/leader', { user });
  assert.equal(follower.status, 503);
  assert.match(follower.text, /ask https:\/\/127\.0\.0\.1:4003","code":"not_leader"/);
  const redirected = await send('POST', '/leader?redirect&wait', { user });
  assert.equal(redirected.status, 301);
  assert.equal(redirected.headers.location, 'https://127.0.0.1:4003/leader?redirect&wait');
  backend.viewOverrides = { role: 'follower', leader: undefined };
  assert.match((await send('POST', '/leader', { user })).text, /"code":"no_leader"/);
});

test('CORS-07 a cross-site page can request the leader but not change it', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const headers = { Origin: 'https://evil.example' };
  assert.equal((await send('POST', '/leader', { user, headers })).status, 403);
  assert.notEqual((await send('GET', '/leader', { user, headers })).status, 403);
  assert.equal(backend.stepDowns.length, 0);
});

interface LockFile {
  readonly packages: Readonly<
    Record<string, { readonly license?: string; readonly dev?: true; readonly devOptional?: true }>
  >;
}

test('/licenses lists every runtime package of the lock file', async (context) => {
  const { send } = await openTestApiServer(context);
  const lock = JSON.parse(
    readFileSync(new URL('../../../package-lock.json', import.meta.url), 'utf8'),
  ) as LockFile;
  const runtimePackages = Object.entries(lock.packages).filter(
    ([path, { dev, devOptional }]) => path !== '' && dev !== true && devOptional !== true,
  );
  const expected = runtimePackages.map(([path, { license }]) => {
    const name = path.split('node_modules/').at(-1) ?? '';
    return `${name}: ${license}`;
  });
  const response = await send('GET', '/licenses', { user });
  assert.equal(response.headers['content-type'], 'text/plain; charset=utf-8');
  const lines = response.text.split('\n').filter((line) => /^[\w@./-]+: \S/.test(line));
  assert.deepEqual(lines.sort(), [...new Set(expected)].sort());
});

test('/status lists the allowed origins, if any', async (context) => {
  const origins = ['https://a.example', 'https://b.example:8443'];
  const { send } = await openTestApiServer(context, { apiServer: { allowOrigins: origins } });
  const response = await send('GET', '/status?key=http.allow_origin', { user });
  assert.equal(response.text, '"https://a.example,https://b.example:8443"');
});

test('GET /consistency reports, and POST runs a check and requires an administrator', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const response = await send('GET', '/consistency', { user: 'only-status' });
  assert.equal(response.text, '{"leader":"n1"}');
  assert.match(String(response.headers['content-type']), /^application\/json/);
  assert.equal((await send('POST', '/consistency', { user: 'only-status' })).status, 403);
  await send('POST', '/consistency?timeout=3s', { user });
  assert.deepEqual(backend.consistencyRequests, [
    { check: false, waitMs: 30_000 },
    { check: true, waitMs: 3000 },
  ]);
  const applied = 'no';
  const message = 'there is no leader';
  backend.consistency = () =>
    Promise.resolve({ kind: 'refused', code: 'no_leader', message, applied });
  assert.equal((await send('GET', '/consistency', { user })).status, 503);
});

test('DELETE /remove removes the named member and returns an empty body like rqlite', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const response = await send('DELETE', '/remove', { user, body: '{"id":"n3"}' });
  assert.deepEqual([response.status, response.text], [200, '']);
  assert.equal(response.headers['x-rqlite-served-by'], '127.0.0.1:4001');
  assert.deepEqual(backend.removed, ['n3']);
});

test("DELETE /remove accepts curl's default content type", async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const headers = { 'content-type': 'application/x-www-form-urlencoded' };
  const body = '{"id":"n3"}';
  assert.equal((await send('DELETE', '/remove', { user, body, headers })).status, 200);
  assert.deepEqual(backend.removed, ['n3']);
  const text = { 'content-type': 'text/plain' };
  assert.equal((await send('DELETE', '/remove', { user, body, headers: text })).status, 200);
});

test('DELETE /remove with a body that names no node is 400 and removes nothing', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const bodies = ['', '{}', '{"id":null}', '{"id":""}', '{"id":5}', '{"id":"a","x":1}', '["a"]'];
  for (const body of bodies) {
    const response = await send('DELETE', '/remove', { user, body });
    assert.equal(response.status, 400, body);
    assert.match(response.text, /"code":"bad_request".*"applied":"no"\}$/, body);
  }
  assert.deepEqual(backend.removed, []);
});

test('DELETE /remove reports refusals, and a follower redirects on request', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const body = '{"id":"n3"}';
  backend.refusal = {
    kind: 'refused',
    code: 'timeout',
    message: 'whether the change was made is not known',
    applied: 'unknown',
  };
  const timedOut = await send('DELETE', '/remove', { user, body });
  assert.equal(timedOut.status, 504);
  assert.match(timedOut.text, /"error":"remove: whether .*"code":"timeout".*"applied":"unknown"/);
  const removalsBefore = backend.removed.length;
  const leader = { name: 'n2', apiUrl: 'https://127.0.0.1:4003', peerAddress: '127.0.0.1:4004' };
  backend.viewOverrides = { role: 'follower', leader };
  const redirected = await send('DELETE', '/remove?redirect', { user, body });
  assert.deepEqual(
    [redirected.status, redirected.headers.location],
    [301, 'https://127.0.0.1:4003/remove?redirect'],
  );
  backend.viewOverrides = { role: 'follower', leader: undefined };
  const refusal = await send('DELETE', '/remove?redirect', { user, body });
  assert.match(refusal.text, /"code":"no_leader"/);
  assert.equal(backend.removed.length, removalsBefore);
});

test('POST /reap reports one checkpoint, and none when repeated', async (context) => {
  const { send } = await openTestApiServer(context);
  await send('POST', '/db/execute', { user, body: '["CREATE TABLE t(a)"]' });
  const first = await send('POST', '/reap', { user });
  assert.equal(first.text, '{"snapshots_reaped":0,"wals_checkpointed":1}\n');
  const second = await send('POST', '/reap?pretty', { user });
  assert.equal(second.text, '{"snapshots_reaped":0,"wals_checkpointed":0}\n');
});

test('CORS-07 a cross-site page cannot remove a member', async (context) => {
  const { send, backend } = await openTestApiServer(context);
  const headers = { Origin: 'https://evil.example' };
  const options = { user, headers, body: '{"id":"n3"}' };
  assert.equal((await send('DELETE', '/remove', options)).status, 403);
  assert.deepEqual(backend.removed, []);
});
