// What imports with `stockade restore` cost an application that keeps writing.
import { execFile } from 'node:child_process';
import { rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { runtimeOf } from '#test/e2e/support/old-release.ts';
import type { BenchCluster } from './clusters.ts';
import { cpuMicrosecondsOf, memoryMiBOf } from './process-tree.ts';
import { elapsedMs } from './timing.ts';
import { rowBytes, tableOf } from './visits.ts';

export interface ImportOptions {
  /** The sizes of the database, and of the dump that is applied in steps. */
  readonly megabytes: number;
  readonly dumpMegabytes: number;
  /** A regular expression for the names of the imports to run. */
  readonly only: string;
}

export interface ImportCost {
  readonly name: string;
  readonly bytes: number;
  readonly seconds: number;
  /** The longest that another write waited. */
  readonly pauseSeconds: number;
  /** Of all nodes, until the followers have caught up. */
  readonly cpuSeconds: number;
  /** The most that one node had. */
  readonly memoryMiB: number;
  /** The command warned that writes would stop. */
  readonly isOnCopy: boolean;
}

/** Prints a script. */
const updates = `SELECT 'CREATE TABLE scanned AS WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n + 1 FROM c LIMIT 100000) SELECT n, 0 AS v FROM c;'
  UNION ALL SELECT 'UPDATE scanned SET v = v + 1 WHERE n = ' || value || ';' FROM generate_series(1, 5000)`;

const run = promisify(execFile);
const sampleMs = 100;
const memorySampleMs = 500;

/**
 * @param program the bundled main program of the cluster's `stockade`
 * @param directory that of `stockade up`
 */
export async function* imports(
  cluster: BenchCluster,
  program: string,
  directory: string,
  { megabytes, dumpMegabytes, only }: ImportOptions,
): AsyncGenerator<ImportCost> {
  const file = join(directory, 'import');
  const dump = (sql: string) => ['', sql, `.output ${file}`, '.dump'];
  const dumpOf = (name: string, size: number) =>
    dump(tableOf(name, (size * 1e6) / rowBytes.dumped));
  const beat = 'CREATE TABLE IF NOT EXISTS beat (at)';
  const scenarios: readonly (readonly [string, readonly string[], ...string[]])[] = [
    ['A script, into an empty database', dumpOf('small', 5)],
    ['A database file', [file, beat, tableOf('visit', (megabytes * 1e6) / rowBytes.stored)]],
    ['A script, into that database', dumpOf('small', 5)],
    ['A script of 100,000 statements', dump(tableOf('many', 100_000, 0))],
    ['A dump, in steps', dumpOf('stepped', dumpMegabytes), '--in-steps'],
    [
      '5,000 updates that each scan a table, in steps',
      ['', `.output ${file}`, updates],
      '--in-steps',
    ],
  ];
  await cluster.execute([beat]);
  for (const [name, sqliteArguments, ...options] of scenarios) {
    if (!name.match(only)) continue;
    await run('sqlite3', sqliteArguments);
    const command = [program, 'restore', file, '--force', '--data', directory, ...options];
    const cost = await measure(cluster, () => run(runtimeOf(program), command));
    yield { name, bytes: statSync(file).size, ...cost };
    rmSync(file);
  }
}

const measure = async (
  { execute, settle, pids }: BenchCluster,
  restore: () => Promise<{ readonly stderr: string }>,
): Promise<Omit<ImportCost, 'name' | 'bytes'>> => {
  await settle();
  const cpuBefore = cpuMicrosecondsOf(pids);
  let memoryMiB = 0;
  using _sampler = setInterval(() => {
    memoryMiB = Math.max(memoryMiB, ...pids.map((pid) => memoryMiBOf([pid])));
  }, memorySampleMs);
  let isDone = false;
  const tryWrite = (): Promise<boolean> =>
    execute(['INSERT INTO beat VALUES (1)']).then(
      () => true,
      () => false,
    );
  const write = async (): Promise<void> => {
    while (!(await tryWrite()) && !isDone) await delay(sampleMs);
  };
  const longestWriteMs = async (): Promise<number> => {
    let longestMs = 0;
    for (; !isDone; await delay(sampleMs)) longestMs = Math.max(longestMs, await elapsedMs(write));
    return longestMs;
  };
  let isOnCopy = false;
  const working = elapsedMs(async () => {
    const { stderr } = await restore();
    isOnCopy = stderr.includes('warning');
    if (isOnCopy) process.stderr.write(stderr);
  }).finally(() => {
    isDone = true;
  });
  const [ms, pauseMs] = await Promise.all([working, longestWriteMs()]);
  await settle();
  const cpuSeconds = (cpuMicrosecondsOf(pids) - cpuBefore) / 1e6;
  return { seconds: ms / 1000, pauseSeconds: pauseMs / 1000, cpuSeconds, memoryMiB, isOnCopy };
};
