// Forms a three-node cluster with `init --admit` and two `join` commands, in separate processes and
// directories, without copying any key or certificate.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { parseJoinToken } from '#cluster/join/token.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { type RunningCommand, stockade } from '#test/harness/command.ts';
import { readFileIfExists } from '#test/harness/files.ts';
import { initAndAdmit, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
let tokens: readonly string[] = [];
let third: RunningCommand;
let initMs = 0;

before(async () => {
  cluster = await prepareEmptyCluster();
  const startMs = performance.now();
  tokens = await initAndAdmit(cluster, ['n2', 'n3']);
  initMs = performance.now() - startMs;
});
after(() => cluster.remove());

/** Lists the files of a running node, tolerating directories that disappear. */
const listFiles = (directory: string): readonly string[] => {
  try {
    return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
      const path = join(directory, entry.name);
      if (entry.isDirectory()) return listFiles(path);
      return entry.isFile() ? [path] : [];
    });
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return [];
    throw error;
  }
};

test('init --admit and two joins form three voters that replicate data', async (t) => {
  const [second = '', last = ''] = tokens;
  assert.match(second, /^STK1-n2-/);
  assert.match(last, /^STK1-n3-/);
  const startMs = performance.now();
  const joining = startJoin(cluster.node(1), second);
  third = startJoin(cluster.node(2), last);
  await joining.waitForOutput(/^n2 is a member: n1 \(voter\), n2 \(voter\)/m);
  // One node may finish joining before the other has started.
  await third.waitForOutput(/^n3 is a member: n1 \(voter\), (?:n2 \(\w+\), )?n3 \(voter\)/m);
  // This time includes no human input.
  const joinMs = performance.now() - startMs;
  t.diagnostic(`init ${initMs.toFixed(0)} ms, two joins at once ${joinMs.toFixed(0)} ms`);
  await eventually('all three nodes are voters', async () => {
    const { nodes } = (await cluster.status(0)).store;
    return nodes.length === 3 && nodes.every(({ suffrage }) => suffrage === 'voter');
  });

  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('of n1')"]);
  for (const at of [1, 2])
    assert.match((await cluster.tryQuery(at, 'SELECT a FROM t', 'linearizable')).text, /"of n1"/);
});

test('every key is in one directory only, secrets are 0600, a joined node holds no CA key', () => {
  const contents = [0, 1, 2].map((at) => listFiles(cluster.node(at).directory));
  const keys = contents.flat().filter((path) => path.endsWith('.key'));
  assert.equal(new Set(keys.map((path) => readFileSync(path, 'utf8'))).size, keys.length);
  for (const path of keys) assert.equal(statSync(path).mode & 0o777, 0o600, path);
  for (const at of [1, 2]) {
    const names = contents[at]?.filter((path) => path.endsWith('.key')) ?? [];
    assert.deepEqual(names.map((path) => path.slice(cluster.node(at).directory.length)).sort(), [
      '/certs/https.key',
      '/certs/peer.key',
    ]);
    assert.equal(statSync(cluster.node(at).pathOf('auth.json')).mode & 0o777, 0o600);
    assert.equal(statSync(cluster.node(at).pathOf('data', 'admin.sock')).mode & 0o777, 0o600);
  }
  assert.equal(statSync(cluster.node(1).directory).mode & 0o777, 0o700);
});

test('neither a token nor its seed is written to any file or log', () => {
  const secrets = tokens.flatMap((token) => {
    const seed = Buffer.from(parseJoinToken(token).seed);
    return [token, seed.toString('latin1'), seed.toString('hex'), seed.toString('base64')];
  });
  for (const path of [0, 1, 2].flatMap((at) => listFiles(cluster.node(at).directory))) {
    const content = readFileIfExists(path);
    assert.ok(!secrets.some((secret) => content.includes(secret)), path);
  }
});

test('the cluster survives the loss of one node, which catches up after `run`', async () => {
  await third.stop();
  await cluster.execute(1, ["INSERT INTO t VALUES ('of n2')"]);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
  const rerun = cluster.node(2).start();
  await rerun.waitForOutput(/"msg":"serving"/);
  assert.deepEqual(await cluster.query(2, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
  await rerun.stop();
});

test('a follower removes a node whose disk is lost and admits its name again, without leading', async () => {
  const { store: before } = await cluster.status(0);
  const follower = before.leader.node_id === 'n1' ? 1 : 0;
  const removed = await stockade(['remove', 'n3', '--data', cluster.node(follower).directory]);
  assert.equal(removed.code, 0, removed.stderr);
  const { run, tokens: lines } = await startAdmit(cluster, follower, ['n3']);
  rmSync(cluster.node(2).directory, { recursive: true });
  const joining = startJoin(cluster.node(2), lines[0] ?? '');
  await joining.waitForOutput(/^n3 is a member: n1 \(voter\), n2 \(voter\), n3 \(voter\)/m);
  assert.equal(await run.waitForExit(), 0);
  assert.deepEqual(await cluster.query(2, 'SELECT count(*) FROM t', 'linearizable'), [[2]]);
  // A busy machine may cause an election, but never a requested transfer.
  const logs = [0, 1].map((at) => readFileIfExists(cluster.node(at).pathOf('node.log'))).join('');
  assert.match(logs, /a voter requested a cluster change/);
  assert.doesNotMatch(logs, /leadership transfer requested/);
});

test("repeating join in a member's directory suggests starting it, not removing it", async () => {
  const rerun = startJoin(cluster.node(1), tokens[0] ?? '');
  assert.equal(await rerun.waitForExit(), 5);
  assert.match(rerun.stderr, /a node is prepared in .* already\n {2}Start it with: stockade run/);
  const admitted = await stockade(['admit', 'n2', '--data', cluster.node(0).directory]);
  assert.equal(admitted.code, 5);
  assert.match(
    admitted.stderr,
    /n2 is already a member\n {2}If its directory is still there, start it: stockade run .*\. Only if its disk is lost/,
  );
});

test('a port in use is reported before the cluster is contacted', async () => {
  const { run, tokens: lines } = await startAdmit(cluster, 0, ['n4']);
  const portInUse = startJoin(cluster.node(1), lines[0] ?? '', [], join(cluster.directory, 'n4'));
  assert.equal(await portInUse.waitForExit(), 78);
  assert.match(
    portInUse.stderr,
    /the port of the API 127\.0\.0\.1:\d+ cannot be opened: the address is in use\n {2}Choose another one with --http-port\./,
  );
  await run.stop();
});

test('the join listener is closed when the last grant is used', async () => {
  const refused = await eventually('the join listener is closed', async () => {
    const late = startJoin(cluster.node(3), tokens[0] ?? '');
    await late.waitForExit();
    return late.stderr.includes('cannot reach a join listener') ? late : undefined;
  });
  assert.equal(refused.code, 4);
});

test('a second init in a directory is refused with a hint and changes nothing', async () => {
  const { config } = cluster.node(0);
  const before = readFileSync(config, 'utf8');
  const rerun = await stockade([
    'init',
    '--name',
    'n9',
    '--advertise',
    '127.0.0.1',
    '--data',
    dirname(config),
  ]);
  assert.equal(rerun.code, 5);
  assert.equal(
    rerun.stderr,
    `stockade: a node is prepared in ${dirname(config)} already\n` +
      `  Start it with: stockade run --config ${config}; for another node choose another directory with --data DIR.\n`,
  );
  assert.equal(readFileSync(config, 'utf8'), before);
});
