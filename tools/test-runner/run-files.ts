// Runs test files side by side, as many as keep the cores busy, and reports where the time went.
import { type ChildProcess, spawn } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { processTreeOf, sendSignal } from '#test/e2e/support/process-tree.ts';

export interface RunOptions {
  /** In the order in which they start. */
  readonly files: readonly string[];
  /** The working directory of the tests. */
  readonly directory: string;
  readonly nodeOptions: readonly string[];
  readonly environmentOf: (file: string) => NodeJS.ProcessEnv;
  /** A file is left out if the slowest of all would not finish by then. None is interrupted. */
  readonly limitSeconds: number;
  /** The CPU seconds of files in an earlier run, perhaps on another machine. */
  readonly times: Readonly<Record<string, number>>;
  /** Whether a file runs regardless of the limit. */
  readonly isRequired: (file: string) => boolean;
  /** While such a file runs, there is a core for each running file. */
  readonly isTimeSensitive: (file: string) => boolean;
  /** The time for each test of a file, including its subtests. */
  readonly timeoutMsOf: (file: string) => number;
  readonly print: (text: string) => void;
  /** By default, this one. */
  readonly machine?: Machine;
  /** Kills the running files. Abort it before an early exit: Ctrl-C does not reach them. */
  readonly signal: AbortSignal;
}

interface Machine {
  readonly cores: number;
  /** The CPU time of all its processes so far. NaN if unknown, which keeps the concurrency low. */
  readonly cpuSeconds: () => number;
}

export interface FileResult {
  readonly file: string;
  /** Numbers of tests. `failed` is at least 1 if the process did not report success. */
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
  readonly seconds: number;
  /** Of its process and those descendants that did not outlive their parent. NaN without /proc. */
  readonly cpuSeconds: number;
  /** The start of Node.js's report on the tests that failed, if it printed one. */
  readonly failures?: string | undefined;
}

export interface Run {
  readonly results: readonly FileResult[];
  readonly leftOut: readonly string[];
  readonly seconds: number;
  /** Of all processes on the machine. */
  readonly cpuSeconds: number;
}

const sampleSeconds = 0.5;
const progressSeconds = 60;
const slowestCount = 20;
const failureLinesMax = 40;

const nowSeconds = (): number => performance.now() / 1000;

const describeSeconds = (seconds: number, digits = 1): string =>
  Number.isNaN(seconds) ? '?' : seconds.toFixed(digits);

const thisMachine: Machine = {
  cores: availableParallelism(),
  cpuSeconds: () => {
    const busyMs = cpus().map(({ times }) => times.user + times.nice + times.sys + times.irq);
    return busyMs.length === 0 ? Number.NaN : busyMs.reduce((sum, ms) => sum + ms) / 1000;
  },
};

let reapedSeconds = 0;

/** The CPU time of the children that exited since the last call: cutime and cstime of proc(5). */
const takeReapedSeconds = (): number => {
  if (!existsSync('/proc/self/stat')) return Number.NaN;
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)?.split(' ') ?? [];
  const before = reapedSeconds;
  reapedSeconds = (Number(fields[13]) + Number(fields[14])) / 100;
  return reapedSeconds - before;
};

/** Also kills the nodes that a test has started, which have process groups of their own. */
const killWithDescendants = (child: ChildProcess): void => {
  const isRunning = child.exitCode === null && child.signalCode === null;
  if (isRunning && child.pid !== undefined) {
    // The file's own process group too, for a system that does not list its processes.
    for (const pid of [...processTreeOf(child.pid), -child.pid]) sendSignal(pid, 'SIGKILL');
  }
  // An orphan may still have the other ends, and `close` would wait for it.
  for (const stream of child.stdio) stream?.destroy();
};

/**
 * Node.js fails a test that waits too long, but cannot interrupt a loop, and does not exit while a
 * test's socket or timer is left. So a file is killed once no test has started for the timeout and
 * a fifth more, in which a test that timed out can clean up. Resolves to the reason, if it was.
 */
const waitOrKill = async (child: ChildProcess, timeoutMs: number): Promise<string | undefined> => {
  let position = 'before its first test';
  let reason: string | undefined;
  using watchdog = setTimeout(() => {
    reason = `✖ killed, because the file hung ${position}\n`;
    killWithDescendants(child);
  }, 1.2 * timeoutMs);
  createInterface(child.stdio[3] as Readable).on('line', (name) => {
    position = `in or after the test ${name}`;
    watchdog.refresh();
  });
  await once(child, 'close');
  return reason;
};

/** Prints the output when the file has ended or, if it is the only one, as it comes. */
const runFile = async (file: string, options: RunOptions): Promise<FileResult> => {
  const { files, nodeOptions, directory, environmentOf, print } = options;
  const startSeconds = nowSeconds();
  const timeoutMs = options.timeoutMsOf(file);
  const ownOptions = [
    '--test-reporter=spec',
    `--test-timeout=${timeoutMs}`,
    `--import=${import.meta.resolve('./announce-tests.mjs')}`,
  ];
  const child = spawn(process.execPath, [...ownOptions, ...nodeOptions, file], {
    cwd: directory,
    env: { ...environmentOf(file), NODE_TEST_CONTEXT: undefined },
    stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    // With autogroups, Linux divides the CPU among sessions (sched(7)). In the runner's session,
    // all files with their clients and servers would get as much as one child process of a node.
    detached: true,
  });
  using _abort = addAbortListener(options.signal, () => killWithDescendants(child));
  let output = '';
  const addOutput = (text: string): void => {
    output += text;
    if (files.length === 1) print(text);
  };
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding('utf8').on('data', addOutput);
  }
  let cpuSeconds = 0;
  child.once('exit', () => {
    cpuSeconds = takeReapedSeconds();
  });
  const hang = await waitOrKill(child, timeoutMs);
  if (hang !== undefined) addOutput(hang);
  const count = (name: string): number =>
    Number([...output.matchAll(new RegExp(`ℹ ${name} (\\d+)`, 'g'))].at(-1)?.[1] ?? 0);
  // A process that exits early reports no totals, even if its exit code is 0.
  const hasSucceeded =
    hang === undefined && child.exitCode === 0 && output.includes('ℹ duration_ms');
  const failed = Math.max(count('fail') + count('cancelled'), hasSucceeded ? 0 : 1);
  const seconds = nowSeconds() - startSeconds;
  if (files.length > 1) {
    const times = `${seconds.toFixed(1)} s, ${describeSeconds(cpuSeconds)} s of CPU`;
    const totals = /^ℹ tests \d+\n(?:ℹ \w+ [\d.]+\n)+/m;
    print(`${failed > 0 ? 'FAILED' : 'ok'} ${file} (${times})\n${output.replace(totals, '')}`);
  }
  const failures = output.split('✖ failing tests:\n\n')[1]?.split('\n', failureLinesMax).join('\n');
  const counts = { passed: count('pass'), failed, skipped: count('skipped') };
  return { file, ...counts, seconds, cpuSeconds, failures };
};

/**
 * One more file while a quarter of the machine is idle, and one fewer while none of it is. A fixed
 * number would leave cores idle while tests wait, and starve nodes into elections while they work.
 */
const nextConcurrency = (current: number, busyShare: number, cores: number): number => {
  const step = Number(busyShare < 0.75) - Number(busyShare > 0.95);
  return Math.min(Math.max(current + step, cores), 2 * cores + 1, 16);
};

/** How long the slowest file has taken, or will take if it slows down as the finished ones have. */
export const slowestSecondsOf = (
  results: readonly FileResult[],
  { files, times }: Pick<RunOptions, 'files' | 'times'>,
): number => {
  const known = results.filter(({ file }) => file in times);
  const takenSeconds = known.reduce((sum, { seconds }) => sum + seconds, 0);
  const keptSeconds = known.reduce((sum, { file }) => sum + (times[file] ?? 0), 0);
  const slowness = keptSeconds === 0 ? 1 : takenSeconds / keptSeconds;
  const expected = files.map((file) => slowness * (times[file] ?? 0));
  return Math.max(...expected, ...results.map(({ seconds }) => seconds));
};

export const runFiles = async (options: RunOptions): Promise<Run> => {
  const { files, limitSeconds, isRequired, isTimeSensitive, print } = options;
  const { cores, cpuSeconds: machineCpuSeconds } = options.machine ?? thisMachine;
  const start = { seconds: nowSeconds(), cpuSeconds: machineCpuSeconds() };
  const waiting = [...files];
  const running = new Set<string>();
  const results: FileResult[] = [];
  const leftOut: string[] = [];
  const done = Promise.withResolvers<void>();
  let concurrency = nextConcurrency(0, 1, cores);

  // Nodes work in bursts, so an idle moment does not show that there is room for another file.
  const hasRoom = (): boolean =>
    running.size < concurrency &&
    (running.size < cores || ![...running, ...waiting.slice(0, 1)].some(isTimeSensitive));
  const startFiles = (): void => {
    while (hasRoom()) {
      const file = waiting.shift();
      if (file === undefined) break;
      const slowestSeconds = slowestSecondsOf(results, options);
      const fits = nowSeconds() - start.seconds + slowestSeconds < limitSeconds;
      if (fits || isRequired(file)) runAndContinue(file).catch(done.reject);
      else leftOut.push(file);
    }
    if (running.size === 0) done.resolve();
  };
  const runAndContinue = async (file: string): Promise<void> => {
    running.add(file);
    results.push(await runFile(file, options));
    running.delete(file);
    startFiles();
  };

  let sample = start;
  using _sampling = setInterval(() => {
    const previous = sample;
    sample = { seconds: nowSeconds(), cpuSeconds: machineCpuSeconds() };
    const busyCores =
      (sample.cpuSeconds - previous.cpuSeconds) / (sample.seconds - previous.seconds);
    concurrency = nextConcurrency(concurrency, busyCores / cores, cores);
    startFiles();
  }, 1000 * sampleSeconds);
  using _progress = setInterval(() => {
    print(
      `test: ${results.length} of ${files.length} files done; running ${[...running].join(' ')}\n`,
    );
  }, 1000 * progressSeconds);

  takeReapedSeconds();
  startFiles();
  await done.promise;
  const cpuSeconds = machineCpuSeconds() - start.cpuSeconds;
  return { results, leftOut, seconds: nowSeconds() - start.seconds, cpuSeconds };
};

/** The slowest files, those that were left out or failed, and the totals. */
export const describeRun = ({ results, leftOut, seconds, cpuSeconds }: Run): string => {
  const sum = (key: Exclude<keyof FileResult, 'file' | 'failures'>): number =>
    Math.round(results.reduce((total, result) => total + result[key], 0));
  const section = (title: string, lines: readonly string[]): readonly string[] =>
    lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`), ''];
  const column = (value: number): string => describeSeconds(value).padStart(6);
  const slowest = results.toSorted((a, b) => b.seconds - a.seconds).slice(0, slowestCount);
  return [
    '',
    ...section(
      'The slowest files (seconds, and seconds of CPU):',
      slowest.map((one) => `${column(one.seconds)} ${column(one.cpuSeconds)}  ${one.file}`),
    ),
    ...section('Left out for lack of time:', leftOut.toSorted()),
    // A log that keeps only its end must still say why a test failed.
    ...(results.length > 1 ? results.flatMap(({ failures }) => failures ?? []) : []),
    ...section(
      'Failed:',
      results.filter(({ failed }) => failed > 0).map(({ file }) => file),
    ),
    `${results.length} files in ${Math.round(seconds)} s, ${leftOut.length} left out. CPU time: ` +
      `${describeSeconds(sum('cpuSeconds'), 0)} s in the files, ${describeSeconds(cpuSeconds, 0)} s on the whole machine.`,
    `${sum('passed')} passed, ${sum('failed')} failed, ${sum('skipped')} skipped`,
    '',
  ].join('\n');
};
