// A copy of a node's directory runs for a moment, with the store of its original.
import assert from 'node:assert/strict';
import { cpSync, lstatSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { bootstrapOptions, prepareBootstrap } from '#test/harness/bootstrap.ts';
import { stockade } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';
import { eventually } from '#test/harness/wait.ts';
import { restoreRows, type Status, storeKinds, untilArchived } from './stores.ts';

process.umask(0o077);

const [original, clone] = [0, 1];

for (const { name, options, create } of storeKinds) {
  test(`BAK-08: a clone writes to ${name}`, options, async (t) => {
    const nodes = await prepareBootstrap(2);
    t.after(() => nodes.remove());
    const storeFile = await create(t);
    const settings = ['--backup.auto.store', storeFile, '--backup.auto.interval', '1h'];
    const start = () =>
      nodes.node(original).serve(...bootstrapOptions(nodes, [original]), ...settings);
    const statusOf = async (at: number): Promise<Status> =>
      JSON.parse(await nodes.responseText(at, '/status'));
    /** Returns the timeline that has the write. */
    const write = async (at: number, sql: string): Promise<number> => {
      assert.doesNotMatch(
        await nodes.responseText(at, '/db/execute', JSON.stringify([sql])),
        /error/,
      );
      return untilArchived(() => statusOf(at));
    };
    const insert = (at: number, value: string) => write(at, `INSERT INTO t VALUES('${value}')`);
    const restore = (...args: string[]) => restoreRows(t, storeFile, ...args);
    const backups = (...args: string[]) => stockade(['backups', ...args, '--store', storeFile]);
    /** Returns the configuration of the copy, which listens on the ports of the second node. */
    const copyTo = (directory: string): string => {
      const path = join(nodes.directory, directory);
      const filter = (source: string) => !lstatSync(source).isSocket();
      cpSync(nodes.node(original).directory, path, { recursive: true, filter });
      const config = join(path, 'node.yaml');
      const text = readFileSync(config, 'utf8');
      writeFileSync(
        config,
        text.replaceAll(/:(\d{5})\b/g, (_, port) => `:${Number(port) + 10}`),
      );
      return config;
    };
    const runClone = async (config: string): Promise<number> => {
      const node = nodes.command(['run', '--config', config, ...settings]);
      await node.waitForOutput(serving);
      const timeline = await insert(clone, 'clone');
      await node.stop();
      return timeline;
    };
    const assertForked = async (own: number): Promise<void> => {
      const { message } = await eventually('the alarm is raised', async () =>
        (await statusOf(original)).alarms.find((alarm) => alarm.name === 'archive_forked'),
      );
      assert.match(message, new RegExp(`This cluster writes timeline ${own}`));
      for (const { code, stderr } of [await restore(), await backups('verify')]) {
        assert.equal(code, 1);
        assert.match(stderr, /more than one history.*timeline 1 ends.*timeline 2 ends/);
      }
    };
    const discard = async (timeline: string): Promise<void> => {
      const { code, stderr } = await backups('discard', '--timeline', timeline, '--force');
      assert.equal(code, 0, stderr);
      await eventually(
        'no alarm remains',
        async () => (await statusOf(original)).alarms.length === 0,
      );
    };
    let node = await start();
    await write(original, "CREATE TABLE t AS SELECT 'a' AS a");

    await t.test('on a new timeline, because the original has gone on', async () => {
      const config = copyTo('behind');
      await insert(original, 'b');
      assert.equal(await runClone(config), 2);
      assert.equal(await insert(original, 'c'), 1);
      await assertForked(1);
      assert.deepEqual((await restore('--timeline', '2')).rows, ['a', 'clone']);
      assert.match((await backups('discard', '--timeline', '2')).stderr, /pass --force/);

      const rebuilt = nodes
        .node(1)
        .start(...bootstrapOptions(nodes, [1]), ...settings, '--backup.auto.rebuild=true');
      assert.equal(await rebuilt.waitForExit(), 1);
      assert.match(rebuilt.stderr, /timeline 1 ends.*timeline 2 ends/);

      await node.stop();
      node = await start();
      await node.waitForOutput(/"alarm":"archive_forked"/);
      assert.equal(await insert(original, 'd'), 1);
      await discard('2');
      assert.deepEqual((await restore()).rows, ['a', 'b', 'c', 'd']);
    });

    await t.test('on the same timeline, because the original is idle', async () => {
      const shared = ['a', 'b', 'c', 'd'];
      assert.equal(await runClone(copyTo('level')), 1);
      assert.equal(await insert(original, 'e'), 2);
      await assertForked(2);
      assert.deepEqual((await restore('--timeline', '1')).rows, [...shared, 'clone']);
      await discard('1');
      assert.deepEqual((await restore()).rows, [...shared, 'e']);
      assert.deepEqual((await restore('--timeline', '1')).rows, shared);
      const { code, stderr } = await backups('verify');
      assert.equal(code, 0, stderr);
      assert.doesNotMatch(node.stderr, /"alarm":"(?:backup_|store_|archive_failed)/);
    });
  });
}
