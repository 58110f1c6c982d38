// Change capture while leaders are killed under load: delivery is ordered and at least once.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openSink, type Sink, type SinkMessage } from '#test/cluster/cdc/sink.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

const startCdcCluster = async (t: TestContext, sink: Sink): Promise<Cluster> => {
  const ca = join(temporaryDirectory(t), 'sink-ca.pem');
  writeFileSync(ca, sink.ca);
  const settings = [
    'cdc:',
    '  enabled: true',
    `  endpoint: ${sink.url}`,
    '  maxBatchDelayMs: 50',
    '  highWatermarkIntervalMs: 200',
    '  transmitMinBackoffMs: 50',
    '  tls:',
    `    ca: ${ca}`,
  ];
  const cluster = await Cluster.startWith(`${settings.join('\n')}\n`);
  t.after(() => cluster.remove());
  return cluster;
};

/** Kills the leader while rows arrive at the sink, and waits until that node serves again. */
const killLeader = async (cluster: Cluster, sink: Sink, pace: ClientPace): Promise<void> => {
  const { at, term } = await pace.hurry(async () => {
    const before = sink.accepted.length;
    await eventually('rows arrive', () => Promise.resolve(sink.accepted.length > before + 3));
    return cluster.waitForLeader();
  });
  process.kill(cluster.file.nodes[at]?.pid ?? 0, 'SIGKILL');
  await cluster.waitForLeader((at + 1) % 3, term);
  await waitUntilReady(cluster, at);
};

/** Writes rows one by one until stopped, and returns those that were acknowledged. */
const startLoad = (
  cluster: Cluster,
  pace: ClientPace,
): { readonly stop: () => Promise<readonly number[]> } => {
  let running = true;
  const acknowledged: number[] = [];
  const work = async (): Promise<void> => {
    for (let id = 1; running; id++) {
      const body = JSON.stringify([['INSERT INTO t VALUES (?, ?)', id, `row ${id}`]]);
      const response = await cluster
        .request(id % 3, '/db/execute', { body })
        .catch(() => undefined);
      if (response?.status === 200 && !response.text.includes('"error"')) acknowledged.push(id);
      await pace.pause();
    }
  };
  const done = work();
  return {
    stop: async () => {
      running = false;
      await done;
      return acknowledged;
    },
  };
};

/** Reads a change stream from the first index until it reaches the second. */
const readStream = (
  cluster: Cluster,
  at: number,
  [from, last]: readonly [number, number],
): Promise<readonly string[]> =>
  new Promise((resolve, reject) => {
    const outgoing = request(
      {
        host: '127.0.0.1',
        port: cluster.portBase + 10 * at,
        path: `/db/changes?from=${from}`,
        rejectUnauthorized: false,
        auth: `admin:${cluster.password}`,
      },
      (incoming) => {
        if (incoming.statusCode !== 200) reject(new Error(`it returned ${incoming.statusCode}`));
        let text = '';
        incoming.setEncoding('utf8').on('data', (chunk: string) => {
          text += chunk;
          if (!text.includes(`data: {"index":${last},`) || !text.endsWith('\n\n')) return;
          outgoing.destroy();
          resolve([...text.matchAll(/^data: (.*)$/gm)].map(([, data]) => data ?? ''));
        });
      },
    );
    outgoing.on('error', reject);
    outgoing.end();
  });

test('after two leaders are killed under load, the webhook has every row in order and all streams match', async (t) => {
  const sink = await openSink(t);
  const cluster = await startCdcCluster(t, sink);
  await cluster.execute(0, ['CREATE TABLE t(id INTEGER PRIMARY KEY, a)']);
  const pace = new ClientPace(0);
  const writes = startLoad(cluster, pace);
  t.after(() => writes.stop());
  for (let round = 0; round < 2; round++) await killLeader(cluster, sink, pace);
  const acknowledged = await writes.stop();
  await cluster.execute(0, ["INSERT INTO t VALUES (0, 'last')"]);
  const rows = await cluster.query(0, 'SELECT id FROM t WHERE id > 0', 'linearizable');
  const messages = (): readonly SinkMessage[] => sink.accepted.flatMap(({ payload }) => payload);
  await eventually('the last row arrives', () =>
    Promise.resolve(messages().some(({ events }) => JSON.stringify(events).includes('"last"'))),
  );
  const deliveredIds = new Set(
    messages().flatMap(({ events }) => events.map((e) => e['new_row_id'])),
  );
  const committed = rows.map(([id]) => id);
  assert.deepEqual(
    committed.filter((id) => !deliveredIds.has(id)),
    [],
  );
  assert.deepEqual(
    acknowledged.filter((id) => !deliveredIds.has(id)),
    [],
  );
  assert.ok(!sink.accepted.some(({ body }) => body.includes('GAP')));
  for (const { payload } of sink.accepted) {
    const indexes = payload.map(({ index }) => index);
    assert.deepEqual(
      indexes,
      indexes.toSorted((a, b) => a - b),
    );
  }
  // Every delivery of an index is identical, and matches the stream of every node.
  const indexes = messages().map(({ index }) => index);
  const indexRange = [Math.min(...indexes), Math.max(...indexes)] as const;
  const [firstStream, ...others] = await Promise.all(
    [0, 1, 2].map((at) => readStream(cluster, at, indexRange)),
  );
  assert.ok(firstStream);
  for (const other of others) assert.deepEqual(other, firstStream);
  const byIndex = new Map(
    firstStream.map((text) => [(JSON.parse(text) as SinkMessage).index, text]),
  );
  for (const message of messages()) {
    assert.deepEqual(message, JSON.parse(byIndex.get(message.index) ?? 'null'));
  }
  // The sender records a delivery shortly after the receiver has it.
  const metrics = await eventually('the leader has recorded all deliveries', async () => {
    const { at } = await cluster.waitForLeader();
    const { cdc } = (await cluster.request(at, '/status')).json as {
      readonly cdc: { readonly sending: boolean; readonly high_water_mark: number };
    };
    if (!cdc.sending || cdc.high_water_mark < indexRange[1]) return undefined;
    const { text } = await cluster.request(at, '/metrics');
    // The metrics of a busy writer may be missing or stale.
    const isReported = ['cdc_high_water_index', 'changes_stored_index'].every((name) =>
      new RegExp(`^stockade_${name} [1-9]`, 'm').test(text),
    );
    return isReported && text;
  });
  for (const name of ['changes_stored_index', 'changes_retained_bytes', 'cdc_high_water_index']) {
    assert.match(metrics, new RegExp(`^stockade_${name} [1-9]`, 'm'));
  }
  for (const name of ['changes_gaps_total', 'cdc_lag_entries', 'cdc_failures_total']) {
    assert.match(metrics, new RegExp(`^stockade_${name} \\d`, 'm'));
  }
  const duplicates = messages().length - new Set(messages().map(({ index }) => index)).size;
  t.diagnostic(
    `${committed.length} rows, ${sink.accepted.length} requests, ${duplicates} entries twice`,
  );
});
