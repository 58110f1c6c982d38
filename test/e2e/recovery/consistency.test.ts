// All replicas report the same outcome chain and content hash at the same index.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import type { ContentHash } from '#db/reader/reader.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { systemClock } from '#io/clock.ts';
import { systemFiles } from '#io/file-system.ts';
import { cryptoRandom } from '#io/random.ts';
import { Cluster, eventually, timeoutMs } from '#test/e2e/support/cluster.ts';
import { stockadeProgram } from '#test/programs.ts';

interface Outcomes {
  readonly index: number;
  readonly chain: string;
}

const outcomesOf = async (cluster: Cluster, at: number): Promise<Outcomes> => {
  const response = await cluster.request(at, '/status');
  const status = response.json as { readonly store: { readonly outcome_chain: Outcomes } };
  return status.store.outcome_chain;
};

const contentHashOf = (directory: string): ContentHash => {
  const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };
  const reader = openReader({ dataDirectory: directory, ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

test('three nodes report equal hashes, and a differently configured node does not start', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (id INTEGER PRIMARY KEY, a, b)']);
  for (let at = 0; at < 30; at++) {
    await cluster.execute(at % 3, [
      ['INSERT INTO t (a, b) VALUES (random(), ?)', at],
      "UPDATE t SET a = datetime('now') WHERE id % 7 = 0",
    ]);
  }
  const outcomes = await eventually('all nodes reach the same index', async () => {
    const found = await Promise.all([0, 1, 2].map((at) => outcomesOf(cluster, at)));
    return new Set(found.map(({ index }) => index)).size === 1 ? found : undefined;
  });
  assert.match(outcomes[0]?.chain ?? '', /^[0-9a-f]{64}$/);
  assert.deepEqual(outcomes[1], outcomes[0]);
  assert.deepEqual(outcomes[2], outcomes[0]);
  for (const at of [0, 1, 2]) {
    const { store } = (await cluster.request(at, '/status')).json as {
      readonly store: { readonly engine: string; readonly other_engines: object };
    };
    assert.match(store.engine, /^sqlite=.* arch=.* floats=/);
    assert.deepEqual(store.other_engines, {});
  }
  const { nodes } = cluster.file;
  // An election adds an entry, which the nodes apply at different times.
  const contents = await eventually('all databases reach the same index', () => {
    const found = nodes.map(({ data }) => contentHashOf(data));
    const isSameIndex = new Set(found.map(({ appliedIndex }) => appliedIndex)).size === 1;
    return Promise.resolve(isSameIndex && found);
  });
  assert.equal(contents[0]?.rows, 30);
  assert.deepEqual(contents[1], contents[0]);
  assert.deepEqual(contents[2], contents[0]);

  const config = nodes[1]?.config ?? '';
  await cluster.stop();
  // A bare environment: a node refuses one with variables that could weaken it.
  const args = [stockadeProgram, 'run', '--config', config, '--db.foreignKeys', 'true'];
  const result = spawnSync(process.execPath, args, {
    env: {},
    encoding: 'utf8',
    timeout: timeoutMs,
  });
  assert.ok(result.status !== 0 && result.status !== null, result.stderr);
  assert.match(result.stderr, /Set db\.foreignKeys to false/);
});
