// A voter without backup settings becomes the leader, so nothing is archived.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { launchBrowser, newPage, openView, submitLogin } from '#test/e2e/support/browser.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { restoreRows, type Status, storeKinds, untilArchived } from './stores.ts';

process.umask(0o077);

const assertConsoleShowsUnknown = async (cluster: Cluster): Promise<void> => {
  await using browser = await launchBrowser();
  const page = await newPage(browser);
  await page.goto(`${cluster.file.nodes[0]?.url}/console/`);
  await submitLogin(page, 'admin', cluster.password);
  await openView(page, 'Backups');
  await page.getByText('Unknown', { exact: true }).waitFor();
  await page.getByText('n1: the leader n3 has not reported').waitFor();
};

const run = async (t: TestContext, storeFile: string): Promise<void> => {
  // The voter without a store must stay the leader for a minute.
  const raft = `raft:\n  electionMs: ${2 * steadyElectionMs}\n`;
  const backup = `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 1h\n`;
  const cluster = await Cluster.startEdited((text, at) => text + raft + (at < 2 ? backup : ''));
  t.after(() => cluster.remove());
  const statusOf = async (at: number) => (await cluster.request(at, '/status')).json as Status;
  const hasAlarm = async (at: number): Promise<boolean> =>
    (await statusOf(at)).alarms.some(({ name }) => name === 'archive_unknown');
  const verify = () => stockade(['backups', 'verify', '--store', storeFile]);
  await cluster.transferTo(0);
  await cluster.execute(0, ["CREATE TABLE t AS SELECT 'a' AS a"]);
  for (const at of [0, 1]) await untilArchived(() => statusOf(at));

  await cluster.transferTo(2);
  await cluster.execute(2, ["INSERT INTO t VALUES('b')"]);
  // The first has led, and the second has only heard reports.
  for (const at of [0, 1]) {
    await eventually('the alarm is raised', () => hasAlarm(at));
    const { state, lag_seconds: lag, ranges } = (await statusOf(at)).archive;
    assert.deepEqual([state, lag, ranges], ['unknown', null, []]);
    const metrics = (await cluster.request(at, '/metrics')).text;
    assert.match(metrics, /^stockade_archive_unknown 1$/m);
    assert.doesNotMatch(metrics, /^stockade_archive_lag/m);
  }
  const { stdout } = await stockade(['status', '--data', cluster.file.nodes[0]?.data ?? '']);
  assert.match(stdout, /^archived +unknown/m);
  await assertConsoleShowsUnknown(cluster);
  const failure = await eventually('the verification fails', async () => {
    const { code, stderr } = await verify();
    return code === 1 && stderr;
  });
  assert.match(failure, /the store is out of date/);
  const stale = await restoreRows(t, storeFile);
  assert.deepEqual(stale.rows, ['a']);
  assert.match(stale.stderr, /warning: the store is out of date/);

  await cluster.transferTo(1);
  assert.equal(await untilArchived(() => statusOf(0)), 1);
  assert.deepEqual([await hasAlarm(0), await hasAlarm(1)], [false, false]);
  assert.deepEqual((await restoreRows(t, storeFile)).rows, ['a', 'b']);
  assert.equal((await verify()).code, 0);
};

// Both wait for the same minute.
test('a leader that does not archive is noticed', { concurrency: true }, async (t) => {
  await Promise.all(
    storeKinds.map(({ name, options, create }) =>
      t.test(`with ${name}`, options, async (step) => run(step, await create(step))),
    ),
  );
});
