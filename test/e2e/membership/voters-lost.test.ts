// Replacing lost voters as in docs/guides/operations.md, and automatic removal of silent members.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { after, before, test } from 'node:test';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { initAndAdmit, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
/** The processes of n2, n3 and r1. */
let second: RunningCommand;
let third: RunningCommand;
let replica: RunningCommand;

const addReplica = async (at: number, name: string): Promise<RunningCommand> => {
  const { run, tokens } = await startAdmit(cluster, 0, [name], ['--read-replica']);
  const joined = startJoin(cluster.node(at), tokens[0] ?? '');
  await joined.waitForOutput(/^r\d is a member/m);
  assert.equal(await run.waitForExit(), 0);
  return joined;
};

before(async () => {
  cluster = await prepareEmptyCluster();
  const tokens = await initAndAdmit(cluster, ['n2', 'n3']);
  second = startJoin(cluster.node(1), tokens[0] ?? '');
  third = startJoin(cluster.node(2), tokens[1] ?? '');
  await second.waitForOutput(/^n2 is a member/m);
  await third.waitForOutput(/^n3 is a member/m);
  replica = await addReplica(3, 'r1');
});
after(() => cluster.remove());

/** Waits until the output of `stockade nodes` on n1 matches. */
const waitForMatch = (description: string, pattern: RegExp): Promise<unknown> =>
  eventually(description, async () => {
    const { stdout } = await stockade(['nodes', '--data', cluster.node(0).directory]);
    return pattern.test(stdout);
  });

test('two voters are lost one after the other, a read replica is promoted in between, and no write is lost', async (context) => {
  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('before')"]);
  /** Runs a command on n1 and adds it to the transcript. */
  const runOnN1 = async (...args: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await stockade([...args, '--data', cluster.node(0).directory]);
    context.diagnostic(`n1$ stockade ${args.join(' ')}\n${stdout}${stderr}`);
    return stdout + stderr;
  };
  await cluster.node(0).makeLeader();
  await third.stop('SIGTERM');
  await waitForMatch('n3 is down', /^n3 .*down/m);
  // Four voters need a quorum of three; if r1 then failed, only two would remain.
  assert.match(await runOnN1('promote', 'r1'), /would risk the quorum/);
  assert.match(await runOnN1('remove', 'n3'), /n3 is removed/);
  assert.match(await runOnN1('promote', 'r1'), /r1 is now a voter/);
  await second.stop('SIGTERM');
  await waitForMatch('n2 is down', /^n2 .*down/m);
  const [remove = '', name = ''] = documentedArgs('remove-name', { NAME: 'n2' });
  assert.match(await runOnN1(remove, name), /n2 is removed/);
  await waitForMatch('r1 votes', /^r1 {4}voter +up/m);
  await cluster.execute(3, ["INSERT INTO t VALUES ('after')"]);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
  // n2 comes back on an empty disk, under its old name and address.
  rmSync(cluster.node(1).directory, { recursive: true });
  const admitting = cluster.command(
    documentedArgs('admit-again', { NAME: 'n2', NODE: cluster.node(0).directory }),
  );
  const [, TOKEN = ''] = await admitting.waitForOutput(/^stockade join (STK1-\S+)/m);
  const joining = documentedArgs('join-again', {
    TOKEN,
    DIRECTORY: cluster.node(1).directory,
    HOST: '127.0.0.1',
  });
  second = cluster.command([...joining, ...cluster.node(1).portOptions]);
  await second.waitForOutput(/^n2 is a member/m);
  assert.equal(await admitting.waitForExit(), 0);
  for (const [args, { stdout }] of [
    ['n1$ stockade admit n2', admitting],
    ['n2$ stockade join STK1-...', second],
  ] as const) {
    context.diagnostic(`${args}\n${stdout.replaceAll(/STK1-\S+/g, 'STK1-...')}`);
  }
  await waitForMatch('n2 votes', /^n2 {4}voter +up/m);
  await cluster.execute(1, ["INSERT INTO t VALUES ('again')"]);
  assert.deepEqual(await cluster.query(1, 'SELECT count(*) FROM t', 'linearizable'), [[3]]);
});

test('a silent read replica is removed after the configured time, and a node without a quorum is not ready', async () => {
  const memberNames = async (): Promise<readonly string[]> => {
    const { stdout } = await stockade(['nodes', '--json', '--data', cluster.node(1).directory]);
    return (JSON.parse(stdout) as { name: string }[]).map(({ name }) => name);
  };
  const others = await memberNames();
  await (await addReplica(4, 'r2')).stop();
  await second.stop();
  const reaping = ['--cluster.reap.readReplica', '5s', '--cluster.reap.voter', '5s'];
  second = cluster.node(1).start(...reaping);
  await second.waitForOutput(/"msg":"serving"/);
  await eventually('r2 is removed', async () => {
    if (/"audit":"reaped","name":"r2"/.test(second.stdout + second.stderr)) return true;
    // Only n2 is configured to remove silent members, so it must be the leader.
    await cluster.node(1).makeLeader();
    return false;
  });
  assert.deepEqual(await memberNames(), others);
  // Now there is no quorum, and `ready` must agree with /readyz.
  await Promise.all([second.stop(), third.stop(), replica.stop()]);
  const statusOutput = await eventually('n1 has no leader', async () => {
    const status = await stockade(['status', '--data', cluster.node(0).directory]);
    return /^leader +none$/m.test(status.stdout) && status.stdout;
  });
  assert.match(statusOutput, /^node +n1: \w+, votes, not ready$/m);
  const ready = await stockade(['ready', '--data', cluster.node(0).directory]);
  assert.match(ready.stderr, /n1 is not ready: leader does not exist\n {2}There is no leader/);
  for (const args of [['status'], ['nodes'], ['shell', 'CREATE TABLE late (a)'], ['dump', '-']]) {
    const { stdout, stderr } = await stockade([...args, '--data', cluster.node(0).directory]);
    assert.match(stdout + stderr, /docs\/guides\/recovery\.md/);
  }
});
