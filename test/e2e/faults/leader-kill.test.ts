// The leader fails repeatedly under write load. No acknowledged write may be lost or duplicated, a
// write that is retried with an Idempotency-Key is applied once, and a new leader follows promptly.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { sendKeyed, sendUntilResponse } from './keyed-writes.ts';

/**
 * In the other rounds the leader is only paused, which saves its restart. To an election, both are
 * the same: the heartbeats stop.
 */
const kills = isFullSize ? 10 : 3;
const roundsMin = 10;
/** A stall of the machine spoils some rounds in a row. Slow elections would spoil these too. */
const roundsMax = 30;

/** Of each of the two kinds. */
const clientsCount = isFullSize ? 8 : 4;

const notSent = { status: 0, text: '"applied":"no"' };

/** Clients that rotate through the nodes. Half send each write once, and half retry with a key. */
class Load {
  readonly pace = new ClientPace(0);
  readonly acknowledged = new Set<string>();
  /** Writes with an unknown outcome, which may be applied at most once. */
  readonly unknown = new Set<string>();
  /** The final response to each write with a key. */
  readonly responses = new Map<number, string>();
  /** Writes with a key that were retried because their outcome was unknown. */
  readonly retried = new Set<number>();
  readonly #cluster: Cluster;
  readonly #clients: Promise<void>[];
  #isRunning = true;
  #lastId = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#clients = Array.from({ length: 2 * clientsCount }, async (_, client) => {
      while (this.#isRunning) {
        const id = ++this.#lastId;
        await (client % 2 === 0 ? this.#sendOnce(id) : this.#sendWithKey(id));
        await this.pace.pause();
      }
    });
  }

  /** Waits for some more writes of both kinds. */
  async waitForProgress(): Promise<void> {
    const [once, keyed] = [this.acknowledged.size, this.responses.size];
    await eventually('writes are acknowledged', () =>
      Promise.resolve(this.acknowledged.size > once + 10 && this.responses.size > keyed + 10),
    );
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#clients);
  }

  async #sendOnce(number: number): Promise<void> {
    const id = `w${number}`;
    const body = JSON.stringify([['INSERT INTO writes (id) VALUES (?)', id]]);
    const response = await this.#cluster
      .request(number % 3, '/db/execute', { body })
      .catch((error: unknown) => {
        // The connection was refused, so nothing was sent.
        const code = error instanceof Error && 'code' in error ? error.code : undefined;
        return code === 'ECONNREFUSED' ? notSent : undefined;
      });
    if (response?.status === 200 && !response.text.includes('"error"')) this.acknowledged.add(id);
    else if (!response?.text.includes('"applied":"no"')) this.unknown.add(id);
    if (response?.status !== 200) await pause(20);
  }

  async #sendWithKey(id: number): Promise<void> {
    // The limit only ends a client whose cluster has been removed after a failure.
    for (let attempt = 0; this.#isRunning || attempt < 1000; attempt++) {
      const response = await sendKeyed(this.#cluster, (id + attempt) % 3, id);
      if (response?.status === 200) {
        this.responses.set(id, response.text);
        return;
      }
      if (response?.text.includes('"applied":"no"') !== true) this.retried.add(id);
      await pause(20);
    }
  }
}

/** The campaigns that these nodes have begun, including PreVote. */
const campaignsOf = async (cluster: Cluster, nodes: readonly number[]): Promise<number> => {
  let sum = 0;
  for (const at of nodes) {
    const { text } = await cluster.request(at, '/metrics');
    sum += Number(/^stockade_raft_campaigns_total (\d+)$/m.exec(text)?.[1] ?? assert.fail(text));
  }
  return sum;
};

/** What it took to elect a new leader. */
interface Failover {
  readonly terms: number;
  readonly campaigns: number;
}

/** One term and a campaign of each survivor suffice. Votes may split, but not most of the time. */
const areMostPrompt = (failovers: readonly Failover[]): boolean =>
  failovers.filter(({ terms, campaigns }) => terms <= 2 && campaigns <= 4).length >
  failovers.length / 2;

/** Kills or pauses the leader at full load, and waits until that node follows a new leader. */
const failLeader = async (
  cluster: Cluster,
  load: Load,
  signal: 'SIGKILL' | 'SIGSTOP',
): Promise<Failover> => {
  const before = await load.pace.hurry(async () => {
    await load.waitForProgress();
    const { at, term } = await cluster.waitForLeader();
    const survivors = [(at + 1) % 3, (at + 2) % 3];
    return { at, term, survivors, campaigns: await campaignsOf(cluster, survivors) };
  });
  const pid = cluster.file.nodes[before.at]?.pid ?? assert.fail('the leader has no process');
  process.kill(pid, signal);
  let failover: Failover;
  try {
    // The same node may win if it restarts before the election.
    const { term } = await cluster.waitForLeader(before.survivors[0], before.term);
    const campaigns = await campaignsOf(cluster, before.survivors);
    failover = { terms: term - before.term, campaigns: campaigns - before.campaigns };
  } finally {
    if (signal === 'SIGSTOP') process.kill(pid, 'SIGCONT');
  }
  await waitUntilReady(cluster, before.at);
  await cluster.waitForLeader(before.at, before.term);
  return failover;
};

const assertNoneLostOrDuplicated = async (cluster: Cluster, load: Load): Promise<void> => {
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
  for (let at = 0; at < 3; at++) {
    await eventually(`node ${at} holds all rows`, async () => {
      const [[count] = []] = await cluster.query(at, 'SELECT count(*) FROM writes', 'none');
      return count === rowsCount;
    });
  }
};

const assertKeysRemembered = async (
  cluster: Cluster,
  { responses, retried }: Load,
): Promise<void> => {
  // If the keys were forgotten, each retry would add a row.
  const recentIds = [...responses.keys()].slice(-100);
  for (const id of new Set([...recentIds, ...retried])) {
    const response = await sendUntilResponse(cluster, id % 3, id);
    assert.equal(response.text, responses.get(id), `write ${id}`);
    assert.doesNotMatch(response.text, /"error"/);
  }
  const [[total, distinct] = []] = await cluster.query(
    0,
    'SELECT count(*), count(DISTINCT id) FROM keyed',
    'linearizable',
  );
  assert.deepEqual([total, distinct], [responses.size, responses.size]);
};

test('the leader fails repeatedly under load', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE writes (id TEXT)', 'CREATE TABLE keyed (id TEXT)']);
  const load = new Load(cluster);
  t.after(() => load.stop());
  const failovers: Failover[] = [];
  for (let round = 0; round < roundsMax; round++) {
    if (round >= roundsMin && areMostPrompt(failovers)) break;
    // The last kill comes late, so that the keys of recent writes have been through one.
    const isKill = round < kills - 1 || round === roundsMin - 1;
    failovers.push(await failLeader(cluster, load, isKill ? 'SIGKILL' : 'SIGSTOP'));
  }
  await load.stop();
  const costs = failovers.map(({ terms, campaigns }) => `${terms}/${campaigns}`).join(' ');
  t.diagnostic(`terms/campaigns from each failure to a new leader: ${costs}`);
  t.diagnostic(`acknowledged ${load.acknowledged.size}, not known ${load.unknown.size}`);
  t.diagnostic(`with a key ${load.responses.size}, retried in doubt ${load.retried.size}`);

  await t.test('no acknowledged row is lost or duplicated when leaders are killed under load', () =>
    assertNoneLostOrDuplicated(cluster, load),
  );
  await t.test(
    'writes retried while leaders are killed are applied once and get the same response',
    () => assertKeysRemembered(cluster, load),
  );
  await t.test('most failovers take a single election', () => {
    assert.ok(areMostPrompt(failovers), `most elections took several rounds: ${costs}`);
  });
});
