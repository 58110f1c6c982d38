// Compares the write rate with and without the archive and during restore drills, and the rate of
// replay with that of the writes. The argument is the length of a run in seconds.
// All clusters have three nodes, and the store is a directory on their disk. Needs wrk.
// With --undo-rows=COUNT, it times the undo of a delete of that many rows instead.
import assert from 'node:assert/strict';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { removeDirectory } from '#test/harness/files.ts';
import { eventually } from '#test/harness/wait.ts';
import { currentPrograms } from '../bundle.mjs';
import { startStockade, stopServers } from './clusters.ts';
import { measureCommand } from './measure-command.ts';
import { measureUndo } from './undo.ts';
import { literalUpdate } from './workloads.ts';
import { alternate } from './wrk.ts';

const { values, positionals } = parseArgs({
  options: { 'undo-rows': { type: 'string' } },
  allowPositionals: true,
});
const seconds = Number(positionals[0] ?? 8);
const directory = mkdtempSync(join(tmpdir(), 'stockade-bench-'));
const program = join(await currentPrograms(), 'src/cli/main.js');

/** Times the whole command, including its start and the verification of the result. */
const measureRestore = async () => {
  const store = `--store=${join(directory, 'archived', 'backups.json')}`;
  const args = [program, 'restore', store, `--output=${join(directory, 'restored.sqlite')}`];
  const restore = await measureCommand(args);
  const entries = Number(/up to entry (\d+)/.exec(restore.stderr)?.[1]);
  return { entries, rate: entries / restore.seconds, peakMiB: restore.peakMiB };
};

/** Runs alone, because its drills would slow the other clusters. */
const measureDrills = async () => {
  const cluster = await startStockade(program, join(directory, 'drilled'), 3, 'drilled');
  const [writes = assert.fail()] = alternate([[cluster, literalUpdate]], seconds);
  const endMs = Date.now();
  const drillSeconds = await eventually('the last drill succeeds', async () => {
    const drill = JSON.parse(await cluster.get('/status?key=backups.drill'));
    assert.equal(drill.last_failure, null);
    return Date.parse(drill.last_success?.at) > endMs && Number(drill.last_success.seconds);
  });
  return { ...writes, drillSeconds };
};

const measureArchive = async (): Promise<readonly string[]> => {
  const archived = await startStockade(program, join(directory, 'archived'), 3, 'on');
  const plain = await startStockade(program, join(directory, 'plain'), 3);
  const [on, off] = alternate(
    [archived, plain].map((cluster) => [cluster, literalUpdate]),
    seconds,
  );
  assert.ok(on !== undefined && off !== undefined);
  await stopServers();
  const replay = await measureRestore();
  const drilled = await measureDrills();
  return [
    `without the archive: ${off.rate.toFixed()} writes/s, ${off.cpu.toFixed()} µs of CPU each`,
    `with the archive: ${on.rate.toFixed()} writes/s, ${on.cpu.toFixed()} µs of CPU each`,
    `ratio: ${(on.rate / off.rate).toFixed(2)} (target: 0.9)`,
    `replay: ${replay.entries} entries at ${replay.rate.toFixed()}/s, in ${replay.peakMiB.toFixed()} MiB`,
    `ratio: ${(replay.rate / on.rate).toFixed(1)} (target: 5)`,
    `during drills: ${drilled.rate.toFixed()} writes/s; the last took ${drilled.drillSeconds.toFixed(1)} s, after a pause of 1 s`,
    `ratio: ${(drilled.rate / on.rate).toFixed(2)} (target: 0.8)`,
  ];
};

const measure = (): Promise<readonly string[]> => {
  const { 'undo-rows': rows } = values;
  return rows ? measureUndo(program, directory, Number(rows)) : measureArchive();
};

try {
  const lines = await measure();
  process.stdout.write(`${lines.join('\n')}\n`);
} finally {
  await stopServers();
  removeDirectory(directory);
}
