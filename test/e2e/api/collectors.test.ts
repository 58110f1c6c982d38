// Runs real Prometheus, promtool, Telegraf and InfluxDB against a cluster, with users that have
// only the `metrics` permission.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { dump } from 'js-yaml';
import { clusterIdFrom, userNameFrom } from '#base/identity/names.ts';
import { parseYaml } from '#base/io/yaml-text.ts';
import { families } from '#base/telemetry/families.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import { newUser, setUsers } from '#test/e2e/support/token-users.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { issueUser } from '#test/security/tls/test-pki.ts';

const prometheus = '/usr/bin/prometheus';
const promtool = '/usr/bin/promtool';
const influxd = '/usr/bin/influxd';
/** Not packaged by distributions; build it from its Go module. */
const telegraf = process.env['STOCKADE_TELEGRAF'] ?? '';
const telegrafConfigPath = fileURLToPath(
  new URL('../../../config/telegraf/telegraf.conf', import.meta.url),
);
const prometheusConfigPath = fileURLToPath(
  new URL('../../../config/prometheus/prometheus.yaml', import.meta.url),
);

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start();
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
});
after(() => cluster.remove());

const samplesOf = (text: string, name: string): readonly string[] =>
  text.split('\n').filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `));

const metricValue = (text: string, sample: string): number =>
  Number(new RegExp(`^${sample.replace(/[{}]/g, '\\$&')} (\\S+)$`, 'm').exec(text)?.[1] ?? 'NaN');

const leads = (text: string): boolean =>
  metricValue(text, 'stockade_raft_role{role="leader"}') === 1;

/** Makes a connection without TLS. */
const connectWithoutTls = (port: number): Promise<unknown> =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => socket.write('GET / HTTP/1.1\r\n\r\n'));
    socket.on('error', () => undefined);
    socket.on('data', () => undefined);
    socket.on('close', resolve);
  });

// Backups, the archive, maintenance and change capture are not configured, so they have no samples.
test('a node reports every metric family, except those for events that have not occurred', async () => {
  const { at: leader } = await cluster.waitForLeader();
  await cluster.request(leader, '/nowhere');
  await cluster.query(leader, 'SELECT 1', 'none');
  const refused = 'stockade_connections_refused_total';
  const handshakes = (text: string): number =>
    metricValue(text, `${refused}{port="api",reason="handshake"}`) || 0;
  // Readiness polling may have abandoned a connection to a slow node.
  const before = handshakes((await cluster.request(leader, '/metrics')).text);
  for (const { url } of cluster.file.nodes) await connectWithoutTls(Number(new URL(url).port));
  const text = await eventually('writer and API server have reported their metrics', async () => {
    await cluster.transferTo(leader);
    const { text: output } = await cluster.request(leader, '/metrics');
    const isReported = metricValue(output, 'stockade_writer_batch_duration_seconds_count') > 0;
    // A stalled machine may have raised a temporary alarm.
    const hasNoAlarms = samplesOf(output, 'stockade_alarm').length === 0;
    return leads(output) && isReported && hasNoAlarms && handshakes(output) > before && output;
  });
  const withoutSamples = Object.entries(families).filter(([name, { type }]) => {
    const sample = type === 'histogram' ? `${name}_count` : name;
    return samplesOf(text, sample).length === 0;
  });
  assert.deepEqual(
    withoutSamples
      .map(([name]) => name)
      .filter((name) => !/^stockade_(archive|backup|maintenance_last|changes|cdc)_/.test(name)),
    ['stockade_alarm'],
  );
  assert.ok(metricValue(text, 'stockade_log_sync_duration_seconds_count') > 0);
  assert.ok(metricValue(text, 'stockade_raft_commit_duration_seconds_count') > 0);
  assert.equal(samplesOf(text, 'stockade_raft_follower_lag_entries').length, 2);
  assert.deepEqual(
    samplesOf(text, 'stockade_peer_connected').map((line) => line.slice(-1)),
    ['1', '1'],
  );
  // The node's unauthenticated self-test of its peer port is not counted.
  assert.deepEqual(samplesOf(text, refused), [
    `${refused}{port="api",reason="handshake"} ${before + 1}`,
  ]);
  for (const kind of ['node', 'writer', 'api', 'reader']) {
    assert.ok(
      metricValue(text, `stockade_process_resident_memory_bytes{process="${kind}"}`) > 1e7,
      kind,
    );
  }
  const other = await eventually('a node that does not lead has reported', async () => {
    const { text: output } = await cluster.request((leader + 1) % 3, '/metrics');
    if (!leads(output)) return output;
    await cluster.transferTo(leader);
    return undefined;
  });
  assert.equal(samplesOf(other, 'stockade_raft_follower_lag_entries').length, 0);
});

test("/metrics passes promtool's checks", requires(promtool), async () => {
  const { text } = await cluster.request(0, '/metrics');
  const result = spawnSync(promtool, ['check', 'metrics'], { input: text, encoding: 'utf8' });
  assert.equal(`${result.stdout}${result.stderr}`, '');
  assert.equal(result.status, 0);
});

/** Starts a program that is killed after the test. */
const startProgram = (t: TestContext, file: string, args: readonly string[]): ChildProcess => {
  const child = spawn(file, args, { stdio: 'ignore' });
  t.after(
    () =>
      new Promise((resolve) => {
        if (child.exitCode !== null) resolve(undefined);
        child.once('exit', resolve);
        child.kill('SIGKILL');
      }),
  );
  return child;
};

const httpGet = (port: number, path: string): Promise<string> =>
  new Promise((resolve) => {
    const outgoing = get({ host: '127.0.0.1', port, path, timeout: 5000 }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => {
        text += chunk.toString();
      });
      response.on('end', () => resolve(text));
    });
    outgoing.on('timeout', () => outgoing.destroy());
    outgoing.on('error', () => resolve(''));
  });

/** Sets users with only `metrics`, to be authenticated by password, token and certificate. */
const addMetricsUsers = async (directory: string): Promise<void> => {
  const password = 'fifteen bytes at the least';
  const perms = ['metrics'];
  const byToken = newUser('by-token', { perms, password: null });
  await setUsers(cluster, [
    newUser('prometheus', { perms, password: hashPassword(password, bcryptCostMin) }).entry,
    byToken.entry,
    newUser('by-certificate', { perms, password: null }).entry,
  ]);
  writeFileSync(join(directory, 'password'), password, { mode: 0o600 });
  writeFileSync(join(directory, 'token'), byToken.bearer.slice('Bearer '.length), { mode: 0o600 });
  const authority = {
    certificate: readFileSync(cluster.file.ca, 'utf8'),
    key: readFileSync(join(cluster.file.authority, 'client-ca.g1.key'), 'utf8'),
  };
  const { json } = await cluster.request(0, '/status');
  const id = clusterIdFrom((json as { store: { cluster_id: string } }).store.cluster_id);
  const issued = issueUser({ authority, cluster: id, name: userNameFrom('by-certificate') });
  writeFileSync(join(directory, 'by-certificate.crt'), issued.certificate);
  writeFileSync(join(directory, 'by-certificate.key'), issued.key, { mode: 0o600 });
};

/** Adapts config/prometheus to this cluster, with one job per authentication method. */
const configurationText = (directory: string, influxPort: number): string => {
  const { scrape_configs: jobs } = parseYaml(readFileSync(prometheusConfigPath, 'utf8')) as {
    readonly scrape_configs: readonly Record<string, unknown>[];
  };
  const { basic_auth: basic, ...job } = jobs[0] ?? assert.fail('no job is configured');
  const tls = { ca_file: cluster.file.ca };
  const certificate = {
    cert_file: join(directory, 'by-certificate.crt'),
    key_file: join(directory, 'by-certificate.key'),
  };
  const targets = cluster.file.nodes.map(({ url }) => new URL(url).host);
  // This also limits each scrape, and handshakes are slow on a busy machine.
  const common = { ...job, scrape_interval: '5s', tls_config: tls, static_configs: [{ targets }] };
  return dump({
    remote_write: [{ url: `http://127.0.0.1:${influxPort}/api/v1/prom/write?db=stockade` }],
    scrape_configs: [
      {
        ...common,
        basic_auth: { ...(basic as object), password_file: join(directory, 'password') },
      },
      {
        ...common,
        job_name: 'by-token',
        authorization: { type: 'Bearer', credentials_file: join(directory, 'token') },
      },
      { ...common, job_name: 'by-certificate', tls_config: { ...tls, ...certificate } },
      { ...common, job_name: 'anonymous' },
    ],
  });
};

/** The configuration of config/telegraf for this cluster. */
const telegrafText = (directory: string, influxPort: number): string => {
  const urls = cluster.file.nodes.map(({ url }) => `"${new URL('/metrics', url).href}"`);
  const changes: readonly (readonly [RegExp, string])[] = [
    [/^ {2}urls = \[\n[\s\S]*?\n {2}\]$/m, `  urls = [${urls.join(', ')}]`],
    [/^ {2}tls_ca = .*$/m, `  tls_ca = "${cluster.file.ca}"`],
    [/^ {2}bearer_token = .*$/m, `  bearer_token = "${join(directory, 'token')}"`],
    [/127\.0\.0\.1:8086/, `127.0.0.1:${influxPort}`],
  ];
  let text = readFileSync(telegrafConfigPath, 'utf8');
  for (const [pattern, value] of changes) {
    assert.match(text, pattern);
    text = text.replace(pattern, value);
  }
  return text;
};

const influxText = (directory: string, port: number): string => `
reporting-disabled = true
bind-address = "127.0.0.1:${port + 1}"
[meta]
  dir = "${directory}/meta"
[data]
  dir = "${directory}/data"
  wal-dir = "${directory}/wal"
[http]
  bind-address = "127.0.0.1:${port}"
  log-enabled = false
[monitor]
  store-enabled = false
`;

const startInflux = async (t: TestContext, directory: string, port: number): Promise<void> => {
  const file = join(directory, 'influxdb.conf');
  writeFileSync(file, influxText(join(directory, 'influx'), port));
  startProgram(t, influxd, ['-config', file]);
  await eventually('InfluxDB has a database', async () => {
    const query = encodeURIComponent('CREATE DATABASE stockade');
    // GET is sufficient for this statement.
    const reply = await httpGet(port, `/query?q=${query}`);
    return reply.includes('"statement_id":0');
  });
};

test(
  'Prometheus scrapes every node by password, token and certificate, never anonymously, and forwards to InfluxDB',
  requires(prometheus, influxd),
  async (t) => {
    const directory = join(cluster.directory, '..', 'collectors');
    mkdirSync(directory, { mode: 0o700 });
    await addMetricsUsers(directory);
    const port = await freePortBase(1);
    const influxPort = port + 10;
    await startInflux(t, directory, influxPort);
    const file = join(directory, 'prometheus.yaml');
    writeFileSync(file, configurationText(directory, influxPort));
    const checked = spawnSync(promtool, ['check', 'config', file], { encoding: 'utf8' });
    assert.equal(checked.status, 0, checked.stdout + checked.stderr);
    startProgram(t, prometheus, [
      `--config.file=${file}`,
      `--storage.tsdb.path=${join(directory, 'prometheus')}`,
      `--web.listen-address=127.0.0.1:${port}`,
    ]);
    const query = async (expression: string): Promise<readonly Record<string, unknown>[]> => {
      const path = `/api/v1/query?query=${encodeURIComponent(expression)}`;
      const text = await httpGet(port, path);
      // Prometheus is not ready while it replays its storage.
      if (!text.startsWith('{')) return [];
      return (JSON.parse(text) as { data: { result: Record<string, unknown>[] } }).data.result;
    };
    await eventually(
      'three nodes are scraped with three kinds of credentials',
      async () => (await query('up == 1')).length === 9,
    );
    const anonymousTargets = await eventually('anonymous scrapes fail', async () => {
      const found = await query('up == 0');
      // A slow node counts as down until the next scrape.
      const isAnonymous = found.every((one) => JSON.stringify(one).includes('anonymous'));
      return found.length === 3 && isAnonymous ? found : undefined;
    });
    assert.match(JSON.stringify(anonymousTargets), /anonymous.*anonymous.*anonymous/);
    await eventually('each job reports one leader', async () => {
      const leaders = await query('sum by (job) (stockade_raft_role{role="leader"})');
      const counts = (leaders as { value: [number, string] }[]).map(({ value }) => value[1]);
      return counts.join() === '1,1,1';
    });
    await eventually('a quantile is available', async () => {
      const quantile = 'histogram_quantile(0.99, stockade_log_sync_duration_seconds_bucket)';
      return (await query(quantile)).length > 0;
    });
    await eventually('InfluxDB has the term of each node', async () => {
      const sql = encodeURIComponent(
        "SELECT last(value) FROM stockade_raft_term WHERE job = 'stockade' GROUP BY instance",
      );
      const text = await httpGet(influxPort, `/query?db=stockade&q=${sql}`);
      return text.match(/"instance"/g)?.length === 3;
    });
  },
);

test('Telegraf forwards the metrics of every node to InfluxDB, using a token', {
  skip: telegraf === '' && 'has its own command in docs/internals/testing.md',
}, async (t) => {
  const directory = join(cluster.directory, '..', 'telegraf');
  mkdirSync(directory, { mode: 0o700 });
  await addMetricsUsers(directory);
  const influxPort = (await freePortBase(1)) + 10;
  await startInflux(t, directory, influxPort);
  const file = join(directory, 'telegraf.conf');
  writeFileSync(file, telegrafText(directory, influxPort));
  await eventually('InfluxDB has the term of each node', async () => {
    const result = spawnSync(telegraf, ['--config', file, '--once'], { encoding: 'utf8' });
    if (result.status !== 0) return undefined;
    const sql = encodeURIComponent(
      'SELECT * FROM prometheus WHERE stockade_raft_term > 0 GROUP BY url',
    );
    const text = await httpGet(influxPort, `/query?db=stockade&q=${sql}`);
    return new Set(text.match(/"url":"[^"]+"/g)).size === 3;
  });
});
