// A voter that has joined goes on with the cluster's backups when it leads, or raises an alarm.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import { startEncryptedStore } from '#test/e2e/infrastructure/encrypted-store.ts';
import { requires } from '#test/e2e/infrastructure/programs.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import {
  prepareEmptyCluster,
  runFirst,
  runVoter,
  startAdmit,
  startJoin,
} from '#test/harness/join.ts';
import { eventually } from '#test/harness/wait.ts';

const succeed = async (...args: readonly string[]): Promise<string> => {
  const { code, stdout, stderr } = await stockade(args);
  assert.equal(code, 0, stdout + stderr);
  return stdout + stderr;
};

const readJson = (path: string) => JSON.parse(readFileSync(path, 'utf8'));
const writeJson = (path: string, value: object): void =>
  writeFileSync(path, JSON.stringify(value), { mode: 0o600 });

const prepare = async (t: TestContext): Promise<Cluster> => {
  const cluster = await prepareEmptyCluster();
  t.after(() => cluster.remove());
  return cluster;
};

const backupsTo = (store: string) => ['--backup.auto.store', store, '--backup.auto.interval', '6h'];

/** Waits until a node's alarm about its store matches. No alarm is an empty text. */
const waitForStoreAlarm = (cluster: Cluster, nodeIndex: number, pattern: RegExp) =>
  eventually(`the alarm matches ${pattern}`, async () => {
    const { alarms } = JSON.parse((await cluster.request(nodeIndex, '/status')).text) as {
      alarms: readonly { name: string; message: string }[];
    };
    return pattern.test(alarms.find(({ name }) => name === 'store_not_shared')?.message ?? '');
  });

const check = async (cluster: Cluster, nodeIndex: number): Promise<string> =>
  (await stockade(['check', '--config', cluster.node(nodeIndex).config])).stdout;

/** Lets n2 lead and take a write, and waits until a restore from n1's store has it. */
const assertSecondArchives = async (cluster: Cluster, storeFile: string): Promise<void> => {
  await eventually('n2 leads', async () => {
    await stockade(['transfer', 'n2', '--data', cluster.node(0).directory]);
    return (await cluster.status(0)).store.leader.node_id === 'n2';
  });
  await cluster.execute(1, ['CREATE TABLE late (id)']);
  const output = join(cluster.directory, 'restored.sqlite');
  await eventually('a restore has the write', async () => {
    rmSync(output, { force: true });
    const { code } = await stockade(['restore', '--store', storeFile, '--output', output]);
    if (code !== 0) return false;
    using database = new DatabaseSync(output);
    return database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'late'").get() !== undefined;
  });
};

test('a voter that joins with a token archives to the directory of the cluster', async (t) => {
  const cluster = await prepare(t);
  const storeFile = join(cluster.directory, 'store.json');
  mkdirSync(join(cluster.directory, 'store'));
  writeJson(storeFile, { type: 'directory', path: 'store' });
  await runFirst(cluster, ...backupsTo(storeFile));
  const { tokens } = await startAdmit(cluster, 0, ['n2']);
  await runVoter(cluster, 1, tokens[0] ?? '');
  await assertSecondArchives(cluster, storeFile);

  await t.test('check shows what can be restored', async () => {
    const report = await eventually('the leader has listed its store', async () => {
      const text = await check(cluster, 1);
      return /^ok +newest restorable moment +\d{4}-/m.test(text) && text;
    });
    assert.match(report, /^ok +backup store +.*the node can list, write/m);
    assert.match(report, /^not checked +last drill +none has succeeded/m);
  });

  await t.test('a voter with a directory of its own starts, and an alarm says so', async () => {
    const { tokens } = await startAdmit(cluster, 0, ['n4']);
    // The same store file as on n1, where its path is another directory.
    const ownFile = join(cluster.directory, 'machine', 'store.json');
    mkdirSync(join(cluster.directory, 'machine', 'store'), { recursive: true });
    writeJson(ownFile, readJson(storeFile));
    await runVoter(cluster, 3, tokens[0] ?? '', ...backupsTo(ownFile));
    await waitForStoreAlarm(cluster, 3, /machine.store lacks what the leader has archived/);
    assert.match(await check(cluster, 1), /^WRONG +alarms +n\d: store_not_shared/m);
  });

  await t.test('a read replica learns nothing of the store', async () => {
    const { tokens } = await startAdmit(cluster, 0, ['n3'], ['--read-replica']);
    const joining = startJoin(cluster.node(2), tokens[0] ?? '', ['--no-start']);
    assert.equal(await joining.waitForExit(), 0, joining.stderr);
    assert.doesNotMatch(joining.stderr, /copied/);
    assert.ok(!existsSync(cluster.node(2).pathOf('backups.json')));
  });
});

test(
  'a voter that joins with files archives to S3, once it has what join has named',
  requires('weed', 'age-keygen'),
  async (t) => {
    const cluster = await prepare(t);
    const { storeFile, key } = await startEncryptedStore(t);
    const original = { ...readJson(storeFile), identityFile: key };
    writeJson(storeFile, original);
    await runFirst(cluster, ...backupsTo(storeFile));

    const id = readJson(cluster.node(0).pathOf('data/identity.json')).cluster;
    const request = cluster.node(1).pathOf('n2.request');
    const admission = join(cluster.directory, 'n2.admission');
    const location = [
      '--advertise',
      '127.0.0.1',
      '--data',
      cluster.node(1).directory,
      ...cluster.node(1).portOptions,
    ];
    await succeed('join', '--prepare', 'n2', '--cluster', id, ...location);
    await succeed(
      'admit',
      '--request',
      request,
      '--out',
      admission,
      '--data',
      cluster.node(0).directory,
    );
    const record = Buffer.from(readJson(admission).clusterRecord, 'base64');
    assert.ok(record.includes('bucket') && !record.includes(original.secretAccessKey));
    const output = await succeed('join', '--certificate', admission, '--no-start', ...location);
    const missing = /NOT copied to backups.json: ([^.]+)/.exec(output)?.[1]?.split(', ') ?? [];
    await cluster.node(1).serve();
    await waitForStoreAlarm(cluster, 1, /could not continue the backups/);

    const copy = cluster.node(1).pathOf('backups.json');
    const added = Object.fromEntries(missing.map((name) => [name, original[name]]));
    writeJson(copy, { ...readJson(copy), ...added });
    await waitForStoreAlarm(cluster, 1, /^$/);
    await assertSecondArchives(cluster, storeFile);
  },
);
