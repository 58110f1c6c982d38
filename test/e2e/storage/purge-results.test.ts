// A purge erases the results that are stored for repeats, and keeps the keys.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { runNodes } from '#test/clients/javascript/nodes.ts';
import { optionsOf } from '#test/clients/javascript/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';
import { Call, fetchMark, type Post } from '#test/http/hrana/repeatable-client.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import { createEntriesSql } from '#test/orms/traffic.ts';
import { filesWith } from '#test/support/secret-files.ts';

process.umask(0o077);

const address = 'erased@example.com';

/** An election would fail a purge. */
const prepare = async (t: TestContext, settings = ''): Promise<Cluster> => {
  const steady = `raft: { electionMs: ${steadyElectionMs} }\n`;
  const cluster = await Cluster.withoutNodes(3, steady + settings);
  t.after(() => cluster.remove());
  return cluster;
};

const postTo =
  (cluster: Cluster, at: number): Post =>
  (body, headers) =>
    cluster.request(at, '/v3/repeatable', { body, headers });

const purge = async (cluster: Cluster): Promise<string> => {
  const args = ['purge', '--force', '--data', cluster.node(0).directory];
  return (await cluster.command(args).expectExit()).stdout;
};

/** Deletes the address as Prisma does, and adds a row that the same request would delete. */
const deleteRepeatably = async (cluster: Cluster): Promise<Call> => {
  await cluster.execute(0, [['INSERT INTO Entry (id, call) VALUES (100, ?)', address]]);
  const mark = await fetchMark(postTo(cluster, 0));
  const call = new Call([execute('DELETE FROM Entry WHERE id = 100 RETURNING *')], { mark });
  assert.match(JSON.stringify(await call.first(postTo(cluster, 0))), new RegExp(address));
  await cluster.execute(0, ["INSERT INTO Entry (id, call) VALUES (100, 'successor')"]);
  return call;
};

const assertSuccessorStays = async (cluster: Cluster): Promise<void> => {
  for (const at of cluster.indexes)
    assert.deepEqual(await cluster.queryReplica(at, 'SELECT call FROM Entry'), [['successor']]);
};

const hasAddress = (cluster: Cluster): readonly boolean[] =>
  cluster.indexes.map((at) => filesWith([address], cluster.node(at).directory).length > 0);

test("after Prisma's delete() and a purge, no node and no new backup has the row", async (t) => {
  await installWithPrisma();
  const directory = temporaryDirectory(t);
  const [store, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(store);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }));
  const backups = `backup: { auto: { store: '${storeFile}', interval: 1h, drillInterval: 'off' } }\n`;
  const cluster = await prepare(t, backups);
  await runNodes(cluster, cluster.indexes);
  await cluster.transferTo(0);
  await cluster.execute(0, [createEntriesSql]);
  const erase = [join(clients, 'erase.mjs'), JSON.stringify(optionsOf(cluster)), address];
  await promisify(execFile)(process.execPath, erase);
  const call = await deleteRepeatably(cluster);

  const output = await purge(cluster);
  assert.match(output, /^n1: purged\nn2: purged\nn3: purged\n/);
  assert.deepEqual(hasAddress(cluster), [false, false, false]);
  const index = Number(/before entry (\d+)/.exec(output)?.[1]);
  await eventually('the backup is stored', async () => {
    const { backups } = JSON.parse((await cluster.request(0, '/status')).text);
    return backups.last_stored?.index >= index;
  });
  const names = readdirSync(store).filter((name) => name.endsWith('.sqlite.gz'));
  const newest = gunzipSync(readFileSync(join(store, names.sort().at(-1) ?? '')));
  assert.deepEqual([newest.includes('successor'), newest.includes(address)], [true, false]);

  assert.equal((await call.repeat(postTo(cluster, 1))).codes, 'RESULT_LOST ok');
  await assertSuccessorStays(cluster);

  // This key has the form that the server gives to those of our clients.
  const headers = { 'idempotency-key': 'customer/0' };
  await cluster.request(0, '/db/execute', { body: '["DELETE FROM Entry WHERE 0"]', headers });
  assert.match(await purge(cluster), /n1: purged, except.*keys that applications chose.*\(1\)/s);
});

test(
  'a purge names a member of the previous release, and no leader applies a repeat',
  requiresCommit(previousRelease),
  async (t) => {
    const cluster = await prepare(t);
    const old = programOfCommit(previousRelease);
    await Promise.all([runNodes(cluster, [0, 1]), runNodes(cluster, [2], old)]);
    await cluster.transferTo(0);
    await cluster.execute(0, [createEntriesSql]);
    const call = await deleteRepeatably(cluster);
    assert.match(await purge(cluster), /results of recent writes.* on n3, until you upgrade/);
    assert.deepEqual(hasAddress(cluster), [false, false, true]);

    assert.equal((await call.repeat(postTo(cluster, 2))).codes, 'RESULT_LOST ok');
    await cluster.transferTo(2);
    assert.equal((await call.repeat(postTo(cluster, 2))).codes, 'ok ok');
    await assertSuccessorStays(cluster);
    await assertReplicasMatch(cluster);
  },
);
