// A cluster of 1.7, with which this build shares no cluster.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import {
  oldestPeerRelease,
  programOfCommit,
  refusedRelease,
} from '#test/e2e/support/old-release.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { admitAndJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

const refusal = (names: string): RegExp =>
  new RegExp(
    `peer_outdated: the release on ${names} is too old.* upgrade every member to 2.0 first`,
  );

test('an upgrade that skips 2.0', requiresCommit(refusedRelease), async (t) => {
  const old = programOfCommit(refusedRelease);
  const cluster = await Cluster.startFromNothing(3, ['--no-restart'], old);
  const [first, ...others] = cluster.file.nodes;
  assert.ok(first && others[0]);
  const oldLog = join(others[0].data, '../node.log');
  const joined = join(cluster.directory, '../n4');
  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('before')"]);
  await killPid(first.pid, 'SIGINT');
  let upgraded = startNode(t, first.config);
  t.after(() => cluster.remove());

  await t.test('is refused on one node, and both sides say why', async () => {
    await eventually('`stockade ready` names the members', async () =>
      refusal('n2, n3').test((await stockade(['ready', '--data', first.data])).stderr),
    );
    await eventually('the old node logs the refusal', async () =>
      refusal('n2').test(readFileSync(oldLog, 'utf8')),
    );
    await cluster.waitForLeader(1);
    await cluster.execute(1, ["INSERT INTO t VALUES ('during')"]);
  });

  await t.test('leaves that node able to run 2.0', async () => {
    await killAndWait(upgraded, 'SIGINT');
    upgraded = startNode(t, first.config, 'ignore', programOfCommit(oldestPeerRelease));
    assert.equal((await cluster.queryReplica(0, 'SELECT a FROM t')).join(), 'before,during');
  });

  await t.test('fails a join with the same advice', async (joinTest) => {
    const { joining } = await admitAndJoin(joinTest, 'n4', cluster.directory, joined);
    assert.notEqual(await joining.waitForExit(), 0);
    assert.match(joining.stderr, refusal('n[23].*'));
  });

  await t.test('succeeds after a stop of all nodes', async () => {
    await Promise.all([
      killAndWait(upgraded, 'SIGINT'),
      ...others.map(({ pid }) => killPid(pid, 'SIGINT')),
    ]);
    for (const { config } of [first, ...others]) startNode(t, config);
    for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);
    await cluster.execute(2, ["INSERT INTO t VALUES ('after')"]);
    assert.equal((await cluster.query(1, 'SELECT a FROM t')).join(), 'before,during,after');
  });

  await t.test('then waits for no member whose release is unknown', async () => {
    const args = ['user', 'add', 'app', '--no-password', '--read', 't', '--schema'];
    const added = await stockade([...args, '--config', first.config]);
    assert.equal(added.code, 0, added.stderr);
    startNode(t, join(joined, 'node.yaml'));
    await eventually('the refused node becomes a voter', async () =>
      /^n4 +voter/m.test((await stockade(['nodes', '--data', first.data])).stdout),
    );
    await assertReplicasMatch(cluster);
  });
});
