// Runs one workload against one cluster with wrk.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { BenchCluster } from './clusters.ts';
import { countContextSwitches, cpuMicrosecondsOf } from './process-tree.ts';
import { inOrderOfRound, medianRatio } from './timing.ts';
import { rows, type Workload, warmUpWorkload } from './workloads.ts';

export interface Measurement {
  /** Successful requests per second. */
  readonly rate: number;
  readonly requests: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Microseconds of CPU time per request, over all processes of all nodes. */
  readonly cpu: number;
  /** Context switches per request, over the same processes. */
  readonly switches: number;
}

/** Draws keys from 1 to `keys`. Failed requests are reported and set the exit status. */
export const runWrk = (
  { port, followerPort, password, pids }: BenchCluster,
  workload: Workload,
  duration: number,
  keys = rows,
): Measurement => {
  const headers = [
    'Content-Type: application/json',
    `Authorization: Basic ${btoa(`admin:${password}`)}`,
    ...(workload.newConnections ? ['Connection: close'] : []),
  ];
  const args = [
    '--threads=1',
    '--timeout=30',
    `--connections=${workload.clients}`,
    `--duration=${duration}s`,
    `--script=${join(import.meta.dirname, 'request.lua')}`,
    ...headers.map((header) => `--header=${header}`),
    `https://127.0.0.1:${workload.throughFollower ? followerPort : port}`,
    `${keys}`,
    ...workload.requests.flat(),
  ];
  const cpuBefore = cpuMicrosecondsOf(pids);
  const switchesSince = countContextSwitches(pids);
  const output = execFileSync('wrk', args, {
    encoding: 'utf8',
    env: { ...process.env, BENCH_TOKENS: workload.tokens?.join(' ') },
  });
  const { requests, failed, seconds, p50Ms, p99Ms } = JSON.parse(
    output.slice(output.lastIndexOf('{')),
  );
  if (failed > 0) {
    process.stderr.write(`${workload.name}: ${failed} of ${requests} requests failed\n`);
    process.exitCode = 1;
  }
  const cpu = (cpuMicrosecondsOf(pids) - cpuBefore) / requests;
  const switches = switchesSince() / requests;
  return { rate: (requests - failed) / seconds, requests, p50Ms, p99Ms, cpu, switches };
};

/** V8 has optimized the request path after about this many requests. */
export const warmUpRequests = 50_000;
const warmUpSeconds = 2;
/** On a slow machine, the first login and the start of a reader outlast a run. */
const coldRunsMax = 5;

/** Sends at least `requests` of a workload, and returns their number. */
export const sendAtLeast = (
  cluster: BenchCluster,
  workload: Workload,
  requests: number,
): number => {
  let sent = 0;
  let rate = Infinity;
  for (let run = 1; sent < requests; run++) {
    // The end of a run cancels its reads, which may cost a warm reader.
    const seconds = Math.max(
      warmUpSeconds,
      Math.min(Math.ceil((requests - sent) / rate), 10 * run),
    );
    const measured = runWrk(cluster, workload, seconds);
    sent += measured.requests;
    rate = measured.rate;
    assert.ok(sent > 0 || run <= coldRunsMax, `no request of ${workload.name} succeeded`);
  }
  return sent;
};

/** Sends reads and writes until their rates have settled, to a follower too if that is used. */
export const warmUp = (
  cluster: BenchCluster,
  workloads: readonly Workload[],
  requests: number,
): void => {
  sendAtLeast(cluster, warmUpWorkload, requests);
  if (workloads.some(({ throughFollower }) => throughFollower))
    sendAtLeast(cluster, { ...warmUpWorkload, throughFollower: true }, requests);
};

/**
 * Warms up each subject, measures them in turn, and returns each one's median run. `ratio` is the
 * median of its rate relative to the last subject's in the same round, because machines drift.
 */
export const alternate = (
  subjects: readonly (readonly [BenchCluster, Workload])[],
  seconds: number,
  rounds = 3,
): readonly (Measurement & { readonly ratio: number })[] => {
  const cells = subjects.map((subject) => ({ subject, runs: [] as Measurement[] }));
  for (const subject of subjects) runWrk(...subject, 1);
  for (let round = 0; round < rounds; round++)
    for (const { subject, runs } of inOrderOfRound(cells, round))
      runs.push(runWrk(...subject, seconds));
  const ratesOf = (runs: readonly Measurement[] = []) => runs.map(({ rate }) => rate);
  return cells.map(({ runs }) => ({
    ...(runs.toSorted((a, b) => a.rate - b.rate)[rounds >> 1] ?? assert.fail()),
    ratio: medianRatio(ratesOf(runs), ratesOf(cells.at(-1)?.runs)),
  }));
};
