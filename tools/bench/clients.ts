// Measures our clients, a bare one, and `@libsql/client` alone, beside another commit and
// PostgreSQL. Each has a process of its own, which gets its jobs as lines of JSON. They take short
// turns, so that a machine whose speed drifts affects all of them alike.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { installPython, python, run } from '#test/clients/python/python.ts';
import { clients, installWithPrisma } from '#test/orms/install.ts';
import type { Build } from './application.ts';
import { type BenchCluster, servers } from './clusters.ts';
import { cpuMicrosecondsByKind, cpuMicrosecondsOf } from './process-tree.ts';
import { inOrderOfRound, median, medianRatio } from './timing.ts';

export interface ClientOptions {
  readonly seconds: number;
  readonly rounds: number;
  /** Seconds of each workload for each client, at least, before any is measured. */
  readonly warmUp: number;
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
  /** The schema has a full-text table meanwhile. */
  readonly hasFullText?: boolean;
  /** The clients of rates.mjs that run it, if not all do. */
  readonly clients?: readonly string[];
}

/** The elapsed time and the application's CPU time, divided by the number of calls. */
interface Run {
  readonly ms: number;
  readonly cpuMs: number;
  readonly count: number;
  /** How often `concurrently` has called a function again. */
  readonly reruns: number;
  /** For all calls: of the leader's `processKinds`, and then of the followers. */
  readonly serverMicroseconds: readonly number[];
}

interface Subject {
  readonly name: string;
  /** Its name in rates.mjs. */
  readonly client: string | undefined;
  /** Undefined for PostgreSQL. */
  readonly deployment: Deployment | undefined;
  readonly measure: (job: Job, seconds: number) => Promise<Run>;
}

/** Of one subject, for one call. `ratio` says how many times as fast it is as the first. */
interface Figures extends Omit<Run, 'count' | 'reruns'> {
  readonly ratio: number;
}

interface Comparison {
  readonly language: string;
  readonly subjects: readonly string[];
  readonly rows: AsyncIterable<{
    readonly name: string;
    readonly figures: readonly (Figures | undefined)[];
  }>;
}

const statementJobs: readonly Job[] = [
  { name: 'A read by key, 16 at once', workload: 'read', loops: 16 },
  { name: 'A read by key', workload: 'read' },
  { name: 'An insert, 16 at once', workload: 'insert', loops: 16 },
  { name: 'An insert', workload: 'insert' },
  { name: 'A TPC-B transaction', workload: 'tpcb' },
  { name: 'A TPC-B transaction, 8 at once', workload: 'tpcb', loops: 8 },
];

const ownClients = ['connection', 'createClient'];
const javascriptJobs: readonly Job[] = [
  ...statementJobs,
  ...[
    { name: '`db.batch()` of 10,000 inserts', workload: 'db.batch' },
    { name: '`tx.batch()` of 10,000 inserts', workload: 'tx.batch' },
    { name: 'A page through Drizzle', workload: 'drizzle' },
    { name: 'A page through Kysely', workload: 'kysely' },
    { name: 'A page through Prisma', workload: 'prisma' },
    { name: 'A read after a pause of 5 s', workload: 'rare' },
  ].map((job) => ({ ...job, clients: ownClients })),
];

const orders = { workload: 'order', loops: 16 };
const concurrentJobs: readonly Job[] = [
  { name: 'TPC-B, 1 client', workload: 'tpcb' },
  { name: 'TPC-B, 8 clients', workload: 'tpcb', loops: 8 },
  { name: 'TPC-B, 32 clients', workload: 'tpcb', loops: 32 },
  { name: 'TPC-B, 16 clients that pause for 10 ms', workload: 'paused tpcb', loops: 16 },
  { ...orders, name: 'An order with three lines, 16 clients' },
  { ...orders, name: 'Those orders, with 1% of ordinary inserts', workload: 'mixed order' },
  {
    ...orders,
    name: 'Those orders, with a full-text table in the schema',
    hasFullText: true,
    clients: ['createClient', 'concurrently'],
  },
  { name: '8 clients that read and then write one row', workload: 'counter', loops: 8 },
];

/** They read the table of rows.sql. */
const rowJobs: readonly Job[] = [
  { name: '100,000 short rows', workload: 'short rows' },
  { name: 'A page of 100 short rows', workload: 'page' },
  { name: '2,000 rows of 60 texts', workload: 'wide rows' },
];

const pythonJobs: readonly Job[] = [
  { name: 'A read by key', workload: 'read' },
  { name: 'A transaction of five statements', workload: 'transaction' },
  { name: '`executemany` of 10,000 inserts', workload: 'inserts' },
  { name: '`executemany` of 10,000 updates', workload: 'updates' },
  ...rowJobs,
  { name: '`bulk_create` of 50,000 rows', workload: 'bulk_create' },
];

const psycopg = 'psycopg[binary]==3.3.11';

/** Yields a table for each client. Its subjects are compared with the first of `deployments`. */
export async function* compareClients(
  deployments: readonly Deployment[],
  options: ClientOptions,
): AsyncGenerator<Comparison> {
  for (const [language, allJobs, startSubjects] of [
    ['JavaScript', javascriptJobs, startJavascript],
    ['Rows in JavaScript', rowJobs, startRows],
    ['Concurrent transactions', concurrentJobs, startConcurrent],
    ['Stock client over HTTPS', statementJobs, startStock('https')],
    ['Stock client over wss', statementJobs, startStock('wss')],
    ['Python', pythonJobs, startPython],
  ] as const) {
    const jobs = allJobs.filter(({ name }) => `${language}: ${name}`.match(options.only));
    if (jobs.length === 0) continue;
    if (language !== 'Python') await installWithPrisma();
    const subjects = await startSubjects(deployments, options);
    const names = subjects.map(({ name }) => name);
    yield { language, subjects: names, rows: measureJobs(subjects, jobs, options) };
  }
}

const rates = [process.execPath, join(clients, 'rates.mjs')];

const startAtLeader = async (name: string, client: string, scheme: string, one: Deployment) => {
  const url = `${scheme}://127.0.0.1:${await one.cluster.leaderPort()}`;
  return startSubject(name, [...rates, client, url], one);
};

const startStock = (scheme: string) => (deployments: readonly Deployment[]) =>
  Promise.all(deployments.map((one) => startAtLeader(one.build.name, 'stock', scheme, one)));

// Each client replaces the tables, so those of one cluster start one after another.
const startJavascript = async (deployments: readonly Deployment[], { postgres }: ClientOptions) => {
  const own = deployments.at(-1) ?? assert.fail();
  const connections = deployments.map((one) =>
    startSubject(`\`connection()\` of ${one.build.name}`, [...rates, 'connection'], one),
  );
  return [
    ...(await Promise.all(connections)),
    await startSubject('`createClient`', [...rates, 'createClient'], own),
    await startAtLeader('Bare client', 'bare', 'wss', own),
    ...(await startPostgres(postgres)),
  ];
};

const startRows = async (deployments: readonly Deployment[], { postgres }: ClientOptions) => [
  ...(await Promise.all(
    deployments.map((one) => startSubject(one.build.name, [...rates, 'createClient'], one)),
  )),
  ...(await startPostgres(postgres)),
];

const startPostgres = async (url: string | undefined) =>
  url === undefined ? [] : [await startSubject('PostgreSQL', [...rates, 'postgres'], url)];

/** Ordinary transactions on each cluster come first, so that the others are compared with them. */
const startConcurrent = async (deployments: readonly Deployment[], { postgres }: ClientOptions) => {
  const own = deployments.at(-1) ?? assert.fail();
  const ordinary = deployments.map((one) =>
    startSubject(`Ordinary ones of ${one.build.name}`, [...rates, 'createClient'], one),
  );
  return [
    ...(await Promise.all(ordinary)),
    await startSubject('`concurrently`', [...rates, 'concurrently'], own),
    ...(await startPostgres(postgres)),
  ];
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
  const nextRun = async (): Promise<Omit<Run, 'serverMicroseconds'>> =>
    JSON.parse((await lines.next()).value ?? assert.fail(`The client of ${name} has exited`));
  await nextRun();
  const serverTimes = isPostgres ? () => [] : await serverClockOf(database.cluster);
  const measure = async (job: Job, seconds: number): Promise<Run> => {
    const before = serverTimes();
    child.stdin.write(`${JSON.stringify({ ...job, seconds })}\n`);
    const result = await nextRun();
    if (!isPostgres) await database.cluster.settle();
    const serverMicroseconds = serverTimes().map((time, at) => time - (before[at] ?? 0));
    return { ...result, serverMicroseconds };
  };
  return { name, client: args[1], deployment: isPostgres ? undefined : database, measure };
};

/** Returns a function that reads the totals for `Run.serverMicroseconds`. */
const serverClockOf = async ({ pids, portBase, leaderPort }: BenchCluster) => {
  const leader = pids[((await leaderPort()) - portBase) / 10] ?? assert.fail();
  const followers = pids.filter((pid) => pid !== leader);
  return () => [...cpuMicrosecondsByKind(leader), cpuMicrosecondsOf(followers)];
};

const sumOf = (values: readonly number[]): number => values.reduce((sum, one) => sum + one, 0);

/** The kernel counts in ticks of 10 ms, which is too coarse for the median of short runs. */
const serverTimesPerCall = (runs: readonly Run[]): readonly number[] => {
  const calls = sumOf(runs.map(({ count }) => count));
  return (runs[0]?.serverMicroseconds ?? []).map(
    (_, at) => sumOf(runs.map(({ serverMicroseconds }) => serverMicroseconds[at] ?? 0)) / calls,
  );
};

const describeConflicts = (runs: readonly Run[]): string => {
  const share = sumOf(runs.map(({ reruns }) => reruns)) / sumOf(runs.map(({ count }) => count));
  return ` (${(100 * share).toFixed(1)}% conflict)`;
};

const takesPart = ({ client = '' }: Subject, job: Job): boolean =>
  job.clients?.includes(client) ?? true;

/** Nodes get faster for minutes, so each cluster gets the same time, however many share it. */
const warmUpAll = async (subjects: readonly Subject[], job: Job, seconds: number) => {
  const sharersOf = ({ deployment }: Subject): number =>
    subjects.filter((other) => other.deployment === deployment).length;
  const most = Math.max(...subjects.map(sharersOf));
  for (const subject of subjects)
    await subject.measure(
      job,
      subject.deployment ? (seconds * most) / sharersOf(subject) : seconds,
    );
};

/** Yields the figures of each job, in the order of `subjects`. */
async function* measureJobs(
  subjects: readonly Subject[],
  jobs: readonly Job[],
  { seconds, rounds, warmUp }: ClientOptions,
) {
  // Of the jobs of a workload, that with the most calls at once warms up fastest.
  const busiest = jobs.toSorted((left, right) => (left.loops ?? 1) - (right.loops ?? 1));
  for (const job of new Map(busiest.map((one) => [one.workload, one])).values())
    await warmUpAll(
      subjects.filter((subject) => takesPart(subject, job)),
      job,
      warmUp,
    );
  for (const job of jobs) {
    const cells = subjects.map((subject) => ({ subject, runs: [] as Run[] }));
    for (let round = 0; round < rounds; round++) {
      for (const { subject, runs } of inOrderOfRound(cells, round))
        if (takesPart(subject, job)) runs.push(await subject.measure(job, seconds));
    }
    const timesOf = (runs: readonly Run[] = []) => runs.map(({ ms }) => ms);
    const figures = cells.map(({ runs }) =>
      runs.length === 0
        ? undefined
        : {
            ms: median(timesOf(runs)),
            cpuMs: median(runs.map(({ cpuMs }) => cpuMs)),
            serverMicroseconds: serverTimesPerCall(runs),
            ratio: medianRatio(timesOf(cells[0]?.runs), timesOf(runs)),
          },
    );
    const concurrent = cells.find(({ subject }) => subject.client === 'concurrently');
    yield { name: job.name + (concurrent ? describeConflicts(concurrent.runs) : ''), figures };
  }
}
