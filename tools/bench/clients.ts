// Compares `@libsql/client` alone, at the leader, with the same on top of stockadedb-client. Each
// has a process of its own, and they take turns, so that a machine whose speed drifts affects both.
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { clients, install } from '#test/orms/install.ts';
import { type BenchCluster, servers } from './clusters.ts';
import { median } from './timing.ts';

export interface ClientOptions {
  readonly seconds: number;
  readonly rounds: number;
  readonly only: string;
}

/** Calls per second, and the application's CPU time for each. */
interface Run {
  readonly rate: number;
  readonly cpuUs: number;
}

const jobs = [
  { workload: 'reads', loops: 1 },
  { workload: 'reads', loops: 16 },
  { workload: 'transactions', loops: 8 },
  { workload: 'inserts', loops: 1 },
  { workload: 'inserts', loops: 64 },
];

/** @throws if the process exits first */
const nextMessage = async (child: ChildProcess): Promise<Run> => {
  const exit = new AbortController();
  const abort = (): void => exit.abort();
  child.once('exit', abort);
  const [message] = await once(child, 'message', { signal: exit.signal });
  child.off('exit', abort);
  return message;
};

const startSubject = async (subject: string, cluster: BenchCluster, directory: string) => {
  const urlOf = (port: number): string => `https://127.0.0.1:${port}`;
  const env = {
    DATABASE_URLS: [0, 10, 20].map((offset) => urlOf(cluster.portBase + offset)).join(),
    DATABASE_TOKEN: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
    NODE_EXTRA_CA_CERTS: join(directory, 'https-ca.crt'),
  };
  const args = [subject, urlOf(await cluster.leaderPort())];
  const child = fork(join(clients, 'rates.mjs'), args, { env, execArgv: [] });
  servers.push(child);
  await nextMessage(child);
  return async (job: object): Promise<Run> => {
    await cluster.settle();
    child.send(job);
    return nextMessage(child);
  };
};

const medianOf = (runs: readonly Run[]): Run => ({
  rate: median(runs.map(({ rate }) => rate)),
  cpuUs: median(runs.map(({ cpuUs }) => cpuUs)),
});

/** Yields the medians of each workload, after a round that warms up. */
export async function* compareClients(
  cluster: BenchCluster,
  directory: string,
  { seconds, rounds, only }: ClientOptions,
) {
  await install(clients);
  const runAlone = await startSubject('alone', cluster, directory);
  const runOurs = await startSubject('ours', cluster, directory);
  for (const job of jobs.filter(({ workload }) => workload.match(only))) {
    const pairs: { alone: Run; ours: Run }[] = [];
    for (let round = 0; round <= rounds; round++) {
      const alone = await runAlone({ ...job, seconds });
      const ours = await runOurs({ ...job, seconds });
      if (round > 0) pairs.push({ alone, ours });
    }
    yield {
      name: `${job.workload}, ${job.loops} at once`,
      alone: medianOf(pairs.map(({ alone }) => alone)),
      ours: medianOf(pairs.map(({ ours }) => ours)),
      ratio: median(pairs.map(({ alone, ours }) => ours.rate / alone.rate)),
    };
  }
}
