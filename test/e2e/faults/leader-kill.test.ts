// Kills the leader repeatedly under write load. No acknowledged write may be lost or duplicated.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';
import { isFullSize } from '#test/full-size.ts';

const rounds = isFullSize ? 10 : 4;
const writersCount = 8;

interface Load {
  readonly acknowledged: Set<string>;
  /** Writes with an unknown outcome, which may be applied at most once. */
  readonly unknown: Set<string>;
  stop(): Promise<void>;
}

const notSent = { status: 0, text: '"applied":"no"' };

/** Starts clients that send each ID once, rotating through the nodes, and record the outcome. */
const startLoad = (cluster: Cluster): Load => {
  const acknowledged = new Set<string>();
  const unknown = new Set<string>();
  let running = true;
  let next = 0;
  const writer = async (at: number): Promise<void> => {
    while (running) {
      const id = `w${next++}`;
      const body = JSON.stringify([['INSERT INTO writes (id) VALUES (?)', id]]);
      const node = (at + next) % cluster.nodeCount;
      const response = await cluster
        .request(node, '/db/execute', { body })
        .catch((error: unknown) => {
          // The connection was refused, so nothing was sent.
          const code = error instanceof Error && 'code' in error ? error.code : undefined;
          return code === 'ECONNREFUSED' ? notSent : undefined;
        });
      if (response?.status === 200 && !response.text.includes('"error"')) acknowledged.add(id);
      else if (!response?.text.includes('"applied":"no"')) unknown.add(id);
      if (response?.status !== 200) await new Promise((resolve) => setTimeout(resolve, 20));
    }
  };
  const writers = Array.from({ length: writersCount }, (_, at) => writer(at));
  return {
    acknowledged,
    unknown,
    stop: async () => {
      running = false;
      await Promise.all(writers);
    },
  };
};

/** The campaigns that these nodes have begun, including PreVote. */
const campaignsOf = async (cluster: Cluster, nodes: readonly number[]): Promise<number> => {
  let sum = 0;
  for (const at of nodes) {
    const { text } = await cluster.request(at, '/metrics');
    sum += Number(/^stockade_raft_campaigns_total (\d+)$/m.exec(text)?.[1] ?? assert.fail(text));
  }
  return sum;
};

test('no acknowledged row is lost or duplicated when leaders are killed under load', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE writes (id TEXT)']);
  const load = startLoad(cluster);
  const failovers: { readonly terms: number; readonly campaigns: number }[] = [];
  for (let round = 0; round < rounds; round++) {
    const before = load.acknowledged.size;
    await eventually('writes are acknowledged', () =>
      Promise.resolve(load.acknowledged.size > before + 20),
    );
    const leader = await cluster.waitForLeader(round % 3);
    const { pid, name } = cluster.file.nodes[leader.at] ?? { pid: 0, name: '' };
    assert.notEqual(pid, 0);
    const other = (leader.at + 1) % 3;
    const survivors = [other, (other + 1) % 3];
    const campaigns = await campaignsOf(cluster, survivors);
    process.kill(pid, 'SIGKILL');
    // The same node may win if it restarts before the election.
    const { term } = await cluster.waitForLeader(other, leader.term);
    failovers.push({
      terms: term - leader.term,
      campaigns: (await campaignsOf(cluster, survivors)) - campaigns,
    });
    await eventually(`${name} has restarted and is serving`, async () => {
      const response = await cluster.request(leader.at, '/readyz').catch(() => undefined);
      return response?.status === 200;
    });
  }
  await load.stop();
  const costs = failovers.map(({ terms, campaigns }) => `${terms}/${campaigns}`).join(' ');
  t.diagnostic(`terms/campaigns from each kill to a new leader: ${costs}`);
  const [[rowsCount] = []] = await cluster.query(0, 'SELECT count(*) FROM writes', 'strong');
  assert.ok(Number(rowsCount) >= load.acknowledged.size);
  const rows = await cluster.query(
    0,
    'SELECT id, count(*) FROM writes GROUP BY id',
    'linearizable',
  );
  const countsById = new Map(rows.map(([id, count]) => [String(id), Number(count)]));
  const missing = [...load.acknowledged].filter((id) => !countsById.has(id));
  const duplicated = [...countsById].filter(([, count]) => count !== 1).map(([id]) => id);
  const unexpected = [...countsById.keys()].filter(
    (id) => !load.acknowledged.has(id) && !load.unknown.has(id),
  );
  assert.deepEqual(
    { missing, duplicated, unexpected },
    { missing: [], duplicated: [], unexpected: [] },
  );
  // One term and a campaign of each survivor suffice. Votes may split, but not most of the time.
  const prompt = failovers.filter(({ terms, campaigns }) => terms <= 2 && campaigns <= 4);
  // A few rounds show less.
  assert.ok(
    prompt.length > (isFullSize ? rounds / 2 : 0),
    `most elections took several rounds: ${costs}`,
  );
  for (let at = 0; at < 3; at++) {
    await eventually(`node ${at} holds all rows`, async () => {
      const [[count] = []] = await cluster.query(at, 'SELECT count(*) FROM writes', 'none');
      return count === rowsCount;
    });
  }
  t.diagnostic(`acknowledged ${load.acknowledged.size}, not known ${load.unknown.size}`);
});
