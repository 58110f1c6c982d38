// Data format 3, in a new cluster and in one of 1.0, which shares no cluster with this build. The
// upgrade runs only if STOCKADE_UPGRADE_FROM names the commit or tag of that release.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { openAdminClient } from '#cli/cluster/admin-client.ts';
import type { FormatStatus } from '#cluster/membership/format-switch.ts';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { programOfCommit } from '#test/e2e/support/old-release.ts';
import { RecordedLoad } from '#test/e2e/support/recorded-load.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { stockadeProgram } from '#test/support/programs.ts';
import { filesWith, secretsIn } from '#test/support/secret-files.ts';

const oldCommit = process.env['STOCKADE_UPGRADE_FROM'];
const options = {
  skip: oldCommit === undefined && 'it needs an old release: see docs/internals/testing.md',
};

interface Store {
  readonly format?: FormatStatus;
  readonly denied: readonly { readonly serial?: string }[];
  readonly raft: { readonly last_log_index: number; readonly last_snapshot_index: number };
}

test('a new cluster has format 3, although one member has never connected', async (t) => {
  const cluster = await Cluster.withoutNodes(3);
  t.after(() => cluster.remove());
  await Promise.all([0, 1].map((at) => cluster.node(at).serve()));
  for (const at of [0, 1]) {
    const { json } = await cluster.request(at, '/status?key=store.format');
    assert.partialDeepStrictEqual(json, { version: 3 });
  }
});

test('an upgrade of the data format loses no write, user or denial', options, async (t) => {
  const old = programOfCommit(oldCommit ?? '');
  const cluster = await Cluster.startFromNothing(3, ['--no-restart'], old);
  t.after(() => cluster.remove());
  const { nodes } = cluster.file;
  const nodeAt = (at: number) => nodes[at] ?? assert.fail();
  const pids = nodes.map(({ pid }) => pid);
  for (const { config } of nodes)
    appendFileSync(config, `raft:\n  electionMs: ${steadyElectionMs}\n`);
  const load = await RecordedLoad.start(cluster, 1);
  t.after(() => load.stop());

  const storeOf = async (at: number): Promise<Store> =>
    ((await cluster.request(at, '/status')).json as { readonly store: Store }).store;
  const generationOf = (at: number) => readFileSync(join(nodeAt(at).data, 'db', 'CURRENT'), 'utf8');
  const users: { readonly name: string; readonly password: string }[] = [];
  const serials: string[] = [];
  const authFile = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as object[];
  const addUserAndDenial = async (at: number): Promise<void> => {
    const user = { name: `user${users.length}`, password: `the password of ${users.length}` };
    const deny = [{ name: '', serial: `ABC${serials.length}`, issuer: '' }];
    const password = hashPassword(user.password, bcryptCostMin);
    authFile.push({ username: user.name, password, perms: ['query'] });
    using client = await openAdminClient(nodeAt(at).data);
    await eventually('the user and the denial are added', () =>
      Promise.all([
        client.node.setUsers({ text: JSON.stringify(authFile) }),
        client.node.deny({ deny, lift: [], reason: '' }),
      ]).catch(() => undefined),
    );
    users.push(user);
    serials.push(...deny.map(({ serial }) => serial));
  };
  const assertNothingLost = async (at: number): Promise<void> => {
    const denied = (await storeOf(at)).denied.map(({ serial }) => serial);
    assert.deepEqual(denied, serials);
    for (const user of users) {
      const response = await cluster.request(at, '/db/query?level=none&q=SELECT+1', { user });
      assert.equal(response.status, 200, `${user.name} on node ${at}: ${response.text}`);
    }
  };
  const compactBeyond = (at: number, index: number) =>
    eventually('the log is compacted', async () => {
      await cluster.request(at, '/snapshot?trailing_logs=1', { method: 'POST' });
      return (await storeOf(at)).raft.last_snapshot_index > index;
    });
  const start = async (at: number, program: string): Promise<void> => {
    pids[at] = startNode(t, nodeAt(at).config, 'ignore', program).pid ?? 0;
    t.diagnostic(`node ${at} starts with the ${program === old ? 'old' : 'new'} release`);
    await eventually(`node ${at} is ready`, async () => {
      return (await cluster.request(at, '/readyz').catch(() => undefined))?.status === 200;
    });
  };
  const stop = (at: number) => killPid(pids[at] ?? assert.fail(), 'SIGINT');
  /** Starts a stopped node, which needs a snapshot from `leader` with a new user and denial. */
  const startBehind = async (at: number, program: string, leader: number): Promise<void> => {
    const generation = generationOf(at);
    using client = await openAdminClient(nodeAt(leader).data);
    await eventually(`node ${leader} leads`, () =>
      client.node.transfer(nodeAt(leader).name).catch(() => undefined),
    );
    await addUserAndDenial(leader);
    const { last_log_index: index } = (await storeOf(leader)).raft;
    for (const other of [0, 1, 2]) if (other !== at) await compactBeyond(other, index);
    await start(at, program);
    await eventually('a snapshot is installed', async () => generationOf(at) !== generation);
    await eventually('it has caught up', async () => {
      return (await storeOf(at)).denied.length === serials.length;
    });
    await load.waitForProgress(`node ${at} is back`, 10);
    await assertNothingLost(at);
  };
  const filesWithSecrets = (at: number) =>
    filesWith(secretsIn(JSON.stringify(authFile)), join(nodeAt(at).data, 'db'));
  const assertCleared = async (...indexes: readonly number[]): Promise<void> => {
    for (const at of indexes) {
      await eventually('it has switched', async () => (await storeOf(at)).format?.database_cleared);
      assert.deepEqual(filesWithSecrets(at), []);
    }
  };

  await addUserAndDenial(2);
  await load.waitForProgress('all nodes are old', 10);
  await Promise.all([0, 1].map(stop));
  for (const at of [0, 1, 2]) assert.notDeepEqual(filesWithSecrets(at), []);
  await Promise.all([0, 1].map((at) => start(at, stockadeProgram)));
  // The switch does not wait for the member that is left behind.
  await assertCleared(0, 1);
  await eventually('the old node logs why it is refused', async () =>
    readFileSync(join(nodeAt(2).data, '../node.log'), 'utf8').includes('peer_outdated: '),
  );
  await stop(2);
  await startBehind(2, stockadeProgram, 1);
  await assertCleared(0, 1, 2);

  // The old release refuses the directory. A snapshot of the new format brings its users.
  await stop(0);
  const refused = spawnSync(process.execPath, [old, 'run', '--config', nodeAt(0).config]);
  assert.equal(refused.status, 5);
  assert.match(String(refused.stderr), /identity.json has format version 3/);
  await startBehind(0, stockadeProgram, 1);
  await assertCleared(0, 1, 2);
  for (const at of [0, 1, 2]) await assertNothingLost(at);
  await load.verify();
  t.diagnostic(JSON.stringify(load.counts));
  await assertReplicasMatch(cluster);
});
