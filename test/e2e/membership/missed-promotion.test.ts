// Nodes that were down while a read replica was promoted still find it as their leader.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { stockade } from '#test/harness/command.ts';
import { prepareEmptyCluster, runFirst, startAdmit, startJoin } from '#test/harness/join.ts';
import { transferLeadership } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';

test('PEER-03 a promoted replica is followed only once a voter or the operator confirms it', async (t) => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  const command = (at: number, expected: RegExp, ...args: string[]) =>
    eventually(args.join(' '), async () => {
      const { stdout, stderr } = await stockade([...args, '--data', cluster.node(at).directory]);
      return expected.test(stdout + stderr);
    });
  const first = await runFirst(cluster);
  const { tokens } = await startAdmit(cluster, 0, ['r1', 'r2', 'r3'], ['--read-replica']);
  for (const [at, token] of tokens.entries()) {
    const replica = startJoin(cluster.node(at + 1), token);
    await replica.waitForOutput(/^r\d is a member/m);
    if (at > 0) await replica.stop();
  }
  await command(0, /r1 is now a voter/, 'promote', 'r1');
  await transferLeadership(cluster.node(1).directory, 'r1');
  await cluster.node(2).serve();

  await command(1, /n1 is removed|no member n1/, 'remove', 'n1');
  await first.stop();
  const last = cluster.node(3).start();
  await last.waitForOutput(/no known voter is reachable/);
  await last.stop();
  assert.doesNotMatch(last.stderr, /"leader":"r1"/);
  await cluster.node(3).serve('--insecure.trustedVoters', 'r1');
  assert.equal((await cluster.status(3)).store.leader.node_id, 'r1');
});
