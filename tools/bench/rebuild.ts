// What it costs three new nodes to rebuild a cluster from its store, after all nodes were lost.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { report } from '#base/command-line/process-io.ts';
import { runtimeEnvironment, runtimeOptions, smallYoungGeneration } from '#base/ipc/child.ts';
import { Cluster } from '#test/e2e/support/cluster.ts';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import { killAndWait } from '#test/e2e/support/run-node.ts';
import { cpuMicrosecondsOf, diskBytesOf, memoryMiBOf } from './process-tree.ts';
import { elapsedMs } from './timing.ts';
import { rowBytes, tableOf } from './visits.ts';

export interface RebuildCost {
  readonly databaseBytes: number;
  /** From the start of the nodes until all have the data and a new write. */
  readonly seconds: number;
  /** Of all nodes. */
  readonly cpuSeconds: number;
  /** The most that one node had. */
  readonly diskBytes: number;
  readonly memoryMiB: number;
}

const sampleMs = 1000;
const waitMsMax = 4 * 3600 * 1000;

/** Runs nodes as systemd would. Their logs, which show the progress, go to standard error. */
const startNodes = async (program: string, count: number, storeFile: string) => {
  const auto = { store: storeFile, interval: '6h', drillInterval: 'off', rebuild: true };
  const cluster = await Cluster.withoutNodes(count, `backup: ${JSON.stringify({ auto })}\n`);
  const nodes = cluster.file.nodes.map(({ config, data }) => {
    const options = [...runtimeOptions, smallYoungGeneration, program, 'run', '--config', config];
    const env = { PATH: '/usr/bin:/bin', ...runtimeEnvironment };
    const child = spawn(runtimeOf(program), options, { stdio: ['ignore', 2, 2], env });
    return { child, data, pid: child.pid ?? assert.fail('the node cannot be started') };
  });
  /** Repeats a request to node `at` until its response is as expected. */
  const awaitResponse = async (
    at: number,
    path: string,
    isExpected: (text: string) => boolean,
    body?: string,
  ): Promise<void> => {
    const signal = AbortSignal.timeout(waitMsMax);
    while (nodes.every(({ child }) => child.exitCode === null && child.signalCode === null)) {
      const response = await cluster.request(at, path, body ? { body } : {}).catch(() => undefined);
      if (response?.status === 200 && isExpected(response.text)) return;
      await delay(sampleMs, undefined, { signal });
    }
    assert.fail('a node has exited');
  };
  const destroy = async (): Promise<void> => {
    await Promise.all(nodes.map(({ child }) => killAndWait(child, 'SIGKILL')));
    await cluster.remove();
  };
  return { directory: cluster.directory, nodes, awaitResponse, [Symbol.asyncDispose]: destroy };
};

/** One node is enough to leave a backup of the database in the store. */
const fillStore = async (program: string, storeFile: string, database: string): Promise<void> => {
  await using lost = await startNodes(program, 1, storeFile);
  await lost.awaitResponse(0, '/readyz', () => true);
  const restore = [program, 'restore', database, '--force', '--data', lost.directory];
  execFileSync(runtimeOf(program), restore, { stdio: ['ignore', 2, 2] });
  const storedBytesMin = statSync(database).size / 10;
  const hasBackup = (metrics: string): boolean =>
    Number(/^stockade_backup_last_bytes\S* (\S+)/m.exec(metrics)?.[1]) > storedBytesMin &&
    /^stockade_archive_lag_entries\S* 0$/m.test(metrics);
  await lost.awaitResponse(0, '/metrics', hasBackup);
};

/**
 * @param program the bundled main program of `stockade`
 * @param directory an empty one, for the store
 */
export const measureRebuild = async (
  program: string,
  directory: string,
  megabytes: number,
): Promise<RebuildCost> => {
  const database = join(directory, 'source.sqlite');
  const storeFile = join(directory, 'store.json');
  const rows = Math.round((megabytes * 1e6) / rowBytes.stored);
  report(`creating a database of ${megabytes} MB, and a store with its backup`);
  execFileSync('sqlite3', [database, tableOf('visit', rows)]);
  const databaseBytes = statSync(database).size;
  mkdirSync(join(directory, 'store'));
  writeFileSync(join(directory, 'store', 'stockade-store'), '');
  writeFileSync(storeFile, JSON.stringify({ type: 'directory', path: 'store' }), { mode: 0o600 });
  await fillStore(program, storeFile, database);
  rmSync(database);

  report('rebuilding');
  await using rebuilt = await startNodes(program, 3, storeFile);
  const { nodes, awaitResponse } = rebuilt;
  const peak = { diskBytes: 0, memoryMiB: 0 };
  using _sampler = setInterval(() => {
    for (const { pid, data } of nodes) {
      peak.diskBytes = Math.max(peak.diskBytes, diskBytesOf([pid], data));
      peak.memoryMiB = Math.max(peak.memoryMiB, memoryMiBOf([pid]));
    }
  }, sampleMs);
  const ms = await elapsedMs(async () => {
    const write = JSON.stringify([`REPLACE INTO visit (id) VALUES (${rows + 1})`]);
    await awaitResponse(0, '/db/execute', (text) => text.includes('"rows_affected":1'), write);
    const lastTwo = `/db/query?level=none&q=SELECT+count(*)+FROM+visit+WHERE+id+IN+(${rows},${rows + 1})`;
    for (const at of nodes.keys()) {
      await awaitResponse(at, lastTwo, (text) => text.includes('[[2]]'));
    }
  });
  const cpuSeconds = cpuMicrosecondsOf(nodes.map(({ pid }) => pid)) / 1e6;
  return { databaseBytes, seconds: ms / 1000, cpuSeconds, ...peak };
};
