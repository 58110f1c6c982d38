// `backup.auto.rebuild` with three nodes and a real, encrypted S3 store. The nodes keep their
// certificates, as in Kubernetes, so every cluster here has the same ID in them.
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';
import { startEncryptedStore } from './encrypted-store.ts';
import { requires } from './programs.ts';

test('a cluster rebuilds itself from S3', requires('age', 'weed'), async (t) => {
  const { store, storeFile, key } = await startEncryptedStore(t);
  const nodes = await prepareBootstrap(4);
  t.after(() => nodes.remove());
  const settings = [
    ...['--backup.auto.store', storeFile, '--backup.auto.interval', '1h'],
    '--backup.auto.rebuild=true',
  ];
  const voters = [0, 1, 2];
  let running: RunningCommand[] = [];
  const startVoter = (at: number, all = voters) =>
    nodes.node(at).start(...bootstrapOptions(nodes, all), ...settings);
  const destroyAndStart = async (all = voters): Promise<void> => {
    await Promise.all(running.map((node) => node.stop('SIGKILL')));
    for (const at of voters) rmSync(nodes.node(at).data, { recursive: true, maxRetries: 50 });
    running = all.map((at) => startVoter(at, all));
  };
  const untilServing = (some = running) =>
    Promise.all(some.map((one) => one.waitForOutput(serving)));
  const rows = async (at: number): Promise<unknown> =>
    JSON.parse(await nodes.responseText(at, '/db/query?level=none&q=SELECT+group_concat(a)+FROM+t'))
      .results[0].values?.[0][0];
  const archive = async (at: number, sql: string): Promise<void> => {
    const text = await nodes.responseText(at, '/db/execute?raft_index', JSON.stringify([sql]));
    assert.doesNotMatch(text, /"error"/);
    await eventually('the write is archived', async () => {
      const status = JSON.parse(await nodes.responseText(at, '/status'));
      return status.archive.archived_index >= JSON.parse(text).raft_index;
    });
  };

  await t.test('with an empty store, it starts empty', async () => {
    await destroyAndStart();
    await untilServing();
    await archive(0, 'CREATE TABLE t AS SELECT 1 AS a');
  });

  await t.test('without the key it does not start, and with it the row is back', async () => {
    await destroyAndStart();
    assert.equal(await running[0]?.waitForExit(), 1);
    assert.match(running[0]?.stderr ?? '', /cannot be restored: the backup is encrypted/);
    const file = JSON.parse(readFileSync(storeFile, 'utf8'));
    writeFileSync(storeFile, JSON.stringify({ ...file, identityFile: key }));
    running[0] = startVoter(0);
    await untilServing();
    for (const at of voters) assert.equal(await rows(at), '1');
    await archive(1, 'INSERT INTO t VALUES(2)');
  });

  await t.test('if the node that fetched the backup dies, the others finish', async () => {
    await destroyAndStart();
    const [creator = assert.fail(), ...others] = running;
    await creator.waitForOutput(/snapshot sent/);
    await creator.stop('SIGKILL');
    await untilServing(others);
    for (const at of [1, 2]) assert.equal(await rows(at), '1,2');
    await archive(1, 'INSERT INTO t VALUES(3)');
  });

  await t.test('the third rebuild has every row', async () => {
    // From here on the subject is the store, so one node is enough.
    await destroyAndStart([0]);
    await untilServing();
    assert.equal(await rows(0), '1,2,3');
    assert.deepEqual(JSON.parse(await nodes.responseText(0, '/status')).alarms, []);
  });

  await t.test('BAK-08: a second cluster with its settings costs it no object', async () => {
    const before = (await store.list()).map(({ name }) => name);
    const retention = ['--backup.auto.interval', '1s', '--backup.auto.keepFor', '1s'];
    const copy = nodes.node(3).start(...bootstrapOptions(nodes, [3]), ...settings, ...retention);
    await untilServing([copy]);
    await archive(0, 'INSERT INTO t VALUES(4)');
    await archive(3, 'INSERT INTO t VALUES(5)');
    await copy.waitForOutput(/"alarm":"archive_forked"/);
    await eventually('the live cluster has the alarm too', async () =>
      running.some(({ stderr }) => stderr.includes('"alarm":"archive_forked"')),
    );
    assert.deepEqual([await rows(0), await rows(3)], ['1,2,3,4', '1,2,3,5']);
    const after = new Set((await store.list()).map(({ name }) => name));
    assert.deepEqual(
      before.filter((name) => !after.has(name)),
      [],
    );
  });
});
