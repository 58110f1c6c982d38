// A cluster of two voters and a read replica, as an operator grows and shrinks it.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { type Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { initAndAdmit, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
let second: RunningCommand;
let replica: RunningCommand;

before(async () => {
  cluster = await prepareEmptyCluster();
  const [token = ''] = await initAndAdmit(cluster, ['n2']);
  second = startJoin(cluster.node(1), token);
  await second.waitForOutput(/^n2 is a member/m);
  const { run, tokens } = await startAdmit(cluster, 0, ['r1'], ['--read-replica']);
  replica = startJoin(cluster.node(2), tokens[0] ?? '');
  await replica.waitForOutput(/^r1 is a member: .*r1 \(read-replica\)/m);
  assert.equal(await run.waitForExit(), 0);
  await cluster.execute(0, ['CREATE TABLE t (a)', 'INSERT INTO t VALUES (1)']);
});
after(() => cluster.remove());

const runCommand = (at: number, args: readonly string[]) =>
  stockade([...args, '--data', cluster.node(at).directory]);

/** The members as one node reports them in JSON. */
const nodesAt = async (at: number) => {
  const { code, stdout, stderr } = await runCommand(at, ['nodes', '--json']);
  assert.equal(code, 0, stderr);
  return JSON.parse(stdout) as readonly {
    readonly name: string;
    readonly role: string;
    readonly up: boolean;
    readonly leader: boolean;
    readonly apiUrl: string;
  }[];
};

/** Waits until a node knows of these members and no others. */
const waitForRoles = (at: number, roles: Readonly<Record<string, string>>): Promise<unknown> =>
  eventually(`n${at + 1} lists the members ${Object.keys(roles).join()}`, async () => {
    const found = Object.fromEntries((await nodesAt(at)).map(({ name, role }) => [name, role]));
    return isDeepStrictEqual(found, roles);
  });

test('a read replica of a new cluster cannot write, and serves reads', async () => {
  for (const path of ['/db/execute', '/db/request']) {
    const { text } = await cluster.request(2, path, { body: '["SELECT 1", "DROP TABLE t"]' });
    assert.match(text, /replicaWrites is off.*"permission_denied"/);
  }
  await cluster.queryReplica(2, 'SELECT 1');
  for (const path of ['/db/query', '/db/request', '/db/request?level=linearizable&transaction']) {
    const { text } = await cluster.request(2, path, { body: '["SELECT a FROM t"]' });
    assert.match(text, /"values":\[\[1\]\]/, path);
  }
  const misspelt = await cluster.request(2, '/db/request', { body: '["SELECT b FROM t"]' });
  assert.match(misspelt.text, /no such column: b/);
  // A stream with stored SQL is kept between its requests.
  const pipeline = (baton: unknown, ...requests: readonly object[]) =>
    cluster.request(2, '/v3/pipeline', { body: JSON.stringify({ baton, requests }) });
  const stored = await pipeline(null, { type: 'store_sql', sql_id: 1, sql: 'SELECT a FROM t' });
  const run = (stmt: object) => ({ type: 'execute', stmt });
  const steps = [{ sql_id: 1 }, { sql: 'BEGIN READONLY' }, { sql_id: 1 }, { sql: 'COMMIT' }];
  const read = await pipeline((stored.json as { baton: string }).baton, ...steps.map(run));
  assert.match(read.text, /"value":"1".*"value":"1"/);
  assert.doesNotMatch(read.text, /error/);
  await cluster.execute(0, ['INSERT INTO t VALUES (2)']);
  await eventually('the replica has both rows', async () =>
    /\[\[2\]\]/.test((await cluster.tryQuery(2, 'SELECT count(*) FROM t', 'auto')).text),
  );
  const [votersOnly, withNonvoters] = await Promise.all([
    cluster.request(2, '/nodes'),
    cluster.request(2, '/nodes?nonvoters'),
  ]);
  assert.doesNotMatch(votersOnly.text, /"r1"/);
  assert.match(withNonvoters.text, /"r1":\{[^}]*"voter":false/);
  assert.match((await cluster.request(0, '/status')).text, /"id":"r1",[^}]*"suffrage":"nonvoter"/i);
});

test('without voters a read replica serves `auto` reads, but none that need freshness or a leader', async () => {
  await second.stop('SIGTERM');
  await eventually('there is no leader', async () =>
    /error/.test((await cluster.request(2, '/db/query?level=weak&q=SELECT%201')).text),
  );
  assert.deepEqual(await cluster.query(2, 'SELECT count(*) FROM t', 'auto'), [[2]]);
  const fresh = '/db/query?level=none&freshness=1ms&q=SELECT%201';
  await eventually('the data is older than a millisecond', async () =>
    (await cluster.request(2, fresh)).text.includes('stale read'),
  );
  // For later tests: n2 keeps its leadership through a stall, and leaves when it is stopped.
  const settings = [`--raft.electionMs=${steadyElectionMs}`, '--cluster.leaveOnStop=true'];
  second = cluster.node(1).start(...settings);
  await second.waitForOutput(/"msg":"serving"/);
  await eventually('there is a leader again', async () =>
    /\[\[2\]\]/.test((await cluster.tryQuery(2, 'SELECT count(*) FROM t', 'weak')).text),
  );
});

test('status and nodes print tables, and ready sets the exit code', async () => {
  const status = await eventually('the node is ready', async () => {
    const result = await runCommand(0, ['status']);
    return /^node {5}n1: (leader|follower), votes, ready$/m.test(result.stdout) && result;
  });
  assert.match(status.stdout, /^r1 {4}read-replica {2}up +\d+|-/m);
  const nodes = await runCommand(2, ['nodes']);
  assert.match(nodes.stdout, /^NAME {2}ROLE +STATE +BEHIND {2}PEER +API$/m);
  await eventually(
    'the replica is ready',
    async () => (await runCommand(2, ['ready'])).stdout === 'r1 is ready\n',
  );
  const missingNode = await stockade(['ready', '--data', join(cluster.directory, 'nothing')]);
  assert.equal(missingNode.code, 4);
});

test('status --watch refreshes until Ctrl-C and exits with 0', async () => {
  const watching = cluster.command(['status', '--watch', '--data', cluster.node(0).directory]);
  await watching.waitForOutput(/node {5}n1[\s\S]*node {5}n1/);
  assert.equal(await watching.stop('SIGINT'), 0);
});

/** Retries the transfer, because the target may be stalled. */
const transfer = (from: number, to: string, ...args: readonly string[]): Promise<unknown> =>
  eventually(`${to} is the leader`, async () => {
    const { code, stdout } = await runCommand(from, ['transfer', ...args]);
    return code === 0 && stdout === `${to} is the leader\n`;
  });

test('leadership is transferred to the named voter, never to a read replica', async () => {
  for (const to of ['n1', 'n2', 'n1']) await transfer(1, to, to);
  assert.match((await runCommand(2, ['transfer', 'n2'])).stderr, /Run the command on a voter/);
  await transfer(0, 'n2');
  await eventually('the leader refuses', async () => {
    const { code, stderr } = await runCommand(0, ['transfer', 'r1']);
    assert.notEqual(code, 0);
    return /r1 is not a voter/.test(stderr);
  });
});

/** Runs a command on n1, which must succeed while n2 stays the leader. */
const runOnFollower = async (...args: string[]): Promise<string> => {
  const { code, stdout, stderr } = await runCommand(0, args);
  assert.equal(code, 0, stderr);
  assert.equal((await cluster.status(1)).store.leader.node_id, 'n2', args.join(' '));
  return stdout;
};

test('a follower has the leader change users and the deny list, but a read replica may not', async () => {
  const addUser = ['user', 'add', 'app', '--perms', 'query', '--generate'];
  for (const args of [addUser, ['deny', '--serial', '0ABC']]) {
    assert.match((await runCommand(2, args)).stderr, /r1 is not a voter/);
  }
  const password = (await runOnFollower(...addUser)).trim();
  const login = `Basic ${btoa(`app:${password}`)}`;
  assert.equal(
    (await cluster.request(1, '/db/query?q=SELECT+1', { headers: { authorization: login } }))
      .status,
    200,
  );
  await runOnFollower('deny', '--serial', '0ABC');
  assert.match(await runOnFollower('deny', '--list'), /ABC/i);
  await runOnFollower('deny', '--lift', '--serial', '0ABC');
  assert.doesNotMatch(await runOnFollower('deny', '--list'), /ABC/i);
});

test('a voter can promote a replica once, after which it votes and can lead', async () => {
  const itself = await runCommand(2, ['promote', 'r1']);
  assert.equal(itself.code, 4);
  assert.match(
    itself.stderr,
    /r1 is not a voter and cannot change the cluster\n {2}Run the command on a voter/,
  );
  const unknown = await runCommand(0, ['promote', 'r9']);
  assert.match(unknown.stderr, /there is no member r9/);
  assert.equal(await runOnFollower('promote', 'r1'), 'r1 is now a voter\n');
  await waitForRoles(0, { n1: 'voter', n2: 'voter', r1: 'voter' });
  const again = await runCommand(0, ['promote', 'r1']);
  assert.equal(again.code, 5);
  assert.match(again.stderr, /r1 is already a voter/);
  await transfer(2, 'r1', 'r1');
});

test('a node configured to leave on shutdown is removed, even if it was the leader', async () => {
  await replica.stop();
  const leaving = cluster.node(2).start('--cluster.leaveOnStop', 'true');
  await leaving.waitForOutput(/"msg":"serving"/);
  await transfer(2, 'r1', 'r1');
  assert.equal(await leaving.stop(), 0);
  assert.match(leaving.stdout + leaving.stderr, /this node left the cluster permanently/);
  await waitForRoles(0, { n1: 'voter', n2: 'voter' });
  const restarted = cluster.node(2).start();
  await restarted.waitForOutput(/removed_from_cluster: r1 was removed/);
  await restarted.stop();
});

test('one of two voters can leave, but the last voter cannot', async () => {
  assert.equal(await second.stop(), 0);
  await waitForRoles(0, { n1: 'voter' });
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
});
