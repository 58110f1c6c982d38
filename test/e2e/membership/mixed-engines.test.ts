// An upgrade of three nodes under load, from an engine that lacks a function, as one without an
// extension does. Whatever a client was told must stay true. The steps build on each other.
import assert from 'node:assert/strict';
import { chmodSync, cpSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { ClientPace } from '#test/e2e/support/client-pace.ts';
import { programWithEngine } from '#test/e2e/support/other-engine.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';

const everyNode = [0, 1, 2];

/** Two clients on every node. One inserts its IDs as they are, the other with the new function. */
class Clients {
  readonly acknowledged: string[] = [];
  /** Refused, or reported as an SQL error. */
  readonly failed: string[] = [];
  readonly #cluster: Cluster;
  readonly #pace = new ClientPace(20);
  readonly #running: Promise<void>[];
  #waiting: { readonly response: RegExp; readonly done: () => void } | undefined;
  #writes = 0;
  #stopped = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#running = everyNode.flatMap((at) => [
      this.#run(at, 'plain', '?'),
      this.#run(at, 'new', "concat_ws('', ?)"),
    ]);
  }

  /** Resolves as soon as a write with the new function gets such a response. */
  async next(response: RegExp): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#waiting = { response, done: resolve };
    await this.#pace.hurry(() => promise);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }

  async #run(at: number, kind: string, value: string): Promise<void> {
    while (!this.#stopped) {
      const id = `${kind} ${++this.#writes}`;
      const body = JSON.stringify([[`INSERT INTO t VALUES (${value})`, id]]);
      const response = await this.#cluster.request(at, '/db/execute', { body }).catch(() => null);
      const text = response?.text ?? '';
      if (text.includes('"rows_affected":1')) this.acknowledged.push(id);
      else if (response?.status === 200 || text.includes('"applied":"no"')) this.failed.push(id);
      if (kind === 'new' && this.#waiting?.response.test(text)) this.#waiting.done();
      await this.#pace.pause();
    }
  }
}

test('an upgrade between engines with different functions', async (t) => {
  const cluster = await Cluster.withoutNodes(3);
  t.after(() => cluster.remove());
  const { admin } = cluster.file;
  const scratch = join(cluster.directory, '..');
  const older = programWithEngine(join(scratch, 'older'), { concat_ws: 'concat_xx' });
  const newer = stockadeProgram;
  const otherFloats = programWithEngine(join(scratch, 'floats'), { sqrt: 'ceil', ceil: 'sqrt' });

  const get = (at: number, path: string) => cluster.request(at, path).catch(() => undefined);
  const waitUntilBlocked = (at: number) =>
    eventually(`node ${at} raises the alarm`, async () => {
      const status = await get(at, '/status');
      return /"apply_blocked","message":"(.*?)","since"/.exec(status?.text ?? '')?.[1];
    });
  /** The rows of this node's own database, once it has applied everything. */
  const rowsOn = async (at: number, sql: string): Promise<unknown[]> => {
    await waitUntilReady(cluster, at);
    return (await cluster.queryReplica(at, sql)).flat();
  };

  await Promise.all([
    cluster.node(0).restart(newer),
    cluster.node(1).restart(older),
    cluster.node(2).restart(older),
  ]);
  for (const at of everyNode) await waitUntilReady(cluster, at);

  await t.test('a loaded file that the older followers refuse reaches them anyway', async () => {
    const path = join(scratch, 'load.sqlite');
    const file = new DatabaseSync(path);
    file.exec("CREATE TABLE t (id TEXT); INSERT INTO t VALUES ('loaded')");
    file.close();
    await cluster.node(0).makeLeader();
    // Stockade's own check of the file uses concat_ws().
    const headers = { 'content-type': 'application/octet-stream' };
    const body = readFileSync(path);
    const loaded = await retryUntilReady(() => cluster.request(0, '/db/load', { headers, body }));
    assert.equal(loaded.status, 200, loaded.text);
    for (const at of everyNode) assert.deepEqual(await rowsOn(at, 'SELECT * FROM t'), ['loaded']);
  });

  await t.test('a row that only the leader can compute reaches the older followers', async () => {
    await cluster.node(0).makeLeader();
    await cluster.execute(0, ["INSERT INTO t VALUES (concat_ws('-', 'a', 'b'))"]);
    for (const at of everyNode) {
      assert.deepEqual(await rowsOn(at, 'SELECT * FROM t'), ['loaded', 'a-b']);
    }
  });

  await cluster.node(1).makeLeader();
  const clients = new Clients(cluster);
  t.after(() => clients.stop());

  await t.test('an older leader reports the function as unknown, and is killed', async () => {
    for (let count = 0; count < 10; count++) await clients.next(/no such function/);
    await cluster.node(1).stop('SIGKILL');
    assert.doesNotMatch((await cluster.request(0, '/status')).text, /apply_blocked/);
    await cluster.node(1).restart(older);
  });

  await t.test('the only newer node leads and is killed: the others serve nothing', async () => {
    await cluster.node(0).makeLeader();
    for (let count = 0; count < 50; count++) await clients.next(/"rows_affected":1/);
    await cluster.node(0).stop('SIGKILL');
    await eventually('a survivor leads', async () => ((await cluster.leader(1)) ?? 0) > 0);
    for (const at of [1, 2]) {
      const alarm = await waitUntilBlocked(at);
      assert.match(alarm, /^entry \d+ was executed by engine .*An entry is blocked/);
      assert.equal((await get(at, '/readyz'))?.status, 503);
      for (const level of ['none', 'weak']) {
        const read = await get(at, `/db/query?level=${level}&q=SELECT+count(*)+FROM+t`);
        assert.equal(read?.status, 503, read?.text);
      }
    }
  });

  await t.test('blocked nodes still apply a revocation', async () => {
    const denied = await stockade([
      'deny',
      '--certificate',
      admin.certificate,
      '--reason',
      'stolen',
      '--data',
      cluster.node(1).data,
    ]);
    assert.equal(denied.code, 0, denied.stderr);
    await eventually('the other node has it', async () =>
      (await get(2, '/status'))?.text.includes('"reason":"stolen"'),
    );
    await waitUntilBlocked(2);
  });

  await t.test('the way out: one survivor is upgraded, and takes over', async () => {
    await cluster.node(1).restart(newer);
    await clients.next(/"rows_affected":1/);
    assert.equal(await cluster.leader(1), 1);
  });

  await t.test('after the upgrade, every node has what the clients were told', async () => {
    await Promise.all([cluster.node(0).restart(newer), cluster.node(2).restart(newer)]);
    await clients.next(/"rows_affected":1/);
    await clients.stop();
    t.diagnostic(`${clients.acknowledged.length} acknowledged, ${clients.failed.length} failed`);
    for (const at of everyNode) {
      const ids = new Set(await rowsOn(at, 'SELECT * FROM t'));
      const lost = clients.acknowledged.filter((id) => !ids.has(id));
      const appeared = clients.failed.filter((id) => ids.has(id));
      assert.deepEqual({ lost, appeared }, { lost: [], appeared: [] });
    }
    await assertReplicasMatch(cluster);
  });

  // The third node stays down until the last step, and misses the write.
  const quorum = [0, 1];
  const restartQuorum = async (program: string, whileStopped?: (db: string) => void) => {
    await Promise.all(everyNode.map((at) => cluster.node(at).stop()));
    for (const at of quorum) whileStopped?.(join(cluster.node(at).data, 'db'));
    for (const at of quorum) await cluster.node(at).restart(program);
  };
  const assertKeepsValue = async (at: number): Promise<void> =>
    assert.deepEqual(await rowsOn(at, 'SELECT x, sqrt(6.25) FROM root'), [2.5, 7]);

  await t.test(
    'across other floats, a write that no node has applied needs the old version',
    async () => {
      await cluster.execute(0, ['CREATE TABLE root (x)']);
      await restartQuorum(newer, (db) => cpSync(db, `${db}.before`, { recursive: true }));
      for (const at of quorum) await waitUntilReady(cluster, at);
      await cluster.execute(0, ['INSERT INTO root VALUES (sqrt(6.25))']);
      // As after a power failure, only the logs have the write.
      await restartQuorum(otherFloats, (db) => {
        rmSync(db, { recursive: true });
        renameSync(`${db}.before`, db);
        chmodSync(db, 0o700);
      });
      for (const at of quorum) assert.match(await waitUntilBlocked(at), /floating-point/);
      await restartQuorum(newer);
      for (const at of quorum) assert.deepEqual(await rowsOn(at, 'SELECT x FROM root'), [2.5]);
      await restartQuorum(otherFloats);
      for (const at of quorum) await assertKeepsValue(at);
    },
  );

  await t.test(
    'across other floats, a node that missed a write does not recompute it',
    async () => {
      await cluster.node(2).restart(otherFloats);
      await assertKeepsValue(2);
    },
  );
});
