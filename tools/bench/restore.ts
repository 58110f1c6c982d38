// Times the restore of a large database: into a file, and into three nodes that rebuild their
// cluster. The store is a directory on their disk. The commands show their own progress.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { BootstrapNodes } from '#test/e2e/support/bootstrap-nodes.ts';
import type { RunningCommand } from '#test/e2e/support/running-command.ts';

const voters = [0, 1, 2];
/** A row has 1,000 bytes, half of which compress. */
const insertTenMegabytes =
  'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 10000) ' +
  'INSERT INTO t(body) SELECT hex(randomblob(500)) FROM n';

const report = (line: string): void => void process.stderr.write(`${line}\n`);

/** Shows the progress of the first node. It has no time limit, unlike `waitForOutput`. */
const untilLogged = async (nodes: readonly RunningCommand[], isDone: () => boolean) => {
  let shown = '';
  while (!isDone()) {
    for (const { code, stderr } of nodes) assert.equal(code, undefined, stderr);
    const line = nodes[0]?.stderr.match(/restoring: [^"]*/g)?.at(-1) ?? '';
    if (line !== shown) report(line);
    shown = line;
    await sleep(100);
  }
};

const secondsOf = async (work: () => Promise<unknown>): Promise<string> => {
  const startMs = performance.now();
  await work();
  return ((performance.now() - startMs) / 1000).toFixed(1);
};

/** Returns the lines of the result. `program` is the bundled main program of `stockade`. */
export const measureLargeRestore = async (program: string, megabytes: number) => {
  const nodes = await BootstrapNodes.prepare(voters.length);
  const [storeFile, output] = [join(nodes.directory, 'store.json'), join(nodes.directory, 'out')];
  mkdirSync(join(nodes.directory, 'store'));
  writeFileSync(join(nodes.directory, 'store', 'stockade-store'), '');
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: 'store' }), { mode: 0o600 });
  const start = async (...flags: readonly string[]) => {
    const running = voters.map((at) => nodes.run(at, 3, [...nodes.join(voters), ...flags]));
    await untilLogged(running, () => running.every(({ stderr }) => stderr.includes('"serving"')));
    return running;
  };
  const execute = async (sql: string): Promise<void> =>
    assert.doesNotMatch(await nodes.request(0, '/db/execute', JSON.stringify([sql])), /"error"/);
  const backups = [`--backup.auto.store=${storeFile}`, '--backup.auto.interval=24h'];
  const steps = Math.ceil(megabytes / 10);
  try {
    await start();
    await execute('CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)');
    for (let step = 1; step <= steps; step++) {
      await execute(insertTenMegabytes);
      report(`written: ${10 * step} MB`);
    }
    await nodes.stop();
    report('taking a backup');
    const running = await start(...backups);
    await untilLogged(running, () =>
      running.some(({ stderr }) => stderr.includes('backup stored')),
    );
    await nodes.stop();

    const toFile = await secondsOf(async () => {
      const args = [program, 'restore', `--store=${storeFile}`, `--output=${output}`];
      const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'close');
      assert.equal(code, 0);
    });
    const { size } = statSync(output);
    for (const path of [output, ...voters.map((at) => nodes.data(at))]) {
      rmSync(path, { recursive: true });
    }
    const rebuild = await secondsOf(() => start(...backups, '--backup.auto.rebuild=true'));
    const count = await nodes.request(0, '/db/query?q=SELECT+max(id)+FROM+t');
    assert.ok(count.includes(`[[${10_000 * steps}]]`), count);
    return [
      `database: ${(size / 1e6).toFixed()} MB`,
      `stockade restore --output: ${toFile} s`,
      `rebuild of three nodes, until they accept writes: ${rebuild} s`,
    ];
  } finally {
    await nodes.remove();
  }
};
