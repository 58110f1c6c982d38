// Three nodes with two real SQLite builds, and writes whose values differ between them. Every node
// must end with the values that the clients were told. The steps build on each other.
import assert from 'node:assert/strict';
import { chmodSync, cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { programWithOlderSqlite } from '#test/e2e/support/other-engine.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const everyNode = [0, 1, 2];

/** What each build stores. */
const dueOn = { older: null, newer: '2024-02-29' } as const;
type Build = keyof typeof dueOn;

const insert = "INSERT INTO invoice VALUES (?, date('2024-02-10', 'end of month')) RETURNING due";

interface Report {
  readonly content?: {
    readonly result: string;
    readonly nodes: readonly { readonly agrees: boolean | null; readonly verified: boolean }[];
  } | null;
}

/** A client on every node. */
class Clients {
  /** The values that were returned, by ID. */
  readonly told = new Map<number, unknown>();
  readonly #cluster: Cluster;
  readonly #pace = new ClientPace(50);
  #running: Promise<void>[] = [];
  #isStopped = true;
  #lastId = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  start(): void {
    this.#isStopped = false;
    this.#running = everyNode.map(async (at) => {
      while (!this.#isStopped) {
        await this.write(at);
        await this.#pace.pause();
      }
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  /** Returns whether the write was acknowledged. */
  async write(at: number): Promise<boolean> {
    const id = ++this.#lastId;
    const body = JSON.stringify([[insert, id]]);
    const response = await this.#cluster.request(at, '/db/request', { body }).catch(() => null);
    const [, due] = /"values":\[\[(.*?)\]\]/.exec(response?.text ?? '') ?? [];
    if (due !== undefined) this.told.set(id, JSON.parse(due));
    return due !== undefined;
  }

  /**
   * Resolves when a leader with this build has acknowledged some more writes.
   *
   * @param keepLeader undoes the elections that a stall of the machine causes
   */
  async waitForWrites(build: Build, keepLeader: () => Promise<unknown>): Promise<void> {
    const count = (): number =>
      [...this.told.values()].filter((due) => due === dueOn[build]).length;
    const target = count() + 10;
    await this.#pace.hurry(() =>
      eventually(`the ${build} build has executed writes`, async () => {
        await keepLeader();
        return count() >= target;
      }),
    );
  }
}

test('stored values survive an upgrade of SQLite', async (t) => {
  const programs = { older: programWithOlderSqlite(temporaryDirectory(t)), newer: stockadeProgram };
  // The steps choose which build leads, also while its only follower restarts.
  const cluster = await Cluster.withoutNodes(3, `raft: { electionMs: ${steadyElectionMs} }\n`);
  t.after(() => cluster.remove());
  const clients = new Clients(cluster);
  t.after(() => clients.stop());

  const restart = (at: number, build: Build) => cluster.node(at).restart(programs[build]);
  const get = (at: number, path: string) => cluster.request(at, path).catch(() => undefined);
  const write = (at: number) => eventually('a write succeeds', () => clients.write(at));
  /** The acknowledged writes for which this node has another value, if it has them all. */
  const wrongIdsOn = async (at: number): Promise<readonly number[] | undefined> => {
    const response = await get(at, '/db/query?level=none&q=SELECT+*+FROM+invoice');
    if (response?.status !== 200) return undefined;
    const rows = new Map<number, unknown>(JSON.parse(response.text).results[0].values);
    const ids = [...clients.told.keys()];
    if (!ids.every((id) => rows.has(id))) return undefined;
    return ids.filter((id) => rows.get(id) !== clients.told.get(id));
  };
  const keepLeader = (at: number) => async (): Promise<void> => {
    if ((await cluster.leader(at)) === at) return;
    // A node that is blocked by the writes of another build would give up the leadership again.
    await clients.stop();
    await eventually(`node ${at} has all rows`, () => wrongIdsOn(at));
    await cluster.node(at).makeLeader();
    clients.start();
  };
  const assertValuesSurvive = async (): Promise<void> => {
    await eventually('a content check finds all nodes equal and verified', async () => {
      const { json } = await cluster.request(0, '/consistency?timeout=30s', { method: 'POST' });
      const { content } = json as Report;
      return content?.nodes.every(({ agrees, verified }) => agrees && verified !== false);
    });
    for (const at of everyNode) {
      assert.deepEqual(await eventually(`node ${at} has all rows`, () => wrongIdsOn(at)), []);
    }
  };

  await Promise.all([restart(0, 'newer'), restart(1, 'older'), restart(2, 'older')]);
  for (const at of everyNode) await waitUntilReady(cluster, at);
  await cluster.execute(0, ['CREATE TABLE invoice (id INTEGER PRIMARY KEY, due)']);

  await t.test(
    'the only newer node leads, and the older majority does not outvote it',
    async () => {
      await cluster.node(0).makeLeader();
      clients.start();
      await clients.waitForWrites('newer', keepLeader(0));
      await clients.stop();
      await assertValuesSurvive();
    },
  );

  await t.test('an older node leads, and is killed under load', async () => {
    await cluster.node(1).makeLeader();
    clients.start();
    await clients.waitForWrites('older', keepLeader(1));
    await cluster.node(1).stop('SIGKILL');
    // The other older node has the entries at which the newer one has stopped.
    await write(2);
    await restart(1, 'older');
    await waitUntilReady(cluster, 1);
    await clients.stop();
    await assertValuesSurvive();
  });

  await t.test('a follower that is upgraded while it is behind is repaired unasked', async () => {
    await restart(0, 'older');
    await waitUntilReady(cluster, 0);
    await cluster.node(0).makeLeader();
    clients.start();
    await cluster.node(2).stop();
    await clients.waitForWrites('older', keepLeader(0));
    await restart(2, 'newer');
    await clients.waitForWrites('older', keepLeader(0));
    await clients.stop();
    await eventually('it has the values', async () => (await wrongIdsOn(2))?.length === 0);
    await assertValuesSurvive();
  });

  await t.test('unverified nodes raise an alarm, and never outvote a verified one', async () => {
    await restart(2, 'older');
    await waitUntilReady(cluster, 2);
    await cluster.node(0).makeLeader();
    await write(0);
    for (const at of everyNode) await eventually('it has every write', () => wrongIdsOn(at));
    await cluster.node(2).stop();
    // Node 1 has the next write in its log, but loses its effect, as after a power failure.
    await cluster.node(1).stop();
    const database = join(cluster.node(1).data, 'db');
    cpSync(database, `${database}.before`, { recursive: true });
    await restart(1, 'older');
    await write(0);
    await Promise.all([cluster.node(0).stop(), cluster.node(1).stop()]);
    rmSync(database, { recursive: true });
    renameSync(`${database}.before`, database);
    chmodSync(database, 0o700);

    await Promise.all([restart(1, 'newer'), restart(2, 'newer')]);
    for (const at of [1, 2]) {
      await eventually(`node ${at} raises the alarm`, async () =>
        (await get(at, '/status'))?.text.includes('"values_unverified"'),
      );
      assert.equal((await wrongIdsOn(at))?.length, 1);
    }
    await restart(0, 'newer');
    await waitUntilReady(cluster, 0);
    await assertValuesSurvive();
    for (const at of everyNode) {
      await eventually(`node ${at} has no such alarm`, async () => {
        return (await get(at, '/status'))?.text.includes('"values_unverified"') === false;
      });
    }
  });
});
