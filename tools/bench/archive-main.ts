// Compares the write rate with and without the archive, and the rate of replay with that of the
// writes. Both clusters have three nodes, and the store is a directory on their disk. Needs wrk.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeDirectory } from '#test/e2e/support/cluster.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { currentPrograms } from '../bundle.mjs';
import { servers, startStockade } from './clusters.ts';
import { memoryMiBOf } from './process-tree.ts';
import { literalUpdate } from './workloads.ts';
import { alternate } from './wrk.ts';

const seconds = Number(process.argv[2] ?? 8);
const directory = mkdtempSync(join(tmpdir(), 'stockade-bench-'));
const program = join(await currentPrograms(), 'src/cli/main.js');

const stopServers = () => Promise.all(servers.map((server) => killAndWait(server, 'SIGTERM')));

/** Times the whole command, including its start and the verification of the result. */
const measureRestore = async () => {
  const store = `--store=${join(directory, 'archived', 'backups.json')}`;
  const args = [program, 'restore', store, `--output=${join(directory, 'restored.sqlite')}`];
  const startMs = performance.now();
  const restore = spawn(process.execPath, args);
  let [output, peakMiB] = ['', 0];
  restore.stderr.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const sampling = setInterval(() => {
    peakMiB = Math.max(peakMiB, memoryMiBOf([restore.pid ?? 0]));
  }, 500);
  const [code] = await once(restore, 'close');
  clearInterval(sampling);
  assert.equal(code, 0, output);
  const entries = Number(/up to entry (\d+)/.exec(output)?.[1]);
  return { entries, rate: (1000 * entries) / (performance.now() - startMs), peakMiB };
};

try {
  const archived = await startStockade(program, join(directory, 'archived'), 3, true);
  const plain = await startStockade(program, join(directory, 'plain'), 3);
  const [on, off] = alternate(
    [archived, plain].map((cluster) => [cluster, literalUpdate]),
    seconds,
  );
  assert.ok(on !== undefined && off !== undefined);
  await stopServers();
  const replay = await measureRestore();
  const lines = [
    `without the archive: ${off.rate.toFixed()} writes/s, ${off.cpu.toFixed()} µs of CPU each`,
    `with the archive: ${on.rate.toFixed()} writes/s, ${on.cpu.toFixed()} µs of CPU each`,
    `ratio: ${(on.rate / off.rate).toFixed(2)} (target: 0.9)`,
    `replay: ${replay.entries} entries at ${replay.rate.toFixed()}/s, in ${replay.peakMiB.toFixed()} MiB`,
    `ratio: ${(replay.rate / on.rate).toFixed(1)} (target: 5)`,
  ];
  process.stdout.write(`${lines.join('\n')}\n`);
} finally {
  await stopServers();
  removeDirectory(directory);
}
