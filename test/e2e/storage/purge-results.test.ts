// A purge erases the results that are stored for repeats, and keeps the keys.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { gunzipSync } from 'node:zlib';
import { runNodes } from '#test/clients/javascript/nodes.ts';
import { Relay } from '#test/clients/javascript/relay.ts';
import { optionsOf } from '#test/clients/javascript/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, steadyElectionMs } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { type Post, sendAttempt } from '#test/http/hrana/repeatable-client.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import { createEntriesSql } from '#test/orms/traffic.ts';
import { filesWith } from '#test/support/secret-files.ts';

process.umask(0o077);

const address = 'erased@example.com';

/** An election would fail a purge. */
const prepare = async (t: TestContext, settings = ''): Promise<Cluster> => {
  await installWithPrisma();
  const steady = `raft: { electionMs: ${steadyElectionMs} }\n`;
  const cluster = await Cluster.withoutNodes(3, steady + settings);
  t.after(() => cluster.remove());
  return cluster;
};

const purge = async (cluster: Cluster): Promise<string> => {
  const args = ['purge', '--force', '--data', cluster.node(0).directory];
  return (await cluster.command(args).expectExit()).stdout;
};

/**
 * Stores and deletes the address with Prisma, and adds a row that the same request would delete.
 * The result sends that request again to a node, with some other headers, and returns its codes.
 */
const deleteWithPrisma = async (cluster: Cluster) => {
  await cluster.execute(0, [createEntriesSql]);
  using relay = await Relay.start(cluster);
  const options = JSON.stringify({ ...optionsOf(cluster), urls: [relay.url] });
  await promisify(execFile)(process.execPath, [join(clients, 'erase.mjs'), options, address]);
  await cluster.execute(0, ["INSERT INTO Entry (id, call) VALUES (1, 'successor')"]);
  const [request, pipeline] = relay.find(/DELETE/);
  const original = request.headers as Record<string, string>;
  return async (at: number, changes: Record<string, string>): Promise<string> => {
    const post: Post = (body, headers) => cluster.request(at, '/v3/repeatable', { body, headers });
    return (await sendAttempt(post, String(pipeline), { ...original, ...changes })).codes;
  };
};

const asRepeat = { 'stockade-repeat': '1', 'stockade-attempt': '2' };

const assertSuccessorStays = async (cluster: Cluster): Promise<void> => {
  for (const at of cluster.indexes)
    assert.deepEqual(await cluster.queryReplica(at, 'SELECT call FROM Entry'), [['successor']]);
};

const hasAddress = (cluster: Cluster): readonly boolean[] =>
  cluster.indexes.map((at) => filesWith([address], cluster.node(at).directory).length > 0);

test("after Prisma's delete() and a purge, no node and no new backup has the row", async (t) => {
  const directory = temporaryDirectory(t);
  const [store, storeFile] = [join(directory, 'store'), join(directory, 'store.json')];
  mkdirSync(store);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }));
  const backups = `backup: { auto: { store: '${storeFile}', interval: 1h, drillInterval: 'off' } }\n`;
  const cluster = await prepare(t, backups);
  await runNodes(cluster, cluster.indexes);
  await cluster.transferTo(0);
  const resend = await deleteWithPrisma(cluster);

  const output = await purge(cluster);
  assert.match(output, /^n1: purged\nn2: purged\nn3: purged\n/);
  const index = Number(/before entry (\d+)/.exec(output)?.[1]);
  await eventually('the backup is stored', async () => {
    const { backups } = JSON.parse((await cluster.request(0, '/status')).text);
    return backups.last_stored?.index >= index && backups.running === null;
  });
  // A running backup removes files, on which the search would fail.
  assert.deepEqual(hasAddress(cluster), [false, false, false]);
  const names = readdirSync(store).filter((name) => name.endsWith('.sqlite.gz'));
  const newest = gunzipSync(readFileSync(join(store, names.sort().at(-1) ?? '')));
  assert.deepEqual([newest.includes('successor'), newest.includes(address)], [true, false]);

  assert.equal(await resend(1, asRepeat), 'RESULT_LOST ok');
  await assertSuccessorStays(cluster);
  // Only its key has kept the request from deleting the successor.
  assert.equal(await resend(1, { 'idempotency-key': 'another' }), 'ok ok');
  assert.deepEqual(await cluster.queryReplica(0, 'SELECT call FROM Entry'), []);

  // This key has the form that the server gives to those of our clients.
  const headers = { 'idempotency-key': 'customer/0' };
  await cluster.request(0, '/db/execute', { body: '["DELETE FROM Entry WHERE 0"]', headers });
  assert.match(await purge(cluster), /n1: purged, except.*keys that applications chose.*\(1\)/s);
});

test(
  'a leader of the previous release purges all members, and no leader applies a repeat',
  requiresCommit(previousRelease),
  async (t) => {
    const cluster = await prepare(t, keysOff);
    const old = programOfCommit(previousRelease);
    await Promise.all([runNodes(cluster, [0, 1]), runNodes(cluster, [2], old)]);
    await cluster.transferTo(2);
    const resend = await deleteWithPrisma(cluster);
    // It would name the members that do not announce `erases-results`.
    assert.match(await purge(cluster), /^n1: purged\nn2: purged\nn3: purged\n/);
    assert.deepEqual(hasAddress(cluster), [false, false, false]);

    for (const leader of [2, 0]) {
      await cluster.transferTo(leader);
      assert.equal(await resend(2, asRepeat), 'RESULT_LOST ok');
    }
    await assertSuccessorStays(cluster);
    await assertReplicasMatch(cluster);
  },
);
