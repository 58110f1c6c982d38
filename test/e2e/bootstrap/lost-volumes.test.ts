// Automatic bootstrap of empty nodes beside a store that has their backups.
import assert from 'node:assert/strict';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { untilArchived } from '#test/e2e/backup/stores.ts';
import { bootstrapOptions, emptyDisk, prepareBootstrap } from '#test/harness/bootstrap.ts';
import type { RunningCommand } from '#test/harness/command.ts';
import { serving } from '#test/harness/node.ts';

test('empty nodes wait beside backups, until told to rebuild or to begin empty', async (t) => {
  const nodes = await prepareBootstrap(2);
  t.after(() => nodes.remove());
  const [store, storeFile] = [join(nodes.directory, 'store'), join(nodes.directory, 'store.json')];
  mkdirSync(store);
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: store }), { mode: 0o600 });
  const backups = [`--backup.auto.store=${storeFile}`, '--backup.auto.interval=1h'];
  let running: readonly RunningCommand[] = [];
  const stopAll = () => Promise.all(running.map((node) => node.stop()));
  const restart = async (expected: RegExp, ...flags: readonly string[]) => {
    await stopAll();
    const settings = [...bootstrapOptions(nodes), ...backups, ...flags];
    running = nodes.indexes.map((at) => nodes.node(at).start(...settings));
    const [match] = await Promise.all(running.map((node) => node.waitForOutput(expected)));
    return match ?? assert.fail();
  };
  const loseVolumes = async (): Promise<void> => {
    await stopAll();
    for (const at of nodes.indexes) emptyDisk(nodes.node(at));
  };
  const writeAndArchive = async (sql: string): Promise<void> => {
    await nodes.execute(0, [sql]);
    const { at: leader } = await nodes.waitForLeader();
    await untilArchived(async () => JSON.parse(await nodes.responseText(leader, '/status')));
  };
  const waiting = /the store has backups.*backup\.auto\.beginEmptyAfter=(\S+)/;

  await restart(serving);
  await writeAndArchive("CREATE TABLE t AS SELECT 'kite' AS a");
  await restart(serving);

  await loseVolumes();
  renameSync(store, `${store}.unmounted`);
  await restart(/cannot tell whether the store has backups/);
  renameSync(`${store}.unmounted`, store);
  const [, outdated = ''] = await restart(waiting);
  for (const node of running) assert.doesNotMatch(node.stderr, serving);
  await restart(serving, '--backup.auto.rebuild=true');
  assert.deepEqual(await nodes.query(0, 'SELECT a FROM t'), [['kite']]);

  await loseVolumes();
  const [, newest = ''] = await restart(waiting, `--backup.auto.beginEmptyAfter=${outdated}`);
  await restart(serving, `--backup.auto.beginEmptyAfter=${newest}`);
  assert.deepEqual(await nodes.query(0, "SELECT count(*) FROM sqlite_schema WHERE name = 't'"), [
    [0],
  ]);
});
