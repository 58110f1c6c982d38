// /v3/repeatable on real nodes: through a failover, a rebuild, and a return to the last release.
import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { startPatientCluster } from '#test/e2e/support/token-users.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';
import {
  type Answer,
  Call,
  fetchMark,
  outcomeUnknown,
  type Post,
} from '#test/http/hrana/repeatable-client.ts';
import { isFullSize } from '#test/support/full-size.ts';

process.umask(0o077);

const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, v)';
const insert = execute('INSERT INTO t(v) VALUES (hex(randomblob(300))) RETURNING v');

const postTo =
  (cluster: Cluster, at: number): Post =>
  (body, headers) =>
    cluster.request(at, '/v3/repeatable', { body, headers });

const returnedBy = ({ results }: Answer): unknown =>
  results[0]?.response?.result?.rows?.[0]?.[0]?.value;

const valuesAt = async (cluster: Cluster, at: number) =>
  (await cluster.queryReplica(at, 'SELECT v FROM t')).flat();

/** Sends a call to one node after another, until one gives a final answer. */
const settle = async (cluster: Cluster, call: Call, start: number) => {
  let attempts = 0;
  const answer = await eventually('a node answers', async () => {
    const post = postTo(cluster, (start + attempts) % cluster.nodeCount);
    const result = await (attempts++ === 0 ? call.first(post) : call.repeat(post)).catch(
      () => undefined,
    );
    return result?.codes.endsWith('retry') === false ? result : undefined;
  });
  return { answer, attempts };
};

test('through the loss of the leader at full rate, each write returns the row that it has inserted', async (t) => {
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, [table]);
  const firstMark = await fetchMark(postTo(cluster, 0));
  const returned: string[] = [];
  let [isRunning, repeats] = [true, 0];
  const clients = Array.from({ length: isFullSize ? 64 : 16 }, async (_, client) => {
    let mark = firstMark;
    while (isRunning) {
      const { answer, attempts } = await settle(cluster, new Call([insert], { mark }), client);
      assert.equal(answer.codes, 'ok ok');
      returned.push(String(returnedBy(answer)));
      repeats += Number(attempts > 1);
      mark = answer.mark;
    }
  });
  const writeMore = async (): Promise<void> => {
    const goal = returned.length + (isFullSize ? 3000 : 200);
    await Promise.race([
      ...clients,
      eventually('writes succeed', async () => returned.length > goal),
    ]);
  };
  try {
    for (let kills = isFullSize ? 5 : 1; kills > 0; kills--) {
      await writeMore();
      const { at, term } = await cluster.waitForLeader();
      process.kill(cluster.file.nodes[at]?.pid ?? assert.fail(), 'SIGKILL');
      await cluster.waitForLeader((at + 1) % 3, term);
      await writeMore();
      await waitUntilReady(cluster, at);
    }
  } finally {
    isRunning = false;
    await Promise.all(clients);
  }
  t.diagnostic(`${returned.length} writes, of which ${repeats} were repeated`);
  assert.ok(repeats > 0);
  assert.deepEqual((await valuesAt(cluster, 0)).map(String).sort(), returned.sort());
  await assertReplicasMatch(cluster);
});

test('history, undo and purge see one write, and a rebuilt cluster does not repeat it', async (t) => {
  const directory = temporaryDirectory(t);
  const [store, path] = [join(directory, 'backups.json'), join(directory, 'store')];
  mkdirSync(path);
  writeFileSync(join(path, 'stockade-store'), '');
  writeFileSync(store, JSON.stringify({ type: 'directory', path }));
  const settings = `backup.auto: { store: '${store}', interval: 1h, rebuild: true }\n`;
  await using cleanup = new AsyncDisposableStack();
  const original = await startPatientCluster(1, settings);
  cleanup.defer(() => original.remove());
  await original.execute(0, [table]);
  const post = postTo(original, 0);
  const call = new Call([insert], { mark: await fetchMark(post) });
  const value = returnedBy(await call.first(post));
  const begin = new Call([execute('BEGIN'), execute('INSERT INTO t(v) VALUES (2)')], {
    staysOpen: true,
  });
  const commit = new Call([execute('COMMIT')], { baton: (await begin.first(post)).baton });
  await commit.first(post);
  assert.equal(returnedBy(await call.repeat(post)), value);
  assert.equal((await commit.repeat(post)).codes, 'ok ok');
  await original.execute(0, ['INSERT INTO t(v) VALUES (3)']);

  const history = await eventually('the last write is archived', async () => {
    const { stdout } = await stockade(['history', '--store', store, '--json', '--text', 'INSERT']);
    return stdout.split('\n').length > 3 && stdout;
  });
  const lines = history.trim().split('\n');
  assert.deepEqual(
    lines.map((line) => line.includes('randomblob')),
    [true, false, false],
  );
  const output = join(directory, 'undo.sql');
  const undone = await stockade([
    'undo',
    '--store',
    store,
    '--text',
    'randomblob',
    '--output',
    output,
  ]);
  assert.equal(undone.code, 0, undone.stderr);
  assert.match(undone.stdout + undone.stderr, /^t +0 +0 +1$/m);

  const purged = await stockade(['purge', '--force', '--data', original.file.nodes[0]?.data ?? '']);
  assert.match(purged.stdout, /^n1: purged$/m);
  await original.stop();

  const rebuilt = await startPatientCluster(1, settings);
  cleanup.defer(() => rebuilt.remove());
  // The new log has to reach the mark's index, or that alone would give the mark away.
  for (let count = 0; count < 10; count++) await rebuilt.execute(0, ['DELETE FROM t WHERE 0']);
  assert.equal((await call.repeat(postTo(rebuilt, 0))).codes, outcomeUnknown);
  assert.equal((await commit.repeat(postTo(rebuilt, 0))).codes, outcomeUnknown);
  assert.deepEqual(await valuesAt(rebuilt, 0), [value, 2, 3]);
});

const needsRelease = requiresCommit(previousRelease);

test(
  'the previous release replays repeated writes, and recognizes repeats as a follower and as the leader',
  needsRelease,
  async (t) => {
    // The response depends on which release leads.
    const cluster = await Cluster.startSteady(['--no-restart'], keysOff);
    t.after(() => cluster.remove());
    await cluster.transferTo(0);
    await cluster.execute(0, [table]);
    const { pid, config } = cluster.file.nodes[2] ?? assert.fail();
    await killPid(pid, 'SIGINT');
    const call = new Call([insert], { mark: await fetchMark(postTo(cluster, 0)) });
    const value = returnedBy((await settle(cluster, call, 0)).answer);
    assert.equal(returnedBy(await call.repeat(postTo(cluster, 1))), value);

    startNode(t, config, 'ignore', programOfCommit(previousRelease));
    await waitUntilReady(cluster, 2);
    const values = [value];
    for (const leader of [2, 0]) {
      await cluster.transferTo(leader);
      for (const at of [0, 1, 2]) {
        const post = postTo(cluster, at);
        assert.equal(returnedBy(await call.repeat(post)), value);
        const next = new Call([insert], { mark: await fetchMark(post) });
        values.push(returnedBy(await next.first(post)));
        assert.equal(returnedBy(await next.repeat(post)), values.at(-1));
      }
    }
    assert.deepEqual(await valuesAt(cluster, 0), values);
    await assertReplicasMatch(cluster);
  },
);
