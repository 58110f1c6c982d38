// Writes with an Idempotency-Key are applied exactly once, despite retries and killed leaders.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Cluster, eventually } from '#test/e2e/support/cluster.ts';
import type { HttpResponse } from '#test/e2e/support/request.ts';

const kills = 2;
const writersCount = 6;

const write = (
  cluster: Cluster,
  at: number,
  id: number,
  text = `w${id}`,
): Promise<HttpResponse | undefined> =>
  cluster
    .request(at, '/db/execute', {
      body: JSON.stringify([['INSERT INTO writes (id) VALUES (?) RETURNING rowid', text]]),
      headers: { 'idempotency-key': `key-${id}` },
      timeoutMs: 5000,
    })
    .catch(() => undefined);

/** Retries until the outcome is known. */
const sendUntilResponse = (
  cluster: Cluster,
  at: number,
  id: number,
  text?: string,
): Promise<HttpResponse> =>
  eventually('a response arrives', async () => {
    const response = await write(cluster, at, id, text);
    return response?.status === 200 || response?.status === 422 ? response : undefined;
  });

interface Load {
  /** The final response to each write. */
  readonly responses: Map<number, string>;
  /** Writes that were retried because their outcome was unknown. */
  readonly unknownOutcome: Set<number>;
  stop(): Promise<void>;
}

/** Starts clients that try each write on one node after another until it gets a result. */
const startLoad = (cluster: Cluster): Load => {
  const responses = new Map<number, string>();
  const unknownOutcome = new Set<number>();
  let running = true;
  let next = 0;
  const writer = async (): Promise<void> => {
    while (running) {
      const id = next++;
      for (let attempt = 0; !responses.has(id); attempt++) {
        const response = await write(cluster, (id + attempt) % cluster.nodeCount, id);
        if (response?.status === 200) responses.set(id, response.text);
        else {
          if (response?.text.includes('"applied":"no"') !== true) unknownOutcome.add(id);
          await new Promise((resolve) => setTimeout(resolve, 20));
        }
      }
    }
  };
  const writers = Array.from({ length: writersCount }, writer);
  const stop = async (): Promise<void> => {
    running = false;
    await Promise.all(writers);
  };
  return { responses, unknownOutcome, stop };
};

const killLeader = async (cluster: Cluster): Promise<void> => {
  const leader = await cluster.waitForLeader();
  const { pid, name } = cluster.file.nodes[leader.at] ?? { pid: 0, name: '' };
  assert.notEqual(pid, 0);
  process.kill(pid, 'SIGKILL');
  await eventually(`${name} has restarted and is serving`, async () => {
    const response = await cluster.request(leader.at, '/readyz').catch(() => undefined);
    return response?.status === 200;
  });
};

test('writes retried while leaders are killed are applied once and get the same response', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE writes (id TEXT)']);
  const load = startLoad(cluster);
  for (let round = 0; round < kills; round++) {
    const before = load.responses.size;
    await eventually('writes complete', () => Promise.resolve(load.responses.size > before + 30));
    await killLeader(cluster);
  }
  await load.stop();
  const { responses, unknownOutcome } = load;

  // If the keys were forgotten, each retry would add a row.
  const recentIds = [...responses.keys()].slice(-100);
  for (const id of new Set([...recentIds, ...unknownOutcome])) {
    const response = await sendUntilResponse(cluster, id % 3, id);
    assert.equal(response.text, responses.get(id), `write ${id}`);
    assert.doesNotMatch(response.text, /"error"/);
  }
  const [[total, distinct] = []] = await cluster.query(
    0,
    'SELECT count(*), count(DISTINCT id) FROM writes',
    'linearizable',
  );
  assert.deepEqual([total, distinct], [responses.size, responses.size]);
  t.diagnostic(`${responses.size} writes, ${unknownOutcome.size} retried with an unknown outcome`);
});

test('a key survives a crash, and reusing it with another body is refused', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE writes (id TEXT)']);
  const first = await sendUntilResponse(cluster, 0, 1);
  assert.equal(first.status, 200, first.text);
  await killLeader(cluster);
  assert.equal((await sendUntilResponse(cluster, 0, 1)).text, first.text);
  assert.equal((await sendUntilResponse(cluster, 0, 1, 'other')).status, 422);
  assert.deepEqual(await cluster.query(0, 'SELECT id FROM writes'), [['w1']]);
});
