// Scheduled backups, bootstrapping from a backup, and the restore procedure of
// docs/guides/restoring.md.
import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { documentedArgs } from '#test/e2e/support/documented-commands.ts';
import { contentHashes } from '#test/e2e/support/writes.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { initFirst, prepareEmptyCluster, startAdmit, startJoin } from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

interface BackupStatus {
  readonly backups: {
    readonly runs: { readonly stored: number; readonly unchanged: number; readonly failed: number };
    readonly last_stored: { readonly name: string; readonly content: string } | null;
    readonly last_failure: { readonly error: string } | null;
  };
  readonly alarms: readonly { readonly name: string }[];
}

const statusOf = async (cluster: Cluster, at: number): Promise<BackupStatus> =>
  JSON.parse((await cluster.request(at, '/status')).text) as BackupStatus;

/** Prepares the first node without starting it, with more settings. */
const initFirstNode = async (cluster: Cluster, settings: string): Promise<void> =>
  appendFileSync((await initFirst(cluster)).config, settings);

/** Joins `n2` and waits until both nodes are ready. */
const joinSecondNode = async (cluster: Cluster): Promise<void> => {
  const { tokens } = await startAdmit(cluster, 0, ['n2']);
  await startJoin(cluster.node(1), tokens[0] ?? '').waitForOutput(/member/);
};

const rows = async (cluster: Cluster, at: number) =>
  (await cluster.tryQuery(at, 'SELECT count(*), sum(a) FROM t', 'linearizable')).text;

test('scheduled backups can seed a new cluster and restore an existing one', async (t) => {
  const [first, second] = [await prepareEmptyCluster(), await prepareEmptyCluster()];
  for (const cluster of [first, second]) t.after(() => cluster.remove());
  const server = await S3Server.start(t);
  const storeFile = join(first.directory, 'store.json');
  writeFileSync(join(first.directory, 'ca.pem'), server.ca);
  writeFileSync(storeFile, JSON.stringify(server.settings({ ca: 'ca.pem', prefix: 'prod' })));
  const denyAccess = () => ({ status: 403, code: 'AccessDenied' });
  let content = '';

  await t.test(
    'an inaccessible store raises an alarm, and backups resume once it is accessible',
    async () => {
      server.fault = denyAccess;
      const auto = `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 1s\n    keep: 2\n    keepFor: 1s\n`;
      await initFirstNode(first, auto);
      await first.node(0).serve();
      await first.execute(0, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(1),(2)']);
      const failing = await eventually('the alarm is raised', async () => {
        const status = await statusOf(first, 0);
        return status.alarms.some(({ name }) => name === 'archive_failed') && status;
      });
      assert.match(JSON.stringify(failing.alarms), /AccessDenied.*under the prefix/);
      assert.doesNotMatch(JSON.stringify(failing), /test\/secret/);
      server.fault = ({ url }) => (url.includes('.sqlite') ? denyAccess() : undefined);
      const { backups } = await eventually('a backup fails', async () => {
        const status = await statusOf(first, 0);
        return status.alarms.some(({ name }) => name === 'backup_failed') && status;
      });
      assert.match(backups.last_failure?.error ?? '', /AccessDenied.*under the prefix/);
      const metrics = (await first.request(0, '/metrics')).text;
      assert.match(metrics, /stockade_backup_runs_total\{result="failed"\} [1-9]/);
      await first.stop();
      server.fault = () => undefined;
    },
  );

  await t.test('a backup is taken only after a change, and two are retained', async () => {
    const run = await first.node(0).serve();
    const waitForBackup = (count: number) =>
      eventually(`backup ${count}`, async () => {
        // A stalled machine may have raised a temporary alarm.
        const { backups, alarms } = await statusOf(first, 0);
        return alarms.length === 0 && backups.runs.stored === count && backups.last_stored;
      });
    // It comes a whole interval, and so a whole period of retention, after the last backup.
    const waitForSkippedBackup = async (): Promise<void> => {
      const skipped = async () => (await statusOf(first, 0)).backups.runs.unchanged;
      const before = await skipped();
      await eventually('unchanged data is skipped', async () => (await skipped()) > before);
    };
    await waitForBackup(1);
    for (const count of [2, 3]) {
      await waitForSkippedBackup();
      await first.execute(0, [`INSERT INTO t VALUES(${count})`]);
      await waitForBackup(count);
    }
    const { backups } = await statusOf(first, 0);
    content = backups.last_stored?.content ?? '';
    assert.deepEqual(await contentHashes(first, 1), [content], 'the backup matches the replicas');
    const metrics = (await first.request(0, '/metrics')).text;
    assert.match(metrics, /stockade_backup_runs_total\{result="stored"\} 3\n/);
    assert.match(metrics, /stockade_backup_newest_timestamp_seconds 1\d{9}(\.\d+)?\n/);
    await waitForSkippedBackup();
    const objects = [...server.objects.keys()].filter((key) => key.includes('.sqlite'));
    assert.equal(objects.length, 4, 'two backups and their manifests exist');
    await run.waitForOutput(/backup stored and verified/);
    assert.doesNotMatch(run.stderr, /test\/secret/);
    const listed = await stockade(['backups', '--store', storeFile]);
    assert.equal(listed.stdout.match(/\.sqlite\.gz$/gm)?.length, 2, listed.stdout + listed.stderr);
    await first.stop();
  });

  await t.test(
    'a new cluster restores the backup exactly once, even if it is killed meanwhile',
    async () => {
      const from = `restore:\n  auto:\n    store: '${storeFile}'\n`;
      await initFirstNode(second, from);
      server.fault = denyAccess;
      const refused = second.node(0).start();
      assert.equal(await refused.waitForExit(), 1, refused.stderr);
      assert.match(refused.stderr, /AccessDenied/);
      assert.equal(existsSync(second.node(0).pathOf('data', 'raft')), false, 'nothing was created');
      server.fault = () => undefined;
      const killed = second.node(0).start();
      await killed.waitForOutput(/fetched and verified the backup to restore/);
      await killed.stop('SIGKILL');
      const run = await second.node(0).serve();
      assert.match(killed.stderr + run.stderr, /the cluster was initialized from a backup/);
      assert.match(await rows(second, 0), /\[\[4,8\]\]/);
      await eventually('the fetch process has removed its files', () =>
        Promise.resolve(readdirSync(second.node(0).pathOf('data', 'backups')).length === 0),
      );
      await joinSecondNode(second);
      await eventually('the follower has the restored data', async () =>
        /\[\[4,8\]\]/.test(await rows(second, 1)),
      );
      assert.deepEqual(await contentHashes(second, 2), [content, content]);
      await second.execute(0, ['DELETE FROM t']);
      await run.stop();
      const restarted = await second.node(0).serve();
      assert.doesNotMatch(restarted.stderr, /initialized from a backup/);
      // The other node may have been the leader, and may be ahead of this one.
      assert.deepEqual(await second.query(0, 'SELECT count(*) FROM t', 'linearizable'), [[0]]);
    },
  );

  await t.test('the documented procedure restores from the store into new nodes', async () => {
    const values = { STORE: storeFile, NODE: second.node(0).directory };
    const listed = await stockade(documentedArgs('list-backups', values));
    assert.match(listed.stdout, /stockade-\d{8}T\d{6}\.\d{3}Z-/, listed.stderr);
    const result = await stockade(documentedArgs('restore-backup', values));
    assert.equal(result.code, 0, result.stderr);
    assert.match(result.stderr, /is downloaded and verified[\s\S]*is loaded/);
    await eventually('both nodes have the restored data', async () =>
      /\[\[4,8\]\]/.test(await rows(second, 1)),
    );
    assert.deepEqual(await contentHashes(second, 2), [content, content]);
  });

  await t.test(
    'a compressed file is restored directly, and a damaged one changes nothing',
    async () => {
      const [name = ''] = [...server.objects.keys()]
        .filter((key) => key.endsWith('.sqlite.gz'))
        .sort();
      const file = join(second.directory, 'old.sqlite.gz');
      writeFileSync(file, server.objects.get(name) ?? '');
      const args = (path: string) =>
        documentedArgs('restore-file', { FILE: path, NODE: second.node(0).directory });
      assert.equal((await stockade(args(file))).code, 0);
      assert.match(await rows(second, 0), /\[\[3,5\]\]/, 'the older of the two');
      const bytes = readFileSync(file);
      bytes.writeUInt8(bytes.readUInt8(bytes.length - 9) ^ 1, bytes.length - 9);
      writeFileSync(file, bytes);
      assert.equal((await stockade(args(file))).code, 1);
      assert.match(await rows(second, 0), /\[\[3,5\]\]/);
      const snapshot = await stockade(['snapshot', '--server', second.node(0).directory]);
      assert.equal(snapshot.code, 0, snapshot.stderr);
      assert.match(snapshot.stdout, /the log is compacted/);
      const reaped = await stockade(['reap', '--server', second.node(0).directory]);
      assert.match(reaped.stdout, /^\{"snapshots_reaped":\d+,"wals_checkpointed":\d+\}\n$/);
    },
  );

  await t.test(
    "rqlite's data and users are imported: a file in WAL mode, SQL, an auth file",
    async () => {
      const scratchPath = (name: string): string => join(second.directory, name);
      const database = new Database(scratchPath('rqlite.db'));
      database.pragma('journal_mode = WAL');
      database.exec(
        "CREATE TABLE foo(id INTEGER PRIMARY KEY, name TEXT); INSERT INTO foo VALUES(1, 'fiona')",
      );
      database.close();
      const users = [
        { username: 'bob', password: 'secret1', perms: ['execute', 'query'] },
        { username: 'root', password: 'secret2', perms: ['all'] },
        { username: '*', perms: ['status', 'ready'] },
      ];
      writeFileSync(scratchPath('rqlite-auth.json'), JSON.stringify(users));
      const targetArgs = ['--force', '--server', second.node(0).directory];
      const auth = ['--auth', scratchPath('rqlite-auth.json'), '--file', scratchPath('auth.json')];
      const withoutForce = await stockade(['import', '--database', scratchPath('rqlite.db')]);
      assert.equal(withoutForce.code, 5, withoutForce.stderr);
      const result = await stockade([
        'import',
        '--database',
        scratchPath('rqlite.db'),
        ...auth,
        ...targetArgs,
      ]);
      assert.equal(result.code, 0, result.stderr);
      assert.match(
        (await second.tryQuery(1, 'SELECT name FROM foo', 'linearizable')).text,
        /fiona/,
      );
      const importedUsers = JSON.parse(readFileSync(scratchPath('auth.json'), 'utf8')) as {
        readonly username: string;
        readonly password?: string;
      }[];
      assert.deepEqual(
        importedUsers.map(({ username }) => username),
        ['bob', 'root', '*'],
      );
      assert.match(importedUsers[0]?.password ?? '', /^\$2[aby]\$/);
      assert.match(result.stderr, /status for anonymous clients was not imported/);
      writeFileSync(
        scratchPath('dump.sql'),
        "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\nCREATE TABLE bar(a);\nINSERT INTO bar VALUES('x');\nCOMMIT;\n",
      );
      const dumped = await stockade([
        'import',
        '--database',
        scratchPath('dump.sql'),
        ...targetArgs,
      ]);
      assert.equal(dumped.code, 0, dumped.stderr);
      assert.match((await second.tryQuery(0, 'SELECT a FROM bar', 'linearizable')).text, /x/);
      writeFileSync(scratchPath('broken.db'), 'SQLite format 3\0 and then nothing');
      const broken = await stockade([
        'import',
        '--database',
        scratchPath('broken.db'),
        ...targetArgs,
      ]);
      assert.equal(broken.code, 1);
      assert.match(broken.stderr, /it is not a database/);
    },
  );
});
