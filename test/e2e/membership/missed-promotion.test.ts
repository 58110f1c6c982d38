// Nodes that were down while a read replica was promoted still find it as their leader.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { eventually, stockade } from '#test/e2e/support/cluster.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';
import { transferLeadership } from '#test/e2e/support/manual-cluster.ts';

test('PEER-03 a promoted replica is followed only once a voter or the operator confirms it', async (t) => {
  const cluster = await FormedCluster.prepare();
  t.after(() => cluster.remove());
  const run = (at: number, ...settings: string[]) =>
    cluster.start(['run', '--config', join(cluster.data(at), 'node.yaml'), ...settings]);
  const command = (at: number, expected: RegExp, ...args: string[]) =>
    eventually(args.join(' '), async () => {
      const { stdout, stderr } = await stockade([...args, '--data', cluster.data(at)]);
      return expected.test(stdout + stderr);
    });
  await stockade(['init', '--name', 'n1', '--advertise', '127.0.0.1', ...cluster.options(0)]);
  const first = run(0);
  await first.waitForOutput(/"msg":"serving"/);
  const { tokens } = await cluster.admit(0, ['r1', 'r2', 'r3'], ['--read-replica']);
  for (const [at, token] of tokens.entries()) {
    const replica = cluster.join(at + 1, token);
    await replica.waitForOutput(/^r\d is a member/m);
    if (at > 0) await replica.stop();
  }
  await command(0, /r1 is now a voter/, 'promote', 'r1');
  await transferLeadership(cluster.data(1), 'r1');
  await run(2).waitForOutput(/"msg":"serving"/);

  await command(1, /n1 is removed|no member n1/, 'remove', 'n1');
  await first.stop();
  const last = run(3);
  await last.waitForOutput(/no known voter is reachable/);
  await last.stop();
  assert.doesNotMatch(last.stderr, /"leader":"r1"/);
  await run(3, '--insecure.trustedVoters', 'r1').waitForOutput(/"msg":"serving"/);
  assert.equal((await cluster.status(3)).store.leader.node_id, 'r1');
});
