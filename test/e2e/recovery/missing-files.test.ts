// "Files were deleted" in docs/guides/recovery.md: a cleaner removes files of running nodes.
import assert from 'node:assert/strict';
import {
  copyFileSync,
  globSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { compactLog, writerPid } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import {
  emptyClusterAt,
  prepareEmptyCluster,
  runThree,
  runVoter,
  startAdmit,
} from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

const patterns = { log: 'raft/*.log', database: 'db/*/state.sqlite' };

const deleteFiles = (cluster: Cluster, at: number, pattern: string): void => {
  const paths = globSync(join(cluster.node(at).data, pattern));
  assert.notDeepEqual(paths, []);
  for (const path of paths) rmSync(path, { force: true });
};

const waitForAlarm = async (cluster: Cluster, at: number): Promise<void> => {
  const { message } = await eventually('the node has the alarm', async () =>
    (await cluster.status(at)).alarms.find(({ name }) => name === 'files_missing'),
  );
  assert.match(message, /is gone.* First save the data with "stockade backup FILE"/);
  await eventually('the node is not ready', async () => !(await cluster.isReady(at)));
};

const saveData = async (cluster: Cluster, at: number, ...options: readonly string[]) => {
  const values = {
    FILE: join(cluster.directory, 'saved.sqlite'),
    NODE: cluster.node(at).directory,
  };
  await cluster.command([...documentedArgs('save-data', values), ...options]).expectExit();
  return values.FILE;
};

/** Inserts rows after the first until a write fails. Returns how many the table must have. */
const writeUntilRefused = async (cluster: Cluster, at: number): Promise<number> => {
  let count = 1;
  await eventually('a write is refused', async () => {
    const body = JSON.stringify([['INSERT INTO t VALUES (?)', count + 1]]);
    const { status, text } = await cluster.request(at, '/db/execute?timeout=3s', { body });
    if (status === 200 && !text.includes('"error"')) count += 1;
    return status !== 200;
  });
  return count;
};

const startEmpty = async (t: TestContext, count: number): Promise<Cluster> => {
  // Nodes without a log cannot vote, so a leader that steps down is never replaced.
  const settings = `raft:\n  electionMs: ${steadyElectionMs}\n`;
  const cluster = await Cluster.startWith(settings, ['--no-restart'], count);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a INTEGER PRIMARY KEY)', 'INSERT INTO t VALUES (1)']);
  return cluster;
};

const rowsThrough = (last: number): string => `SELECT count(*) FROM t WHERE a <= ${last}`;

test('a leader or follower that loses its database or log is replaced, and no write is lost', async (t) => {
  const { directory, portBase } = await prepareEmptyCluster();
  const cluster = emptyClusterAt({ directory, portBase, nodeCount: 3, keepsAlive: true });
  t.after(() => cluster.remove());
  // An election would fail the purge at the end.
  const settings = ['--raft.segmentBytes=1048576', `--raft.electionMs=${steadyElectionMs}`];
  await runThree(cluster, ...settings);
  const first = cluster.node(0);
  const run = (...args: readonly string[]) =>
    cluster.command([...args, '--data', first.directory]).expectExit();
  const load = await RecordedLoad.start(cluster, 1);
  t.after(() => load.stop());

  const faults = [
    { at: 1, leader: 1, pattern: patterns.log },
    { at: 2, leader: 2, pattern: patterns.database },
    { at: 1, leader: 0, pattern: patterns.database },
    { at: 2, leader: 0, pattern: patterns.log },
  ];
  for (const { at, leader, pattern } of faults) {
    const node = cluster.node(at);
    await cluster.transferTo(leader);
    await load.waitForProgress('all nodes are intact', 5);
    deleteFiles(cluster, at, pattern);
    await waitForAlarm(cluster, at);
    await eventually('another node leads', async () => ((await cluster.leader()) ?? at) !== at);
    await load.waitForProgress(`${node.name} lacks ${pattern}`, 10);
    node.requireNoExit();

    assert.equal(await node.stop(), 0);
    await run('remove', node.name);
    rmSync(node.directory, { recursive: true });
    // The replacement then begins with a snapshot.
    await compactLog(cluster, (await cluster.waitForLeader()).at);
    const { tokens } = await startAdmit(cluster, 0, [node.name]);
    await runVoter(cluster, at, tokens[0] ?? '', ...settings);
    await waitUntilReady(cluster, 0, 1, 2);
  }
  await load.verify();

  await run('restore', await saveData(cluster, 0), '--force');
  await run('purge', '--force');
  await run('shell', 'VACUUM');
  await run('check');
  for (const at of cluster.indexes)
    assert.doesNotMatch(cluster.node(at).process.stderr, /files_missing/);
});

for (const count of [1, 3]) {
  test(`a backup saves every acknowledged write if the logs of ${count} of ${count} nodes are deleted`, async (t) => {
    const cluster = await startEmpty(t, count);
    const { at: leader } = await cluster.waitForLeader();
    const writing = writeUntilRefused(cluster, leader);
    for (const at of cluster.indexes) deleteFiles(cluster, at, patterns.log);
    for (const at of cluster.indexes) await waitForAlarm(cluster, at);
    const body = JSON.stringify(['INSERT INTO t VALUES (-1)']);
    const { at } = await cluster.waitForLeader();
    assert.match((await cluster.request(at, '/db/execute', { body })).text, /were deleted/);
    const file = await saveData(cluster, at);
    const written = await writing;
    assert.deepEqual(await cluster.query(at, rowsThrough(written)), [[written]]);

    const next = await Cluster.start(1);
    t.after(() => next.remove());
    const values = { FILE: file, NODE: next.directory };
    await next.command(documentedArgs('restore-file', values)).expectExit();
    assert.deepEqual(await next.query(0, rowsThrough(written)), [[written]]);
    if (count === 1) return;

    // Nodes without a log cannot vote, so there is no leader after this.
    process.kill((await cluster.status(at)).processes.node, 'SIGKILL');
    using saved = new DatabaseSync(await saveData(cluster, (at + 1) % count, '--local'));
    assert.notEqual(saved.prepare('SELECT a FROM t').get(), undefined);
  });
}

test('a backup saves every acknowledged write if logrotate has replaced the log', async (t) => {
  const cluster = await startEmpty(t, 1);
  for (const path of globSync(join(cluster.node(0).data, patterns.log))) {
    renameSync(path, `${path}.1`);
    writeFileSync(path, '');
  }
  const written = await writeUntilRefused(cluster, 0);
  await waitForAlarm(cluster, 0);
  using saved = new DatabaseSync(await saveData(cluster, 0));
  assert.deepEqual(Object.values(saved.prepare(rowsThrough(written)).get() ?? {}), [written]);
});

const needsProc = requiresThat(process.platform === 'linux', 'only Linux has /proc');

test(
  'the deleted database of a single node can be copied from its writer',
  needsProc,
  async (t) => {
    const cluster = await startEmpty(t, 1);
    await cluster.query(0, 'SELECT * FROM t');
    deleteFiles(cluster, 0, `${patterns.database}*`);
    const written = await writeUntilRefused(cluster, 0);
    await waitForAlarm(cluster, 0);
    const descriptors = `/proc/${await writerPid(cluster, 0)}/fd`;
    const copy = join(cluster.directory, 'saved.sqlite');
    for (const path of readdirSync(descriptors).map((name) => join(descriptors, name))) {
      const suffix = /state\.sqlite(|-wal) \(deleted\)$/.exec(readlinkSync(path))?.[1];
      if (suffix !== undefined) copyFileSync(path, copy + suffix);
    }
    using saved = new DatabaseSync(copy);
    assert.deepEqual(Object.values(saved.prepare(rowsThrough(written)).get() ?? {}), [written]);
  },
);
