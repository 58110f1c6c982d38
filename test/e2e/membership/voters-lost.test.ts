// Replacing lost voters as in docs/guides/operations.md, and automatic removal of silent members.
import assert from 'node:assert/strict';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { eventually, stockade } from '#test/e2e/support/cluster.ts';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { FormedCluster } from '#test/e2e/support/formed-cluster.ts';

test('two voters are lost one after the other, a read replica is promoted in between, and no write is lost', async (context) => {
  const cluster = await FormedCluster.prepare();
  context.after(() => cluster.remove());
  const tokens = await cluster.init(['n2', 'n3']);
  const [second, third] = [1, 2].map((at) => cluster.join(at, tokens[at - 1] ?? ''));
  assert.ok(second !== undefined && third !== undefined);
  await second.waitForOutput(/^n2 is a member/m);
  await third.waitForOutput(/^n3 is a member/m);
  const { run, tokens: lines } = await cluster.admit(0, ['r1'], ['--read-replica']);
  await cluster.join(3, lines[0] ?? '').waitForOutput(/^r1 is a member/m);
  assert.equal(await run.waitForExit(), 0);
  await cluster.execute(0, 'CREATE TABLE t (a)', "INSERT INTO t VALUES ('before')");
  /** Runs a command on n1 and adds it to the transcript. */
  const runOnN1 = async (...args: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await stockade([...args, '--data', cluster.data(0)]);
    context.diagnostic(`n1$ stockade ${args.join(' ')}\n${stdout}${stderr}`);
    return stdout + stderr;
  };
  const waitForMatch = (description: string, pattern: RegExp): Promise<unknown> =>
    eventually(description, async () => {
      const { stdout } = await stockade(['nodes', '--data', cluster.data(0)]);
      return pattern.test(stdout);
    });
  await runOnN1('transfer', 'n1');
  await third.stop('SIGTERM');
  await waitForMatch('n3 is down', /^n3 .*down/m);
  await runOnN1('nodes');
  // Four voters need a quorum of three; if r1 then failed, only two would remain.
  assert.match(await runOnN1('promote', 'r1'), /would risk the quorum/);
  assert.match(await runOnN1('remove', 'n3'), /n3 is removed/);
  assert.match(await runOnN1('promote', 'r1'), /r1 is now a voter/);
  await second.stop('SIGTERM');
  await waitForMatch('n2 is down', /^n2 .*down/m);
  assert.match(await runOnN1('nodes'), /^n2 .*down/m);
  const [remove = '', name = ''] = documentedArgs('remove-name', { NAME: 'n2' });
  assert.match(await runOnN1(remove, name), /n2 is removed/);
  assert.match(await runOnN1('nodes'), /^r1 {4}voter +up/m);
  await cluster.execute(3, "INSERT INTO t VALUES ('after')");
  assert.match(await cluster.query(0, 'SELECT count(*) FROM t'), /\[\[2\]\]/);
  // n2 comes back on an empty disk, under its old name and address.
  rmSync(cluster.data(1), { recursive: true });
  const admitting = cluster.start(
    documentedArgs('admit-again', { NAME: 'n2', NODE: cluster.data(0) }),
  );
  const [, TOKEN = ''] = await admitting.waitForOutput(/^stockade join (STK1-\S+)/m);
  const joining = documentedArgs('join-again', {
    TOKEN,
    DIRECTORY: cluster.data(1),
    HOST: '127.0.0.1',
  });
  const joined = cluster.start([...joining, ...cluster.options(1).slice(2)]);
  await joined.waitForOutput(/^n2 is a member/m);
  assert.equal(await admitting.waitForExit(), 0);
  for (const [args, { stdout }] of [
    ['n1$ stockade admit n2', admitting],
    ['n2$ stockade join STK1-...', joined],
  ] as const) {
    context.diagnostic(`${args}\n${stdout.replaceAll(/STK1-\S+/g, 'STK1-...')}`);
  }
  await waitForMatch('n2 votes', /^n2 {4}voter +up/m);
  assert.match(await runOnN1('nodes'), /^n2 {4}voter +up/m);
  await cluster.execute(1, "INSERT INTO t VALUES ('again')");
  assert.match(await cluster.query(1, 'SELECT count(*) FROM t'), /\[\[3\]\]/);
});

test('a silent read replica is removed after the configured time, and a node without a quorum is not ready', async (context) => {
  const cluster = await FormedCluster.prepare();
  context.after(() => cluster.remove());
  const [token = ''] = await cluster.init(['n2']);
  const second = cluster.join(1, token);
  await second.waitForOutput(/^n2 is a member/m);
  const { run, tokens } = await cluster.admit(0, ['r1'], ['--read-replica']);
  const replica = cluster.join(2, tokens[0] ?? '');
  await replica.waitForOutput(/^r1 is a member/m);
  await run.waitForExit();
  await second.stop();
  const reaping = ['--cluster.reap.readReplica', '5s', '--cluster.reap.voter', '5s'];
  const restarted = cluster.start([
    'run',
    '--config',
    join(cluster.data(1), 'node.yaml'),
    ...reaping,
  ]);
  await restarted.waitForOutput(/"msg":"serving"/);
  const isLeader = await eventually('n2 is the leader', async () => {
    const { stdout } = await stockade(['transfer', 'n2', '--data', cluster.data(1)]);
    return stdout === 'n2 is the leader\n';
  });
  assert.ok(isLeader);
  await replica.stop();
  await eventually('r1 is removed', async () => {
    if (/"audit":"reaped","name":"r1"/.test(restarted.stdout + restarted.stderr)) return true;
    // Only n2 is configured to remove silent members, so it must be the leader.
    await stockade(['transfer', 'n2', '--data', cluster.data(1)]);
    return false;
  });
  const { stdout } = await stockade(['nodes', '--json', '--data', cluster.data(1)]);
  assert.deepEqual(
    (JSON.parse(stdout) as { name: string }[]).map(({ name }) => name),
    ['n1', 'n2'],
  );
  // Without n2 there is no quorum, and `ready` must agree with /readyz.
  await restarted.stop();
  const statusOutput = await eventually('n1 has no leader', async () => {
    const status = await stockade(['status', '--data', cluster.data(0)]);
    return /^leader +none$/m.test(status.stdout) && status.stdout;
  });
  assert.match(statusOutput, /^node +n1: \w+, votes, not ready$/m);
  const ready = await stockade(['ready', '--data', cluster.data(0)]);
  assert.match(ready.stderr, /n1 is not ready\n {2}There is no leader/);
});
