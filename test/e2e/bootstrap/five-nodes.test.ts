// Bootstrap of five nodes with a missing node, an impostor or a restart.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { bootstrapOptions } from '#test/harness/bootstrap.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { assertNoCluster, assertOneCluster, membersAt, prepareNodes } from './scenarios.ts';

const five = [0, 1, 2, 3, 4];

test('four of five nodes wait without writing, report an impostor from another CA, and form a cluster when the fifth starts', async (context) => {
  const nodes = await prepareNodes(context, 5);
  const others = await prepareNodes(context, 5);
  const all = bootstrapOptions(nodes);
  const four = [3, 1, 4, 0].map((at) => nodes.node(at).start(...all));
  for (const run of four) {
    await run.waitForOutput(
      /"reason":"1 of 5 nodes missing, found: n1, n2, n4, n5; \S+ ECONNREFUSED"/,
    );
  }
  assertNoCluster(nodes, five);
  const impostor = others
    .node(2)
    .start('--peer.listen', nodes.node(2).peerAddress, ...bootstrapOptions(others));
  for (const run of four) {
    await run.waitForOutput(
      /1 of 5 nodes missing, found: n1, n2, n4, n5; \S+: not a node of this cluster/,
    );
  }
  assertNoCluster(nodes, five);
  await impostor.stop();
  await assertOneCluster([...four, nodes.node(2).start(...all)]);
});

const rounds = Number(process.env['STOCKADE_TEST_FIVE'] ?? 1);
/** Longer than a round of introductions, so that the rounds of the nodes fall in any order. */
const staggerMsMax = isFullSize ? 3000 : 600;

test('five nodes started in any order form one cluster, even if one is restarted', async (context) => {
  for (let round = 0; round < rounds; round++) {
    const nodes = await prepareNodes(context, 5);
    const joinArgs = bootstrapOptions(nodes);
    const order = five.toSorted(() => Math.random() - 0.5);
    const runs = new Map<number, RunningCommand>();
    for (const at of order) {
      await delay(Math.random() * staggerMsMax);
      runs.set(at, nodes.node(at).start(...joinArgs));
    }
    await delay(Math.random() * 3000);
    const victim = order[Math.floor(Math.random() * 5)] ?? 0;
    await runs.get(victim)?.stop('SIGKILL');
    runs.set(victim, nodes.node(victim).start(...joinArgs));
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
    await nodes.responseText(order[0] ?? 0, '/db/execute', '["CREATE TABLE t (a)"]');
    const read = '/db/query?level=linearizable&q=SELECT%20count(*)%20FROM%20t';
    assert.match(await nodes.responseText(victim, read), /\[\[0\]\]/);
    context.diagnostic(
      `round ${round + 1}: order ${order.map((at) => `n${at + 1}`).join(' ')}, n${victim + 1} killed`,
    );
    await nodes.remove();
  }
});
