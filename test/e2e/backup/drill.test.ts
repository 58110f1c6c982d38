// The restore drill and the requests of an idle cluster, with three nodes.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import type { ArchiveStatus } from '#cluster/peers/peer-calls.ts';
import { restoreFrom } from '#test/backup/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

interface Status {
  readonly store: { readonly raft: { readonly applied_index: number } };
  readonly archive: ArchiveStatus;
  readonly backups: { readonly drill: { readonly last_success: { checked: string } | null } };
}

test('a cluster with an archive', async (t) => {
  const directory = temporaryDirectory(t);
  const [path, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(path);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path }));
  // An election would add an entry while the test shows that nothing is stored.
  const cluster = await Cluster.startWith(
    `backup:\n  auto:\n    store: '${storeFile}'\n    interval: 1h\n    drillInterval: 5s\n` +
      `raft:\n  electionMs: ${steadyElectionMs}\n`,
  );
  t.after(() => cluster.remove());
  const { at } = await cluster.waitForLeader();
  const statusOf = async (node: number) => (await cluster.request(node, '/status')).json as Status;
  const writeAndArchive = async (sql: string): Promise<number> => {
    await cluster.execute(at, [sql]);
    return eventually('the write can be restored', async () => {
      const { store, archive } = await statusOf(at);
      const index = store.raft.applied_index;
      return archive.ranges.at(-1)?.last_index === index && index;
    });
  };
  await writeAndArchive('CREATE TABLE t(a)');

  await t.test('runs a drill, which a follower reports too', async () => {
    const follower = (at + 1) % 3;
    const { checked } = await eventually('a drill has succeeded', async () => {
      return (await statusOf(follower)).backups.drill.last_success;
    });
    assert.equal(checked, 'restore');
    const { text } = await cluster.request(follower, '/metrics');
    assert.match(text, /^stockade_backup_drill_last_success_timestamp_seconds [1-9]\d{9}/m);
    assert.match(text, /^stockade_backup_drill_restored 1$/m);
  });

  await t.test('stores nothing for strong reads, until a write follows', async () => {
    const segments = () => readdirSync(path).filter((name) => name.startsWith('stockade-log-'));
    const [index, before] = [await writeAndArchive('INSERT INTO t VALUES(1)'), segments()];
    for (let read = 1; read <= 3; read++) {
      await cluster.query(at, 'SELECT * FROM t', 'strong');
      await eventually('the archiver has seen the read', async () => {
        const { store, archive } = await statusOf(at);
        return store.raft.applied_index >= index + read && archive.lag_entries === 0;
      });
    }
    assert.deepEqual(segments(), before);
    const last = await writeAndArchive('INSERT INTO t VALUES(2)');
    const source = { store: openDirectoryStore(path, systemFiles), identities: [] };
    const restored = await restoreFrom(t, source, {});
    assert.deepEqual([restored.index, restored.rows], [last, 2]);
  });
});
