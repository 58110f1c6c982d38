// A cluster that 1.7 made keeps its foreign keys, and the writes of its read replicas, although
// both defaults have changed: in an upgrade, on an empty node that joins, and in a rebuild.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { programOfCommit, releaseWithKeysOff } from '#test/e2e/support/old-release.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { type Cluster, waitUntilReady } from '#test/harness/cluster.ts';
import {
  emptyClusterAt,
  makeLoginsFast,
  prepareEmptyCluster,
  runFirst,
  runVoter,
  startAdmit,
  startJoin,
} from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

/** The options with which a node archives to a directory. */
const archivingTo = (path: string): readonly string[] => {
  writeFileSync(`${path}.json`, JSON.stringify({ type: 'directory', path }));
  return [`--backup.auto.store=${path}.json`, '--backup.auto.interval=1h'];
};

/** Whoever has keys in 1.7 has asked for them, so a REPLACE cascades. */
const assertKeys = async (cluster: Cluster, at: number, areOn: boolean): Promise<void> => {
  await cluster.execute(at, [
    'DELETE FROM child; REPLACE INTO parent VALUES (1); INSERT INTO child VALUES (1)',
    'REPLACE INTO parent VALUES (1)',
  ]);
  assert.deepEqual(await cluster.queryReplica(at, 'SELECT count(*) FROM child'), [[areOn ? 0 : 1]]);
  assert.deepEqual(await cluster.query(at, 'PRAGMA foreign_keys', 'none'), [[Number(areOn)]]);
  const shell = ['shell', 'PRAGMA foreign_keys', ...cluster.loginOptions(at)];
  const { stdout } = await cluster.command(shell).expectExit();
  assert.equal(stdout, `${Number(areOn)}\n`);
};

/** The same nodes twice: as the old release runs them, and as this one does. */
const prepareNodes = async (t: TestContext) => {
  const empty = await prepareEmptyCluster();
  const place = { directory: empty.directory, portBase: empty.portBase, keepsAlive: true };
  const launch = { program: programOfCommit(releaseWithKeysOff) };
  const old = emptyClusterAt({ ...place, nodeCount: 3, nodeOptionsOf: () => ({ launch }) });
  const current = emptyClusterAt({ ...place, nodeCount: 4 });
  t.after(async () => {
    await old.stop();
    await current.remove();
  });
  return { old, current };
};

const upgradeAndRebuild = async (t: TestContext, areOn: boolean): Promise<void> => {
  const directory = temporaryDirectory(t);
  const [store, oldStore] = [join(directory, 'store'), join(directory, 'old-store')];
  mkdirSync(store);
  writeFileSync(join(store, 'stockade-store'), '');
  const settings = archivingTo(store);
  const { old, current } = await prepareNodes(t);

  const first = old.node(0);
  const place = ['--data', first.directory, '--advertise', first.host, ...first.portOptions];
  const keys = areOn ? ['--foreign-keys'] : [];
  await first.command(['init', '--name', first.name, ...place, ...keys]).expectExit();
  makeLoginsFast(first);
  await first.serve(...settings);
  const statusOf = async () => JSON.parse((await old.request(0, '/status')).text);
  await eventually('a backup is stored', async () => (await statusOf()).backups.last_stored);
  await old.execute(0, [
    'CREATE TABLE parent(id PRIMARY KEY)',
    'CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE)',
  ]);
  await assertKeys(old, 0, areOn);
  await eventually('no write waits', async () => (await statusOf()).archive.lag_entries === 0);
  await first.stop();
  cpSync(store, oldStore, { recursive: true });
  await first.serve(...settings);
  const { tokens } = await startAdmit(old, 0, ['n2', 'n3']);
  await Promise.all(tokens.map((token, at) => runVoter(old, at + 1, token, ...settings)));

  const load = await RecordedLoad.start(old, 1);
  t.after(() => load.stop());
  await load.waitForProgress('the nodes are old', 10);
  await Promise.all(old.indexes.map((at) => old.node(at).stop()));
  await Promise.all(old.indexes.map((at) => current.node(at).serve(...settings)));
  for (const at of old.indexes) {
    await waitUntilReady(current, at);
    await current.transferTo(at);
    await assertKeys(current, at, areOn);
  }
  const [token = ''] = (await startAdmit(current, 0, ['n4'])).tokens;
  await runVoter(current, 3, token, ...settings);
  await current.transferTo(3);
  await assertKeys(current, 3, areOn);
  await load.waitForProgress('the empty node leads', 10);
  await load.verify();
  await assertReplicasMatch(current);
  await current.stop();

  const empty = await prepareEmptyCluster();
  const rebuilt = emptyClusterAt({
    directory: empty.directory,
    portBase: empty.portBase,
    nodeCount: 2,
  });
  t.after(() => rebuilt.remove());
  await runFirst(rebuilt, ...archivingTo(oldStore), '--backup.auto.rebuild=true');
  assert.deepEqual(await rebuilt.query(0, 'SELECT count(*) FROM child'), [[areOn ? 0 : 1]]);
  const [replicaToken = ''] = (await startAdmit(rebuilt, 0, ['n2'], ['--read-replica'])).tokens;
  await startJoin(rebuilt.node(1), replicaToken).waitForOutput(/^n2 is a member/m);
  await waitUntilReady(rebuilt, 1);
  await assertKeys(rebuilt, 1, areOn);
  await assertReplicasMatch(rebuilt);
};

const needsRelease = requiresCommit(releaseWithKeysOff);

test('a cluster of 1.7 keeps its keys off', needsRelease, (t) => upgradeAndRebuild(t, false));

test('a cluster of 1.7 keeps its keys on', needsRelease, (t) => upgradeAndRebuild(t, true));
