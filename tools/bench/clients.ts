// Measures our clients for JavaScript and Python, beside those of another commit, `@libsql/client`
// alone, and psycopg. Each has a process of its own, which gets its jobs as lines of JSON. They
// take turns, so that a machine whose speed drifts affects all of them alike.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { installPython, python, run } from '#test/clients/python/python.ts';
import { clients, install } from '#test/orms/install.ts';
import { type Build, medianRatio } from './application.ts';
import { type BenchCluster, servers } from './clusters.ts';
import { median } from './timing.ts';

export interface ClientOptions {
  readonly seconds: number;
  readonly rounds: number;
  readonly only: string;
  readonly postgres?: string;
}

/** Three nodes of a build, which the clients of that build use. */
export interface Deployment {
  readonly build: Build;
  readonly cluster: BenchCluster;
  /** That of `stockade up`. */
  readonly directory: string;
}

interface Job {
  readonly name: string;
  readonly workload: string;
  /** How many calls are in progress at once. */
  readonly loops?: number;
}

/** The elapsed time and the application's CPU time, divided by the number of calls. */
interface Run {
  readonly ms: number;
  readonly cpuMs: number;
}

interface Subject {
  readonly name: string;
  readonly measure: (job: Job, seconds: number) => Promise<Run>;
}

/** The medians of one subject. `ratio` is the time of the first subject divided by this one's. */
interface Figures extends Run {
  readonly ratio: number;
}

interface Comparison {
  readonly language: string;
  readonly subjects: readonly string[];
  readonly rows: AsyncIterable<{ readonly name: string; readonly figures: readonly Figures[] }>;
}

const javascriptJobs: readonly Job[] = [
  { name: 'A read by key', workload: 'read' },
  { name: 'A read by key, 16 at once', workload: 'read', loops: 16 },
  { name: 'A transaction of three statements, 8 at once', workload: 'transaction', loops: 8 },
  { name: 'An insert', workload: 'insert' },
  { name: 'An insert, 64 at once', workload: 'insert', loops: 64 },
  { name: '`db.batch()` of 10,000 inserts', workload: 'db.batch' },
  { name: '`tx.batch()` of 10,000 inserts', workload: 'tx.batch' },
];

const pythonJobs: readonly Job[] = [
  { name: 'A read by key', workload: 'read' },
  { name: 'A transaction of five statements', workload: 'transaction' },
  { name: '`executemany` of 10,000 inserts', workload: 'inserts' },
  { name: '`executemany` of 10,000 updates', workload: 'updates' },
  { name: 'A result of 100,000 rows', workload: 'result' },
];

const psycopg = 'psycopg[binary]==3.3.11';

/** Yields a table for each language. The first of `deployments` is compared with the others. */
export async function* compareClients(
  deployments: readonly Deployment[],
  options: ClientOptions,
): AsyncGenerator<Comparison> {
  for (const [language, allJobs, startSubjects] of [
    ['JavaScript', javascriptJobs, startJavascript],
    ['Python', pythonJobs, startPython],
  ] as const) {
    const jobs = allJobs.filter(({ name }) => `${language}: ${name}`.match(options.only));
    if (jobs.length === 0) continue;
    const subjects = await startSubjects(deployments, options);
    const names = subjects.map(({ name }) => name);
    yield { language, subjects: names, rows: measureJobs(subjects, jobs, options) };
  }
}

const startJavascript = async (deployments: readonly Deployment[]): Promise<Subject[]> => {
  await install(clients);
  const command = [process.execPath, join(clients, 'rates.mjs')];
  const [own = assert.fail()] = deployments;
  const alone = [...command, urlOf(await own.cluster.leaderPort())];
  return Promise.all([
    ...deployments.map((one) => startSubject(one.build.name, command, one)),
    startSubject('`@libsql/client` alone', alone, own),
  ]);
};

const startPython = async (deployments: readonly Deployment[], { postgres }: ClientOptions) => {
  await installPython();
  if (postgres !== undefined) await run([python, '-m', 'pip', 'install', psycopg]);
  const command = [python, join(import.meta.dirname, 'rates.py')];
  return Promise.all([
    ...deployments.map((one) => startSubject(one.build.name, command, one)),
    ...(postgres === undefined ? [] : [startSubject('psycopg', command, postgres)]),
  ]);
};

const urlOf = (port: number): string => `https://127.0.0.1:${port}`;

const variablesOf = ({ build, cluster, directory }: Deployment): NodeJS.ProcessEnv => ({
  DATABASE_URLS: [0, 10, 20].map((offset) => urlOf(cluster.portBase + offset)).join(),
  DATABASE_TOKEN: readFileSync(join(directory, 'application.token'), 'utf8').trim(),
  DATABASE_CA: join(directory, 'https-ca.crt'),
  NODE_EXTRA_CA_CERTS: join(directory, 'https-ca.crt'),
  CLIENT_SOURCES: join(build.sources, 'clients'),
  PYTHONPATH: join(build.sources, 'clients/python/src'),
});

/** Resolves once the process has filled its tables. A string as `database` is PostgreSQL's URL. */
const startSubject = async (
  name: string,
  [program = '', ...args]: readonly string[],
  database: Deployment | string,
): Promise<Subject> => {
  const isPostgres = typeof database === 'string';
  const env = isPostgres ? { ...process.env, POSTGRES_URL: database } : variablesOf(database);
  const child = spawn(program, args, { env, stdio: ['pipe', 'pipe', 'inherit'] });
  servers.push(child);
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextRun = async (): Promise<Run> =>
    JSON.parse((await lines.next()).value ?? assert.fail(`The client of ${name} has exited`));
  await nextRun();
  const measure = async (job: Job, seconds: number): Promise<Run> => {
    child.stdin.write(`${JSON.stringify({ ...job, seconds })}\n`);
    const result = await nextRun();
    if (!isPostgres) await database.cluster.settle();
    return result;
  };
  return { name, measure };
};

/** Yields the figures of each job, in the order of `subjects`. A first round only warms up. */
async function* measureJobs(
  subjects: readonly Subject[],
  jobs: readonly Job[],
  { seconds, rounds }: ClientOptions,
) {
  for (const job of jobs) {
    const cells = subjects.map((subject) => ({ subject, runs: [] as Run[] }));
    for (let round = 0; round <= rounds; round++) {
      // A run pays for what the previous one left, such as a checkpoint, so the order alternates.
      for (const { subject, runs } of round % 2 === 0 ? cells.toReversed() : cells) {
        const result = await subject.measure(job, seconds);
        if (round > 0) runs.push(result);
      }
    }
    const timesOf = (runs: readonly Run[] = []) => runs.map(({ ms }) => ms);
    const figures = cells.map(({ runs }) => ({
      ms: median(timesOf(runs)),
      cpuMs: median(runs.map(({ cpuMs }) => cpuMs)),
      ratio: medianRatio(timesOf(cells[0]?.runs), timesOf(runs)),
    }));
    yield { name: job.name, figures };
  }
}
