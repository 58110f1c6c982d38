// Measures what the processes of a node allocate, and counts the calls that they get. Stockade has
// no way in for that: the probe is prepended to a copy of the bundled programs, which run confined
// as always. On SIGUSR2 it writes a report to standard error, which ends up in the node's log.
import { cpSync, existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import type { HeapProfiler, Profiler, Runtime } from 'node:inspector';
import { join } from 'node:path';
import { eventually } from '#test/harness/wait.ts';
import { treeOf } from './process-tree.ts';

/** Patterns, because builds before 1.5 have the workers in another directory. */
const programs = {
  'API server': 'src/server/api/api-main.js',
  reader: 'src/**/reader-main.js',
  node: 'src/cli/main.js',
  writer: 'src/**/writer-main.js',
};

export type Role = keyof typeof programs;

export interface ProbeOptions {
  /**
   * Leaves out what depends on timing: the optimizing compilers are off, and the callbacks of
   * timers do not count.
   */
  readonly isRepeatable: boolean;
  /** What to attribute to functions. */
  readonly profile?: 'bytes' | 'time' | undefined;
}

/** What a process has done since its previous report. */
export interface Report {
  readonly role: Role;
  readonly pid: number;
  /** In the heap of the main thread. */
  readonly bytes: number;
  readonly cpuMicroseconds: number;
  readonly elapsedMs: number;
  /** The calls that it has received, by method. Those of other nodes count as `peer call`. */
  readonly calls: Readonly<Record<string, number>>;
  /** The costliest functions, with their own bytes or microseconds. */
  readonly functions: readonly (readonly [name: string, cost: number])[];
}

/** It is copied as text, so it must not refer to anything outside itself. */
const probe = (role: Role, { isRepeatable, profile }: ProbeOptions): void => {
  if (role === 'node' && process.argv[2] !== 'run') return;
  const v8 = process.getBuiltinModule('node:v8');
  const usedBytes = (): number => v8.getHeapStatistics().used_heap_size;
  let calls: Record<string, number> = {};
  Reflect.set(globalThis, 'countCall', (method: string): void => {
    calls[method] = (calls[method] ?? 0) + 1;
  });
  let timerBytes = 0;
  let isInTimer = false;
  const uncounted =
    (callback: (...values: unknown[]) => void) =>
    (...values: unknown[]): void => {
      const before = usedBytes();
      isInTimer = true;
      callback(...values);
      isInTimer = false;
      timerBytes += Math.max(0, usedBytes() - before);
    };
  if (isRepeatable) {
    for (const tier of ['maglev', 'turbofan']) v8.setFlagsFromString(`--no-${tier}`);
    for (const name of ['setTimeout', 'setInterval', 'setImmediate']) {
      const schedule = Reflect.get(globalThis, name);
      Reflect.set(globalThis, name, (callback: () => void, ...values: unknown[]) =>
        schedule(name === 'setImmediate' && !isInTimer ? callback : uncounted(callback), ...values),
      );
    }
  }
  const session = profile && new (process.getBuiltinModule('node:inspector').Session)();
  session?.connect();
  const costs = new Map<string, number>();
  const add = ({ functionName, url, lineNumber }: Runtime.CallFrame, cost: number): void => {
    const name = `${functionName} ${url.split('/').at(-1)}:${lineNumber + 1}`.slice(0, 60);
    costs.set(name, (costs.get(name) ?? 0) + cost);
  };
  /** Built-in functions count for their callers. */
  const addBytes = (node: HeapProfiler.SamplingHeapProfileNode, caller = node.callFrame): void => {
    const frame = node.callFrame.url === '' ? caller : node.callFrame;
    add(frame, node.selfSize);
    for (const child of node.children) addBytes(child, frame);
  };
  const addTime = ({ nodes }: Profiler.Profile): void => {
    for (const { callFrame, hitCount = 0 } of nodes) add(callFrame, 1000 * hitCount);
  };
  const sampling = {
    samplingInterval: 8192,
    includeObjectsCollectedByMajorGC: true,
    includeObjectsCollectedByMinorGC: true,
  };
  const start = () => {
    if (profile === 'bytes') session?.post('HeapProfiler.startSampling', sampling);
    if (profile === 'time') session?.post('Profiler.enable', () => session.post('Profiler.start'));
    const collections = new v8.GCProfiler();
    collections.start();
    timerBytes = 0;
    calls = {};
    return {
      collections,
      usedBytes: usedBytes(),
      cpu: process.cpuUsage(),
      atMs: performance.now(),
    };
  };
  let since: ReturnType<typeof start> | undefined;
  const report = (): void => {
    let bytes = usedBytes() - (since?.usedBytes ?? 0) - timerBytes;
    for (const { beforeGC, afterGC } of since?.collections.stop().statistics ?? [])
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    const { user, system } = process.cpuUsage(since?.cpu);
    const elapsedMs = performance.now() - (since?.atMs ?? 0);
    costs.clear();
    if (since !== undefined && profile === 'bytes')
      session?.post('HeapProfiler.stopSampling', (_error, result) => addBytes(result.profile.head));
    if (since !== undefined && profile === 'time')
      session?.post('Profiler.stop', (_error, result) => addTime(result.profile));
    const functions = [...costs].sort((left, right) => right[1] - left[1]).slice(0, 120);
    const { pid } = process;
    const json = JSON.stringify({
      role,
      pid,
      bytes,
      cpuMicroseconds: user + system,
      elapsedMs,
      calls,
      functions,
    });
    process.getBuiltinModule('node:fs').writeSync(2, `probe:${btoa(json)}:\n`);
  };
  process.on('SIGUSR2', () => {
    report();
    since = start();
  });
  report();
};

/** Adds counting where base/ipc/channel.ts and cluster/peers/peer-calls.ts dispatch a call. */
const withCountedCalls = (bundle: string): string =>
  bundle
    .replace(/const \w+ = this\.#handlers\.get\((\w+\.method)\);/, 'globalThis.countCall?.($1); $&')
    .replace(/\bdispatch\(from\d*, method\d*, \w+\) \{/, '$& globalThis.countCall?.("peer call");');

/**
 * Copies a build to `target`, with the probe in its programs, and returns the main one. The copy
 * must be able to find the build's `node_modules`.
 */
export const copyWithProbe = (build: string, target: string, options: ProbeOptions): string => {
  cpSync(join(build, 'src'), join(target, 'src'), { recursive: true });
  for (const [role, pattern] of Object.entries(programs)) {
    const [program = pattern] = globSync(pattern, { cwd: build });
    const call = `'use strict'; (${probe.toString()})('${role}', ${JSON.stringify(options)});\n`;
    const bundle = readFileSync(join(build, program), 'utf8');
    writeFileSync(join(target, program), call + withCountedCalls(bundle));
  }
  return join(target, programs.node);
};

const reportsIn = (log: string): readonly Report[] =>
  Array.from(readFileSync(log, 'latin1').matchAll(/probe:([\w+/=]+):/g), ([, report = '']) =>
    JSON.parse(atob(report)),
  );

/** Has each process of a node report. `data` is the node's data directory under `stockade up`. */
export const takeReports = (node: {
  readonly pid: number;
  readonly data: string;
}): Promise<readonly Report[]> => {
  const log = join(node.data, '..', 'node.log');
  const earlier = reportsIn(log);
  // The signal would end a process that has not announced its probe.
  const pids = treeOf([node.pid]).filter((pid) => earlier.some((report) => report.pid === pid));
  for (const pid of pids) process.kill(pid, 'SIGUSR2');
  return eventually('each process has reported', async () => {
    const reports = reportsIn(log)
      .slice(earlier.length)
      .filter(({ pid }) => pids.includes(pid));
    const isDone = (pid: number) =>
      reports.some((report) => report.pid === pid) || !existsSync(`/proc/${pid}`);
    return pids.every(isDone) && reports;
  });
};
