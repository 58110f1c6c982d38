// /metrics: the exposition format and the API server's counters.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { formatMetrics, sumSamples } from '#base/telemetry/exposition.ts';
import { families } from '#base/telemetry/families.ts';
import { Histogram } from '#base/telemetry/histogram.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';

test('families have HELP and TYPE lines, and labels and help are escaped', () => {
  const text = formatMetrics(
    { b_total: { type: 'counter', help: 'a \\ and\na line' }, empty: { type: 'gauge', help: 'x' } },
    [
      { name: 'b_total', labels: { z: '1', a: 'q"\\\n' }, value: 2 },
      { name: 'b_total', labels: {}, value: 1.5 },
      { name: 'unknown', labels: {}, value: 1 },
    ],
  );
  assert.equal(
    text,
    '# HELP b_total a \\\\ and\\na line\n# TYPE b_total counter\nb_total 1.5\nb_total{a="q\\"\\\\\\n",z="1"} 2\n# HELP empty x\n# TYPE empty gauge\n',
  );
});

test('samples of several API servers are summed by name and labels', () => {
  const one = { name: 'n', labels: { route: '/a', status: '200' }, value: 1 };
  const same = { name: 'n', labels: { status: '200', route: '/a' }, value: 2 };
  const other = { name: 'n', labels: { route: '/b', status: '200' }, value: 5 };
  assert.deepEqual(
    sumSamples([[one, other], [same]]).map(({ value }) => value),
    [3, 5],
  );
});

test('histogram buckets are cumulative and ordered', () => {
  const histogram = new Histogram();
  for (const value of [0.1, 0.5, 17, -3]) histogram.observe(value);
  const text = formatMetrics(
    { h: { type: 'histogram', help: 'x' } },
    sumSamples([histogram.samples('h', { a: 'b' }), histogram.samples('h', { a: 'b' })]),
  );
  const buckets = [...text.matchAll(/^h_bucket\{a="b",le="(.+)"\} (\d+)$/gm)];
  assert.equal(
    buckets.map(([, bound, count]) => `${bound}:${count}`).join(' '),
    '0.0005:2 0.001:2 0.0025:2 0.005:2 0.01:2 0.025:2 0.05:2 0.1:4 0.25:4 0.5:6 1:6 2.5:6 5:6 10:6 +Inf:8',
  );
  assert.ok(text.startsWith('# HELP h x\n# TYPE h histogram\n'));
  assert.ok(text.endsWith('h_sum{a="b"} 35.2\nh_count{a="b"} 8\n'));
});

test('the buckets, sum and count of each series of a histogram are together', () => {
  const samples = ['x', 'y'].flatMap((a) => new Histogram().samples('h', { a, z: 'last' }));
  const text = formatMetrics({ h: { type: 'histogram', help: 'x' } }, samples);
  const runs = [...text.matchAll(/^h_(\w+)\{a="(.)"/gm)]
    .map(([, kind, a]) => `${a} ${kind}`)
    .filter((line, at, lines) => line !== lines[at - 1]);
  assert.deepEqual(runs, ['x bucket', 'x sum', 'x count', 'y bucket', 'y sum', 'y count']);
});

test('names follow the conventions: a prefix, base units, counters end in _total', () => {
  for (const [name, { type }] of Object.entries(families)) {
    assert.match(name, /^stockade_[a-z_]+$/);
    assert.equal(name.endsWith('_total'), type === 'counter', name);
    assert.doesNotMatch(name, /_(?:ms|milliseconds|microseconds|kib|mib)\b/);
  }
});

test('an API server counts requests by route and status, errors by code, and requests in flight', async (context) => {
  const { send, backend, apiServer } = await openTestApiServer(context);
  backend.apiServerSamples = () => [apiServer.samples(), apiServer.samples()];
  backend.readersKilled = 4;
  backend.viewOverrides = {
    role: 'follower',
    commitIndex: 12,
    appliedIndex: 9,
    leaderContactMs: 250,
  };
  const user = 'admin';
  await send('GET', '/db/query?level=none&q=SELECT+1', { user });
  await send('GET', '/db/query?level=none&q=SELECT+1', { user });
  await send('GET', '/nowhere/123', { user });
  await send('GET', '/status');
  const response = await send('GET', '/metrics', { user: 'only-metrics' });
  assert.equal(response.headers['content-type'], 'text/plain; version=0.0.4; charset=utf-8');
  for (const line of [
    'stockade_build_info{version="9.9.9"} 1',
    'stockade_http_requests_total{route="/db/query",status="200"} 4',
    'stockade_http_requests_total{route="none",status="404"} 2',
    'stockade_http_requests_total{route="/status",status="401"} 2',
    'stockade_http_refusals_total{code="unauthenticated"} 2',
    'stockade_http_requests_in_flight 2',
    'stockade_http_request_duration_seconds_count{route="/db/query"} 4',
    'stockade_http_request_duration_seconds_bucket{le="+Inf",route="/db/query"} 4',
    'stockade_authorization_cache_hits_total 2',
    'stockade_authorization_cache_misses_total 2',
    'stockade_readers_killed_total 8',
    'stockade_queue_waiting 0',
    'stockade_raft_role{role="follower"} 1',
    'stockade_raft_role{role="leader"} 0',
    'stockade_raft_term 1',
    'stockade_raft_commit_index 12',
    'stockade_raft_lag_entries 3',
    'stockade_raft_leader_contact_seconds 0.25',
    'stockade_raft_proposals_in_flight 3',
    'stockade_process_restarts_total{process="api"} 2',
    'stockade_process_restarts_total{process="writer"} 1',
  ]) {
    assert.ok(response.text.includes(`\n${line}\n`), `${line} in\n${response.text}`);
  }
  assert.doesNotMatch(response.text, /nowhere|undefined|NaN/);
});

test('connections that do not speak TLS and evicted connections are counted separately', async (context) => {
  const plain = await openTestApiServer(context);
  const full = await openTestApiServer(context, {
    apiServer: { connectionsUnauthenticatedMax: 1 },
  });
  const closed = (port: number, text: string): Promise<unknown> =>
    new Promise((resolve) => {
      const socket = connect(port, '127.0.0.1', () => socket.write(text));
      socket.on('error', () => undefined);
      socket.on('data', () => undefined);
      socket.on('close', resolve);
    });
  const refused = ({ apiServer }: typeof plain): readonly string[] =>
    apiServer
      .samples()
      .filter(({ name }) => name === 'stockade_connections_refused_total')
      .map(({ labels, value }) => `${labels['port']} ${labels['reason']} ${value}`);
  await closed(plain.port, 'GET / HTTP/1.1\r\n\r\n');
  assert.deepEqual(refused(plain), ['api handshake 1']);
  const idle = connect(full.port, '127.0.0.1');
  context.after(() => idle.destroy());
  await once(idle, 'connect');
  await closed(full.port, 'GET / HTTP/1.1\r\n\r\n');
  assert.ok(refused(full).includes('api displaced 1'), refused(full).join());
});
