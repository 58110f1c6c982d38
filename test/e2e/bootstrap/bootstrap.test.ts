// Automatic bootstrap forms exactly one cluster or fails with a clear error.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import { eventually, freePortBase } from '#test/e2e/support/cluster.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';

const prepareNodes = async (context: TestContext, count: number): Promise<BootstrapNodes> => {
  const nodes = await BootstrapNodes.prepare(count);
  context.after(() => nodes.remove());
  return nodes;
};

const serving = /"msg":"serving"/;

/** The member names that a node knows. */
const membersAt = async (nodes: BootstrapNodes, at: number, port?: number): Promise<string> => {
  const { store } = JSON.parse(await nodes.request(at, '/status', undefined, port)) as {
    store: { nodes: { id: string; suffrage: string }[] };
  };
  return store.nodes.map(({ id, suffrage }) => `${id} ${suffrage.toLowerCase()}`).join(', ');
};

const countCreators = (runs: readonly RunningCommand[]): number =>
  runs.filter(({ stderr, stdout }) => (stdout + stderr).includes('this node creates the cluster'))
    .length;

const hasLog = (nodes: BootstrapNodes, at: number): boolean =>
  existsSync(join(nodes.data(at), 'raft'));

/** Asserts that startup fails with this message. */
const assertRefused = async (run: RunningCommand, reason: RegExp): Promise<void> => {
  assert.equal(await run.waitForExit(), 78, run.stdout + run.stderr);
  assert.match(run.stderr, reason);
};

test('two nodes wait without writing until the bootstrapping node starts, then all form one cluster', async (context) => {
  const nodes = await prepareNodes(context, 3);
  const joinArgs = nodes.join([0, 1, 2]);
  const third = nodes.run(2, 3, joinArgs);
  const second = nodes.run(1, 3, joinArgs);
  await second.waitForOutput(
    /"reason":"1 of 3 nodes missing, found: n2, n3; 127\.0\.0\.1:\d+: ECONNREFUSED"/,
  );
  assert.deepEqual(
    [1, 2].map((at) => hasLog(nodes, at)),
    [false, false],
  );
  const first = nodes.run(0, 3, joinArgs);
  const runs = [first, second, third];
  for (const run of runs) await run.waitForOutput(serving);
  assert.equal(countCreators(runs), 1);
  await nodes.request(2, '/db/execute', '["CREATE TABLE t (a)","INSERT INTO t VALUES (7)"]');
  for (const at of [0, 1, 2]) {
    await eventually('the node has the cluster record', async () => {
      return (await membersAt(nodes, at)) === 'n1 voter, n2 voter, n3 voter';
    });
    const path = '/db/query?level=linearizable&q=SELECT%20a%20FROM%20t';
    assert.match(await nodes.request(at, path), /\[\[7\]\]/);
    await eventually('the bootstrap commitment is stored', () =>
      Promise.resolve(!existsSync(join(nodes.data(at), 'bootstrap-commitment.json'))),
    );
  }
  // With an empty disk n3 has forgotten its votes, so bootstrap must not readmit it.
  await nodes.stop();
  for (const at of [0, 1]) nodes.run(at, 3, joinArgs);
  nodes.emptyDisk(2);
  await assertRefused(
    nodes.run(2, 3, joinArgs),
    /n[12] at \S+ already belongs to a cluster without this node: n3 has a different store ID than in the cluster record.*\n {2}.*stockade admit --node 'n3,/,
  );
});

test('nodes that all moved to other ports find each other again, and their new addresses are recorded', async (context) => {
  const nodes = await prepareNodes(context, 3);
  const runs = [0, 1, 2].map((at) => nodes.run(at, 3, nodes.join([0, 1, 2])));
  for (const run of runs) await run.waitForOutput(serving);
  await nodes.stop();
  const base = await freePortBase(3);
  const peers = [0, 1, 2].map((at) => `127.0.0.1:${base + 10 * at + 1}`);
  const moved = [0, 1, 2].map((at) => {
    const listen = [
      '--http.listen',
      `127.0.0.1:${base + 10 * at}`,
      '--peer.listen',
      `${peers[at]}`,
    ];
    return nodes.run(at, 3, [...listen, '--cluster.join', peers.join(',')]);
  });
  for (const run of moved) await run.waitForOutput(serving);
  await eventually('the cluster record has the new addresses', async () => {
    const text = await nodes.request(0, '/nodes', undefined, base);
    const urls = [0, 1, 2].map((at) => `https://127.0.0.1:${base + 10 * at}`);
    return [...peers, ...urls].every((address) => text.includes(address));
  });
});

const rounds = Number(process.env['STOCKADE_TEST_FIVE'] ?? 1);

test('five nodes started in any order form one cluster, even if one is restarted', async (context) => {
  for (let round = 0; round < rounds; round++) {
    const nodes = await prepareNodes(context, 5);
    const joinArgs = nodes.join([0, 1, 2, 3, 4]);
    const order = [0, 1, 2, 3, 4].sort(() => Math.random() - 0.5);
    const runs = new Map<number, RunningCommand>();
    for (const at of order) {
      runs.set(at, nodes.run(at, 5, joinArgs));
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 3000));
    }
    const victim = order[Math.floor(Math.random() * 5)] ?? 0;
    await runs.get(victim)?.stop('SIGKILL');
    runs.set(victim, nodes.run(victim, 5, joinArgs));
    for (const run of runs.values()) await run.waitForOutput(serving);
    const records = new Set<string>();
    for (const at of order) {
      records.add(
        await eventually('the node has the cluster record', async () => {
          const record = await membersAt(nodes, at).catch(() => '');
          return record.split(',').length === 5 ? record : undefined;
        }),
      );
    }
    assert.deepEqual([...records], ['n1 voter, n2 voter, n3 voter, n4 voter, n5 voter']);
    await nodes.request(order[0] ?? 0, '/db/execute', '["CREATE TABLE t (a)"]');
    const read = '/db/query?level=linearizable&q=SELECT%20count(*)%20FROM%20t';
    assert.match(await nodes.request(victim, read), /\[\[0\]\]/);
    context.diagnostic(
      `round ${round + 1}: order ${order.map((at) => `n${at + 1}`).join(' ')}, n${victim + 1} killed`,
    );
    await nodes.remove();
  }
});
