// Things outside the data directory hang or fail on all nodes, and the cluster goes on.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { FaultyCluster, needsFileFaults, waitForMatch } from '#test/e2e/support/faulty-cluster.ts';
import { startWithOutsidePaths } from '#test/e2e/support/outside-paths.ts';
import { childOf } from '#test/e2e/support/process-tree.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

test('faults outside the data directory', needsFileFaults, async (t) => {
  // No request is retried here, so an overloaded machine must not cause an election.
  const faulty = await FaultyCluster.prepare(3, 'raft:\n  electionMs: 10000\n');
  t.after(() => faulty.remove());
  const { cluster, nodes } = faulty;
  const { store, storeFile, audit } = await startWithOutsidePaths(faulty, {
    'auth.source': 'cluster',
    'ca.directory': cluster.file.authority,
  });
  const leader = faulty.node((await cluster.waitForLeader()).at);
  const follower = faulty.node((leader.at + 1) % 3);
  const post = (path: string) => cluster.request(leader.at, path, { method: 'POST' });
  const assertAllServe = async (): Promise<void> => {
    for (const { at } of nodes) {
      for (const sql of ['INSERT INTO t VALUES (1)', 'SELECT count(*) FROM t']) {
        const { status, text } = await cluster.request(at, '/db/request', {
          body: JSON.stringify([sql]),
        });
        assert.equal(status, 200, text);
        assert.doesNotMatch(text, /"error"/);
      }
    }
  };
  /** Each node reads its files, and logs that. */
  const reloadAll = (): void => {
    for (const node of nodes) node.process.kill('SIGHUP');
  };
  const waitForAlarms = (name: string, state: 'raised' | 'cleared' = 'raised') =>
    Promise.all(nodes.map((node) => node.waitForAlarm(name, state)));
  const logSink = { path: '/dev/stderr' };

  // Its alarm takes a minute, in which the other faults come and go.
  const storeFaults = nodes.map(({ files }) => files.hang({ path: store }));

  await t.test('a store that hangs fails no request', async () => {
    await assertAllServe();
    await waitForMatch(storeFaults[leader.at] ?? assert.fail());
    await assertAllServe();
  });

  await t.test('a log that is not read raises an alarm, and its lines arrive later', async () => {
    const faults = nodes.map(({ files }) => files.hang(logSink));
    reloadAll();
    await waitForAlarms('logging_failed');
    await assertAllServe();
    for (const fault of faults) fault.heal();
    await waitForAlarms('logging_failed', 'cleared');
    await leader.process.waitForOutput(/"reason":"SIGHUP"/);
  });

  await t.test('a log on a full disk raises an alarm, and counts the dropped lines', async () => {
    const faults = nodes.map(({ files }) => files.fail(logSink, 'ENOSPC'));
    reloadAll();
    await waitForAlarms('logging_failed');
    await assertAllServe();
    await eventually('lines are counted', async () =>
      /^stockade_logging_dropped_lines_total [1-9]/m.test(
        (await cluster.request(leader.at, '/metrics')).text,
      ),
    );
    for (const fault of faults) fault.heal();
    await waitForAlarms('logging_failed', 'cleared');
    await leader.process.waitForOutput(/"lines":\d+,"msg":"lines of this log were dropped"/);
  });

  await t.test('an audit log that hangs refuses administration, and loses no event', async () => {
    const fault = leader.files.hang({ path: audit });
    assert.match((await post('/snapshot')).text, /"code":"audit_failed".*"applied":"no"/);
    assert.ok((await leader.alarms()).includes('audit_failed'));
    // The writes of new logins are refused too, so the node must not stay the leader.
    await eventually(
      'another node leads',
      async () => ((await cluster.leader(leader.at)) ?? leader.at) !== leader.at,
    );
    await assertAllServe();
    fault.heal();
    await leader.waitForAlarm('audit_failed', 'cleared');
    assert.equal((await post('/auth/reload')).status, 200);
    const lines = readFileSync(join(audit, `${leader.at}.log`), 'utf8');
    assert.match(lines, /POST \/snapshot.*audit_failed/);
    await cluster.transferTo(leader.at);
  });

  await t.test('files that hang are named, and delay neither users nor a restart', async () => {
    const paths = [join(leader.directory, 'certs'), storeFile, cluster.file.authority];
    const faults = paths.map((path) => leader.files.hang({ path }));
    await leader.waitForAlarm('file_stalled');
    await leader.process.waitForOutput(/file_stalled.*certs.*store\.json/);
    const users = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as object[];
    writeFileSync(
      cluster.file.auth,
      JSON.stringify([...users, { ...users[0], username: 'added', tokens: [] }]),
    );
    await leader.process.waitForOutput(/"added":\["added"\]/);
    await killPid(childOf(leader.process.pid, 'stockade-api-server') ?? assert.fail(), 'SIGKILL');
    await leader.waitForReady();
    await assertAllServe();
    for (const fault of faults) fault.heal();
    await leader.waitForAlarm('file_stalled', 'cleared');
  });

  await t.test(
    'while the auth file hangs, a user can be removed, and the file follows',
    async () => {
      const faults = nodes.map(({ files }) => files.hang({ path: cluster.file.auth }));
      await waitForAlarms('file_stalled');
      for (let count = 0; count < 30; count++)
        assert.match((await post('/auth/reload')).text, /auth\.json does not respond/);
      assert.equal(faults[leader.at]?.matches().length, 1, 'the file holds one thread');
      const { code, stderr } = await stockade([
        'user',
        'remove',
        'added',
        '--data',
        leader.directory,
      ]);
      assert.equal(code, 0, stderr);
      const user = { name: 'added', password: cluster.password };
      assert.equal((await cluster.request(leader.at, '/status', { user })).status, 401);
      await assertAllServe();
      for (const fault of faults) fault.heal();
      await eventually(
        'the file is current',
        async () => !readFileSync(cluster.file.auth, 'utf8').includes('"added"'),
      );
      await waitForAlarms('file_stalled', 'cleared');
    },
  );

  await t.test('a node stops while everything outside its data directory hangs', async () => {
    const { auth, authority } = cluster.file;
    const paths = [
      logSink.path,
      audit,
      auth,
      authority,
      storeFile,
      join(follower.directory, 'certs'),
    ];
    const faults = paths.map((path) => follower.files.hang({ path }));
    follower.process.kill('SIGHUP');
    // Five of these hold a thread of the pool, which by default has four.
    await Promise.all(faults.map(waitForMatch));
    follower.process.kill('SIGINT');
    await eventually('it has exited', async () => follower.process.code !== undefined);
    assert.equal(follower.process.code, 0);
  });

  await t.test('the store has an alarm until it responds again', async () => {
    // The first leader has given way if its API server took several seconds to restart.
    const archiver = await eventually('the present leader has the alarm', async () => {
      const node = faulty.node((await cluster.waitForLeader(leader.at)).at);
      return node !== follower && (await node.alarms()).includes('archive_failed') && node;
    });
    faulty.heal();
    await archiver.waitForAlarm('archive_failed', 'cleared');
  });
});
