// The archive while its store is down, and after a recovery from a lost quorum.
import assert from 'node:assert/strict';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { ArchiveStatus } from '#cluster/peers/peer-calls.ts';
import { refusal, restoreFrom } from '#test/backup/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { killAndWait, killPid, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

interface Status {
  readonly store: { readonly raft: { applied_index: number; last_snapshot_index: number } };
  readonly archive: ArchiveStatus;
  readonly alarms: readonly { readonly name: string }[];
}

test('the archive through outages of its store and a recovery', async (t) => {
  const directory = temporaryDirectory(t);
  const [path, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(path);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path }));
  // An election would change the entries and the timelines that the steps count.
  const cluster = await Cluster.startWith(
    `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 1h\n` +
      `raft:\n  electionMs: ${steadyElectionMs}\n` +
      '  trailingEntries: 0\n  trailingBytes: 1048576\n  segmentBytes: 1048576\n',
    ['--no-restart'],
  );
  t.after(() => cluster.remove());
  const { nodes } = cluster.file;
  const statusOf = async (at: number) => (await cluster.request(at, '/status')).json as Status;
  /** Waits until a node reports that all its entries can be restored, in this timeline. */
  const awaitArchived = (at: number, timeline: number): Promise<Status> =>
    eventually(`timeline ${timeline} is complete`, async () => {
      const status = await statusOf(at).catch(() => undefined);
      const range = status?.archive?.ranges.at(-1);
      const isComplete = range?.last_index === status?.store?.raft?.applied_index;
      return range?.timeline === timeline && isComplete && status;
    });
  const source = { store: openDirectoryStore(path, systemFiles), identities: [] };
  const countRows = async (target: Parameters<typeof restoreFrom>[2]): Promise<unknown> => {
    const database = new Database((await restoreFrom(t, source, target)).path);
    t.after(() => database.close());
    return database.prepare('SELECT count(*) FROM t').pluck().get();
  };
  const insert = async (at: number, count: number, bytes = 1): Promise<void> => {
    const statement = ['INSERT INTO t VALUES(?)', 'x'.repeat(bytes)];
    for (let row = 0; row < count; row++) await cluster.execute(at, [statement]);
  };
  await cluster.execute(0, ['CREATE TABLE t(a)']);
  for (const at of nodes.keys()) await awaitArchived(at, 1);

  await t.test('only an administrator sees the ranges', async () => {
    const rules = ['--perms', 'status', '--no-password', '--data', cluster.directory];
    assert.equal((await stockade(['user', 'add', 'monitor', ...rules])).code, 0);
    const added = await stockade(['user', 'token', 'add', 'monitor', '--data', cluster.directory]);
    const headers = { authorization: `Bearer ${added.stdout.trim()}` };
    const { json } = await eventually('the token is accepted', async () => {
      const response = await cluster.request(0, '/status?key=archive', {
        user: undefined,
        headers,
      });
      return response.status === 200 && response;
    });
    const keys = ['archived_index', 'lag_entries', 'lag_seconds', 'state', 'timeline'];
    assert.deepEqual(Object.keys(json as object), keys);
    const { stdout } = await stockade(['status', '--data', nodes[0]?.data ?? '']);
    assert.match(stdout, /^archived +\d+, lag [\d.]+s$/m);
  });

  await t.test(
    'writes continue, and a new leader archives what the old one could not',
    async () => {
      renameSync(path, `${path}.away`);
      const { at, term } = await cluster.waitForLeader();
      await insert(at, 10, 250_000);
      await eventually('the alarm is raised', async () =>
        (await statusOf(at)).alarms.some(({ name }) => name === 'archive_failed'),
      );
      const metrics = (await cluster.request(at, '/metrics')).text;
      assert.match(metrics, /^stockade_archive_lag_entries 1\d$/m);
      assert.doesNotMatch(metrics, /^stockade_archive_lag_seconds 0$/m);
      await killPid(nodes[at]?.pid ?? assert.fail(), 'SIGKILL');
      const next = await cluster.waitForLeader((at + 1) % 3, term);
      const { store, archive } = await statusOf(next.at);
      assert.ok(store.raft.last_snapshot_index < archive.archived_index, 'a follower kept the log');
      renameSync(`${path}.away`, path);
      assert.equal((await awaitArchived(next.at, 1)).archive.ranges.length, 1);
      assert.equal(await countRows({}), 10);
      const restarted = startNode(t, nodes[at]?.config ?? '');
      Object.assign(nodes[at] ?? {}, { pid: restarted.pid });
      await awaitArchived(at, 1);
    },
  );

  await t.test('beyond the limit of the log, a new timeline begins with a backup', async () => {
    renameSync(path, `${path}.away`);
    const { at } = await cluster.waitForLeader();
    await insert(at, 24, 500_000);
    renameSync(`${path}.away`, path);
    assert.equal((await awaitArchived(at, 2)).archive.ranges.length, 2);
    assert.deepEqual([await countRows({ timeline: 1 }), await countRows({})], [10, 34]);
  });

  await t.test('after a recovery, an index that was reused is ambiguous', async () => {
    const { at } = await cluster.waitForLeader();
    const survivor = nodes[(at + 1) % 3] ?? assert.fail();
    await awaitArchived((at + 1) % 3, 2);
    await eventually('the survivor has all rows', async () => {
      const [row] = await cluster.query((at + 1) % 3, 'SELECT count(*) FROM t', 'none');
      return row?.[0] === 34;
    });
    await killPid(survivor.pid, 'SIGKILL');
    await insert(at, 20);
    await awaitArchived(at, 2);
    for (const { pid } of nodes) if (pid !== survivor.pid) await killPid(pid, 'SIGKILL');
    const inspect = async (data = ''): Promise<string> => {
      const { code, stdout, stderr } = await stockade(['recover', data]);
      assert.equal(code, 0, stderr);
      return stdout;
    };
    assert.match(await inspect(nodes[at]?.data), /The backup store is not ahead/);
    renameSync(path, `${path}.away`);
    assert.match(await inspect(survivor.data), /store was not checked.*no such directory/);
    renameSync(`${path}.away`, path);
    const recovery = await stockade([
      'recover',
      survivor.data,
      '--voters',
      survivor.name,
      '--apply',
    ]);
    assert.equal(recovery.code, 0, recovery.stderr);
    const recovered = startNode(t, survivor.config);
    const before = (await awaitArchived((at + 1) % 3, 3)).store.raft.applied_index + 1;
    await assert.rejects(countRows({ before }), refusal('not_found', /timelines 2 and 3/));
    assert.deepEqual([await countRows({ timeline: 2 }), await countRows({})], [54, 34]);
    assert.match(recovery.stdout, /store is ahead.*replaces all writes since the recovery/s);
    const [, command = ''] = /^ {2}stockade (restore .*)$/m.exec(recovery.stdout) ?? [];
    const saving = await stockade(command.split(' '), directory);
    assert.match(saving.stderr, / 54 rows.*saved to timeline-2\.sqlite/s);

    // A neutralized entry ends the timeline too.
    await insert((at + 1) % 3, 2);
    await awaitArchived((at + 1) % 3, 3);
    await killAndWait(recovered, 'SIGTERM');
    mkdirSync(join(survivor.data, `raft.before-neutralize-${before}`));
    startNode(t, survivor.config);
    const { alarms } = await awaitArchived((at + 1) % 3, 4);
    assert.ok(!alarms.some(({ name }) => name === 'archive_forked'), 'no new timeline was a fork');
  });
});
