// Real Prometheus with the shipped scrape file, rules and dashboard, at their real intervals. Three
// clusters run at once, because the slowest alert waits for two minutes.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { dump } from 'js-yaml';
import { parseYaml } from '#base/io/yaml-text.ts';
import { openSink } from '#test/cluster/cdc/sink.ts';
import { killAndWait, killPid } from '#test/e2e/support/run-node.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { freePortBase } from '#test/harness/ports.ts';
import { eventually } from '#test/harness/wait.ts';
import { mountSmallDisk } from '#test/support/small-disk.ts';
import { requires, skipOutsideCi } from './programs.ts';

const mib = 1024 * 1024;
const shipped = (path: string): string => join(import.meta.dirname, '../../../config', path);

interface Alert {
  readonly state: 'pending' | 'firing';
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: { readonly summary: string; readonly action: string };
}

/** Starts Prometheus with a copy of the shipped job for each cluster, and returns a client. */
const startPrometheus = async (
  t: TestContext,
  directory: string,
  jobs: Record<string, Cluster>,
) => {
  const config = parseYaml(readFileSync(shipped('prometheus/prometheus.yaml'), 'utf8')) as {
    readonly scrape_configs: readonly object[];
    readonly rule_files: readonly string[];
  };
  const file = join(directory, 'prometheus.yaml');
  const adapted = {
    ...config,
    rule_files: config.rule_files.map((name) => shipped(`prometheus/${name}`)),
    scrape_configs: Object.entries(jobs).map(([name, { file: cluster }]) => ({
      ...config.scrape_configs[0],
      job_name: name,
      tls_config: { ca_file: cluster.ca },
      basic_auth: { username: cluster.admin.user, password_file: cluster.admin.passwordFile },
      static_configs: [{ targets: cluster.nodes.map(({ url }) => new URL(url).host) }],
    })),
  };
  writeFileSync(file, dump(adapted));
  const address = `127.0.0.1:${await freePortBase(1)}`;
  const options = [`--config.file=${file}`, `--web.listen-address=${address}`];
  const child = spawn('prometheus', options, { cwd: directory, stdio: 'ignore' });
  t.after(() => killAndWait(child, 'SIGKILL'));
  await eventually('Prometheus is ready', async () =>
    fetch(`http://${address}/-/ready`).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  const get = async <Data>(path: string): Promise<Data> => {
    const response = await fetch(`http://${address}/api/v1/${path}`);
    assert.ok(response.ok, path);
    return ((await response.json()) as { data: Data }).data;
  };
  return {
    alerts: async () => (await get<{ alerts: readonly Alert[] }>('alerts')).alerts,
    query: async (expression: string) =>
      (await get<{ result: readonly object[] }>(`query?query=${encodeURIComponent(expression)}`))
        .result,
  };
};

/** Sends statements on one libSQL stream, which stays open. */
const pipeline = (cluster: Cluster, ...statements: readonly string[]) => {
  const requests = statements.map((sql) => ({ type: 'execute', stmt: { sql } }));
  return cluster.request(0, '/v2/pipeline', { body: JSON.stringify({ requests }) });
};

/** A cluster with backups and a webhook, so that every panel has something to show. */
const startShop = async (t: TestContext, disk: string): Promise<Cluster> => {
  const sink = await openSink(t);
  mkdirSync(join(disk, 'store'));
  writeFileSync(join(disk, 'store', 'stockade-store'), '');
  writeFileSync(join(disk, 'store.json'), '{"type":"directory","path":"store"}', { mode: 0o600 });
  writeFileSync(join(disk, 'sink.pem'), sink.ca);
  // This cluster must fire no alert, also none about its leader.
  const settings = `raft: { electionMs: ${steadyElectionMs} }
cdc: { enabled: true, endpoint: "${sink.url}", tls: { ca: ${disk}/sink.pem } }
backup: { auto: { store: ${disk}/store.json, interval: 6h } }
`;
  return Cluster.startWith(settings, [], 2, undefined, disk);
};

test('faults fire alerts that lead to their causes', requires('prometheus'), async (t) => {
  // The hooks run in order, and the clusters must stop before their disks are unmounted.
  const clusters: Cluster[] = [];
  const traffic = new AbortController();
  t.after(async () => {
    traffic.abort();
    await Promise.all(clusters.map((cluster) => cluster.remove().catch(() => undefined)));
  });
  const [shopDisk, blogDisk] = [mountSmallDisk(t, 4096 * mib), mountSmallDisk(t, 400 * mib)];
  if (shopDisk === undefined || blogDisk === undefined)
    return skipOutsideCi(t, 'mounting a small file system needs root');
  const started = async (starting: Promise<Cluster>): Promise<Cluster> => {
    const cluster = await starting;
    clusters.push(cluster);
    await cluster.execute(0, ['CREATE TABLE users(id INTEGER PRIMARY KEY, name UNIQUE)']);
    return cluster;
  };
  const [shop, blog, wiki] = await Promise.all([
    started(startShop(t, shopDisk)),
    started(Cluster.start(1, [], blogDisk)),
    started(Cluster.start(2, ['--no-restart'])),
  ]);
  await killPid(wiki.file.nodes[1]?.pid ?? assert.fail(), 'SIGKILL');

  const repeat = async (work: () => Promise<unknown>): Promise<void> => {
    while (!traffic.signal.aborted) await Promise.allSettled([work(), delay(500)]);
  };
  // A third of the ordinary application's statements violate a constraint.
  void repeat(async () => {
    const insert = `insert into "users" ("name") values ('${Math.random()}')`;
    await pipeline(shop, 'BEGIN IMMEDIATE', insert, insert, 'COMMIT');
    await shop.query(1, 'SELECT count(*) FROM users');
  });
  void repeat(() => pipeline(blog, `select "nickname" from "users" where "name" = 'secret'`));
  // What any server sees now and then.
  await shop.request(0, '/status', { user: undefined });
  await shop.request(0, '/db/execute', { body: '["ATTACH \'x\' AS x"]' });
  connect(shop.portBase, '127.0.0.1')
    .on('error', () => undefined)
    .end('GET / HTTP/1.1\r\n\r\n');

  const jobs = { stockade: shop, 'stockade-blog': blog, 'stockade-wiki': wiki };
  const prometheus = await startPrometheus(t, shopDisk, jobs);
  /** Waits for an alert, and runs the first command that it names. */
  const follow = async (name: string, job: keyof typeof jobs) => {
    const find = async () =>
      (await prometheus.alerts()).find(
        ({ labels }) => labels['alertname'] === name && labels['job'] === job,
      );
    await eventually(`${name} is pending`, find);
    const { annotations } = await eventually(`${name} fires`, async () => {
      const alert = await find();
      return alert?.state === 'firing' && alert;
    });
    const command = /`stockade ([^`]+)`/.exec(annotations.action)?.[1] ?? assert.fail();
    const { directory } = jobs[job];
    const { stdout, stderr } = await stockade([...command.split(' '), '--data', directory]);
    return { summary: annotations.summary, output: stdout + stderr };
  };
  await eventually('the first values are known', async () => {
    return (await prometheus.query('up{job="stockade-blog"} == 1')).length === 1;
  });

  await t.test('a forgotten transaction', async () => {
    await pipeline(blog, 'BEGIN IMMEDIATE', `update "users" set "name" = 'secret'`);
    await blog.execute(0, ["INSERT INTO users(name) VALUES ('waits')"]);
    const { summary, output } = await follow('StockadeTransactionsExpire', 'stockade-blog');
    assert.match(summary, /stockade-blog left a transaction open/);
    assert.match(output, /admin +-- transaction expired after: update "users" set "name" = \?$/m);
  });

  await t.test('a filling disk, while writes are still accepted', async () => {
    const { bavail, bsize } = statfsSync(blogDisk);
    writeFileSync(join(blogDisk, 'ballast'), Buffer.alloc(bavail * bsize - 70 * mib));
    const { summary, output } = await follow('StockadeDiskFull', 'stockade-blog');
    assert.match(summary, new RegExp(`:${blog.portBase} is filling up`));
    assert.match(output, /^disk +[\d.]+ MiB of 400 MiB free, writes need 40 MiB; database \d/m);
    await blog.execute(0, ["INSERT INTO users(name) VALUES ('accepted')"]);
  });

  await t.test('a further cluster without a leader', async () => {
    const { summary, output } = await follow('StockadeNoLeader', 'stockade-wiki');
    assert.match(summary, /stockade-wiki has no leader/);
    assert.match(output, /^n2 +voter +down.*There is no leader/ms);
    assert.match((await follow('StockadeNodeDown', 'stockade-wiki')).output, /^n2 +voter +down/m);
  });

  await t.test('a deployment whose statements all fail', async () => {
    const { summary, output } = await follow('StockadeStatementsFail', 'stockade-blog');
    assert.match(summary, /stockade-blog fail with SQLITE_ERROR/);
    // In a statement that fails, a quoted word may be a value.
    assert.match(output.split('\n')[1] ?? '', /admin +select \? from "users" where \? = \?$/);
  });

  await t.test('the ordinary application has fired none', async () => {
    // These two wait for longer than this test runs, so they must not even be pending.
    for (const matcher of ['alertstate="firing"', 'alertname=~"Stockade(StatementsFail|DiskLow)"'])
      assert.deepEqual(await prometheus.query(`ALERTS{job="stockade", ${matcher}}[1h]`), []);
    const constraints =
      'stockade_statement_failures_total{job="stockade", code="SQLITE_CONSTRAINT"}';
    assert.equal((await prometheus.query(`sum(${constraints}) > 10`)).length, 1);
  });

  await t.test('every query of the dashboard returns data', async () => {
    const { panels } = JSON.parse(readFileSync(shipped('grafana/stockade.json'), 'utf8')) as {
      readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
    };
    const queryOf = (expression: string, job: string) =>
      prometheus.query(expression.replaceAll('$job', job).replaceAll(/\$namespace|\$cluster/g, ''));
    const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
    const empty: string[] = [];
    for (const expression of expressions)
      if ((await queryOf(expression, 'stockade')).length === 0) empty.push(expression);
    assert.deepEqual(empty, []);
    const [leaders = ''] = expressions;
    assert.match(JSON.stringify(await queryOf(leaders, 'stockade')), /,"1"\]/);
    assert.match(JSON.stringify(await queryOf(leaders, 'stockade-wiki')), /,"0"\]/);
  });
});
