// Times the undo of a large delete on one node, beside a restore of the state before it.
import assert from 'node:assert/strict';
import { mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withNumbers } from '#test/backup/undo/support.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { eventually } from '#test/harness/wait.ts';
import { measureCommand } from './measure-command.ts';

/** Returns the lines of the result. `program` is the bundled main program of `stockade`. */
export const measureUndo = async (program: string, directory: string, rows: number) => {
  const [store, script] = [join(directory, 'store.json'), join(directory, 'undo.sql')];
  mkdirSync(join(directory, 'store'), { mode: 0o700 });
  writeFileSync(store, JSON.stringify({ type: 'directory', path: 'store' }), { mode: 0o600 });
  const cluster = await Cluster.startWith(
    `backup.auto: { store: '${store}', interval: 1h }\n`,
    [],
    1,
    program,
  );
  const run = (...args: string[]) =>
    measureCommand([program, ...args, `--data=${cluster.directory}`]);
  try {
    await eventually('there is a backup', () => run('backups').catch(() => undefined));
    await cluster.execute(0, [
      'CREATE TABLE t(id INTEGER PRIMARY KEY, email TEXT UNIQUE, cents, note)',
      `${withNumbers(rows)} INSERT INTO t SELECT i, i || '@example.com', i, hex(randomblob(40)) FROM n`,
    ]);
    const deleted = await cluster.execute(0, ['DELETE FROM t'], '?raft_index');
    const index = (deleted as { raft_index: number }).raft_index;
    await eventually('the delete is archived', async () => {
      const { json } = await cluster.request(0, '/status?key=archive.archived_index');
      return Number(json) >= index;
    });
    const restore = await run('restore', `--before=${index}`, `--output=${join(directory, 'old')}`);
    const undo = await run('undo', `${index}`, `--output=${script}`);
    const load = await run('restore', script, '--force');
    assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t'), [[rows]]);
    const kind = undo.stderr.includes('long load') ? 'long' : 'short';
    return [
      `stockade restore --before: ${restore.seconds.toFixed(1)} s, ${restore.peakMiB.toFixed()} MiB`,
      `stockade undo: ${undo.seconds.toFixed(1)} s, ${undo.peakMiB.toFixed()} MiB`,
      `the ${kind} load of its ${(statSync(script).size / 1e6).toFixed(1)} MB: ${load.seconds.toFixed(1)} s`,
    ];
  } finally {
    await cluster.remove();
  }
};
