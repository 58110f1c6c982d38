// The lost-quorum procedure of docs/guides/recovery.md. Its other procedures are covered by
// poison.test.ts, voters-lost.test.ts, missing-files.test.ts and backup-and-restore.test.ts.
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { documentedArgs, documentedCommands } from '#test/e2e/support/documented-commands.ts';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';

process.umask(0o077);

const epochTerms = 2 ** 32;

test('recovery from a lost quorum, with recover and with peers.json', async (t) => {
  const testedCommands = [
    'remove-name',
    'admit-again',
    'join-again',
    'look',
    'epoch',
    'save-data',
    'look-at-entry',
    'neutralize',
    'list-backups',
    'restore-backup',
    'restore-file',
  ];
  assert.deepEqual(
    [...documentedCommands.keys()],
    testedCommands,
    'every documented command is run by a test',
  );
  const cluster = await Cluster.start(3);
  t.after(() => cluster.remove());
  await cluster.execute(0, ['CREATE TABLE t (a)', "INSERT INTO t VALUES ('before')"]);
  // Any two nodes can commit the write, but the survivor must have it.
  await eventually('the survivor has the write', async () => {
    const { text } = await cluster.request(0, '/db/query?level=none&q=SELECT%20a%20FROM%20t');
    return text.includes('before');
  });
  const { nodes } = cluster.file;
  const [n1] = nodes;
  assert.ok(n1 !== undefined);
  await cluster.stop();
  let survivor: ChildProcess | undefined;
  const isReady = async (): Promise<boolean> =>
    (await cluster.request(0, '/readyz').catch(() => undefined))?.status === 200;
  const storeOf = async (at: number) => {
    const response = await cluster.request(at, '/status').catch(() => undefined);
    return (response?.json as { readonly store: unknown } | undefined)?.store as
      | {
          readonly leader: { readonly node_id: string };
          readonly nodes: readonly { readonly id: string }[];
          readonly raft: { readonly term: number; readonly state: string };
        }
      | undefined;
  };
  const rows = () => cluster.query(0, 'SELECT a FROM t', 'linearizable');

  await t.test('a dry run describes each directory and changes nothing', async () => {
    const inspection = await stockade(documentedArgs('look', { SURVIVOR: n1.data }));
    assert.equal(inspection.code, 0, inspection.stderr);
    assert.match(
      inspection.stdout,
      /^node +epoch +last entry .*\nn1 +0 +\d+ .* n1,n2,n3\nThe backup store was not checked.*\n$/,
    );
    const [recover, directory, voters, name] = documentedArgs('epoch', { SURVIVOR: n1.data });
    const dryRun = await stockade([recover ?? '', directory ?? '', voters ?? '', name ?? '']);
    assert.equal(dryRun.code, 0, dryRun.stderr);
    assert.match(dryRun.stdout, /permanently excluded: n2, n3[\s\S]*add --apply/);
    const outsider = await stockade(['recover', n1.data, '--voters', 'n1,n9', '--apply']);
    assert.equal(outsider.code, 5, outsider.stdout);
  });

  await t.test('one survivor of three accepts writes again in a new epoch', async (s) => {
    const startMs = performance.now();
    const recovery = await stockade(documentedArgs('epoch', { SURVIVOR: n1.data }));
    assert.equal(recovery.code, 0, recovery.stderr);
    assert.match(recovery.stdout, /is in epoch 1/);
    survivor = startNode(t, n1.config);
    await eventually('the survivor is ready', isReady);
    await cluster.execute(0, ["INSERT INTO t VALUES ('alone')"]);
    s.diagnostic(`command to write: ${Math.round(performance.now() - startMs)} ms`);
    assert.deepEqual(await rows(), [['before'], ['alone']]);
    const store = await storeOf(0);
    assert.ok(Math.floor((store?.raft.term ?? 0) / epochTerms) === 1);
    assert.deepEqual(
      store?.nodes.map(({ id }) => id),
      ['n1'],
    );
  });

  await t.test(
    'the two lost nodes return and elect a leader, but stop on learning of the new epoch',
    async () => {
      if (survivor !== undefined) await killAndWait(survivor, 'SIGINT');
      const others = nodes.slice(1).map(({ config }) => {
        const child = startNode(t, config, 'pipe');
        let log = '';
        child.stderr?.on('data', (chunk: Buffer) => {
          log += chunk.toString();
        });
        return { child, log: () => log };
      });
      const hasLeader = async (at: number): Promise<boolean> =>
        ((await storeOf(at))?.leader.node_id ?? '') !== '';
      for (const at of [1, 2])
        await eventually('the lost nodes elect a leader', () => hasLeader(at));
      survivor = startNode(t, n1.config);
      for (const { log } of others) {
        await eventually('it learns of the new epoch', () =>
          Promise.resolve(log().includes('stopped serving and campaigning')),
        );
      }
      for (const at of [1, 2]) {
        const body = JSON.stringify(["INSERT INTO t VALUES ('split')"]);
        const path = '/db/execute?timeout=1s';
        const response = await cluster.request(at, path, { body }).catch(() => undefined);
        assert.notEqual(response?.status, 200, response?.text);
      }
      await eventually('their leader steps down', async () => {
        const stores = await Promise.all([storeOf(1), storeOf(2)]);
        return stores.every((store) => store !== undefined && store.raft.state !== 'Leader');
      });
      await eventually('the survivor is ready', isReady);
      await cluster.execute(0, ["INSERT INTO t VALUES ('still')"]);
      assert.deepEqual(await rows(), [['before'], ['alone'], ['still']]);
      for (const { child } of others) await killAndWait(child, 'SIGKILL');
    },
  );

  await t.test('peers.json triggers the same recovery once, at startup', async () => {
    if (survivor !== undefined) await killAndWait(survivor, 'SIGINT');
    // Use a different address: an unchanged membership needs no recovery.
    const address = n1.peer.replace('127.0.0.1', 'localhost');
    const peers = JSON.stringify([{ id: 'n1', address, non_voter: false }]);
    writeFileSync(join(n1.data, 'raft', 'peers.json'), peers);
    startNode(t, n1.config);
    await eventually('the survivor is ready', isReady);
    assert.deepEqual(await rows(), [['before'], ['alone'], ['still']]);
    assert.ok(existsSync(join(n1.data, 'raft', 'peers.info')));
    assert.ok(!existsSync(join(n1.data, 'raft', 'peers.json')));
    assert.ok(Math.floor(((await storeOf(0))?.raft.term ?? 0) / epochTerms) === 2);
  });
});
