// Scheduled backups across leadership transfers.
import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { steadyElectionMs } from '#test/harness/cluster.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

interface Status {
  readonly store: { readonly leader: { readonly node_id: string } };
  readonly backups: {
    readonly runs: { readonly stored: number; readonly unchanged: number; readonly failed: number };
    readonly newest: string | null;
  };
}

interface Manifest {
  readonly node: string;
  readonly content: string;
  readonly index: number;
}

const allNodes = [0, 1, 2] as const;

/** The complete backups in the store, oldest first. */
const storedManifests = (directory: string): readonly Manifest[] => {
  const names = readdirSync(directory).sort();
  const manifestNames = names.filter((name) => name.endsWith('.json'));
  const bodies = names.filter((name) => name.endsWith('.sqlite.gz')).length;
  assert.ok(
    bodies <= manifestNames.length + 1,
    `at most one backup is in progress: ${names.join(' ')}`,
  );
  return manifestNames.map(
    (name) => JSON.parse(readFileSync(join(directory, name), 'utf8')) as Manifest,
  );
};

test('across three leaders, only the leader takes backups, and only after a change', async (t) => {
  const nodes = await prepareBootstrap(3);
  t.after(() => nodes.remove());
  const store = join(nodes.directory, '..', 'store');
  mkdirSync(store);
  const storeFile = join(nodes.directory, '..', 'store.json');
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }));
  const extraArgs = [
    '--backup.auto.store',
    storeFile,
    '--backup.auto.interval',
    '1s',
    // Leadership must change only on request.
    '--raft.electionMs',
    String(steadyElectionMs),
  ];
  const start = (at: number): RunningCommand =>
    nodes.node(at).start(...bootstrapOptions(nodes), ...extraArgs);
  const runs = allNodes.map(start);
  for (const run of runs) await run.waitForOutput(/"msg":"serving"/);

  const statusOf = async (at: number): Promise<Status> =>
    JSON.parse(await nodes.responseText(at, '/status')) as Status;
  const leaderAmong = (observers: readonly number[]): Promise<number> =>
    eventually('the nodes agree on a leader', async () => {
      const leaders = await Promise.all(
        observers.map(async (at) => (await statusOf(at)).store.leader),
      );
      const [first] = leaders;
      const at = Number(first?.node_id.slice(1)) - 1;
      return observers.includes(at) && leaders.every((one) => one.node_id === first?.node_id)
        ? { at }
        : undefined;
    }).then(({ at }) => at);
  const unchangedAt = async (at: number): Promise<number> =>
    (await statusOf(at)).backups.runs.unchanged;
  const waitForSkippedBackup = async (at: number): Promise<void> => {
    const before = await unchangedAt(at);
    await eventually(`n${at + 1} skips a backup of unchanged data`, async () => {
      return (await unchangedAt(at)) > before;
    });
  };
  const waitForNewestAt = (follower: number, leader: number) =>
    eventually(`n${follower + 1} knows the newest backup`, async () => {
      const newestIn = async (at: number, path: string) =>
        /"newest":"[^"]+"/.exec(await nodes.responseText(at, path))?.[0];
      const newest = await newestIn(leader, '/status');
      return newest !== undefined && newest === (await newestIn(follower, '/cluster'));
    });
  const authors: string[] = [];
  const writeAndAwaitBackup = async (at: number, sql: string): Promise<void> => {
    authors.push(`n${at + 1}`);
    await nodes.responseText(at, '/db/execute', JSON.stringify([sql]));
    await eventually(`backup ${authors.length} by n${at + 1}`, () =>
      Promise.resolve(storedManifests(store).length >= authors.length),
    );
    await waitForSkippedBackup(at);
    assert.deepEqual(
      storedManifests(store).map(({ node }) => node),
      authors,
    );
  };

  const first = await leaderAmong(allNodes);
  // The empty database is backed up too.
  await eventually('the empty database is backed up', () =>
    Promise.resolve(storedManifests(store).length === 1),
  );
  authors.push(`n${first + 1}`);
  await waitForSkippedBackup(first);
  await writeAndAwaitBackup(first, 'CREATE TABLE t(a)');
  await waitForNewestAt((first + 1) % 3, first);

  await runs[first]?.stop('SIGKILL');
  const second = await leaderAmong(allNodes.filter((at) => at !== first));
  await waitForSkippedBackup(second);
  assert.equal(
    storedManifests(store).length,
    authors.length,
    'a leader change does not cause a backup',
  );
  await writeAndAwaitBackup(second, 'INSERT INTO t VALUES(1)');

  runs[first] = start(first);
  await runs[first]?.waitForOutput(/"msg":"serving"/);
  // Leadership is not transferred to a node that is still catching up.
  await eventually('the first node is the leader again', async () => {
    if ((await leaderAmong(allNodes)) === first) return true;
    await nodes.responseText(second, '/leader?wait', JSON.stringify({ id: `n${first + 1}` }));
    return undefined;
  });
  await waitForSkippedBackup(first);
  await writeAndAwaitBackup(first, 'INSERT INTO t VALUES(2)');

  const contents = new Set(storedManifests(store).map(({ content }) => content));
  assert.equal(contents.size, authors.length);
  const follower = allNodes.find((at) => at !== first && at !== second) ?? 0;
  const { runs: runCounts, newest } = (await statusOf(follower)).backups;
  assert.deepEqual(
    [runCounts, newest],
    [{ stored: 0, unchanged: 0, deferred: 0, failed: 0 }, null],
  );
});
