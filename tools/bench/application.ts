// An application's transactions, on three nodes of each build and on PostgreSQL. The subjects take
// turns, so that a machine whose speed drifts affects all of them alike.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { messageOf } from '#base/errors.ts';
import {
  balancerPortOf,
  behindBalancer,
  localBalancerConfig,
} from '#test/e2e/support/balancer-config.ts';
import { type BenchCluster, servers, startEdited, startServer } from './clusters.ts';
import { inOrderOfRound } from './timing.ts';
import { TpcbClient, type TpcbJob } from './tpcb.ts';
import { insert } from './workloads.ts';
import { runWrk } from './wrk.ts';

interface TransactionRow {
  readonly kind: 'transactions';
  readonly name: string;
  readonly scheme: 'https' | 'wss';
  readonly via: 'HAProxy' | 'leader' | 'follower';
  readonly style: TpcbJob['style'];
  readonly hasSecondUser: boolean;
}

export type Row =
  TransactionRow | { readonly kind: 'inserts'; readonly name: string; readonly clients: number };

/** The row with which the other transactions are compared. */
export const baseRow: TransactionRow = {
  kind: 'transactions',
  name: 'HTTPS at the leader',
  scheme: 'https',
  via: 'leader',
  style: 'statements',
  hasSecondUser: false,
};

/** Those in which the administrator writes come last; see `activeUserMs`. */
export const applicationRows: readonly Row[] = [
  { ...baseRow, name: 'HTTPS through HAProxy', via: 'HAProxy' },
  { ...baseRow, name: 'HTTPS through a follower', via: 'follower' },
  { ...baseRow, name: 'WebSocket at the leader', scheme: 'wss' },
  { ...baseRow, name: 'WebSocket through a follower', scheme: 'wss', via: 'follower' },
  { ...baseRow, name: 'as one `batch`', style: 'batch' },
  { ...baseRow, name: 'with a savepoint', style: 'savepoint' },
  baseRow,
  { ...baseRow, name: 'with a second user who writes every 3 s', hasSecondUser: true },
  { kind: 'inserts', name: 'plain inserts by 16 clients', clients: 16 },
  { kind: 'inserts', name: 'plain inserts by 64 clients', clients: 64 },
];

const clients = 8;
const secondUserIntervalMs = 3000;
/** Up to 1.2, a user's write slows the transactions of other users for this long. */
const activeUserMs = 10_000;

/** A database under test. */
export interface Subject {
  readonly name: string;
  /** The rate per second, or undefined if the row does not apply. */
  measure(row: Row, seconds: number): Promise<number | undefined>;
}

/** One version of Stockade. */
export interface Build {
  readonly name: string;
  /** The directories of its bundled programs and of its source tree. */
  readonly programs: string;
  readonly sources: string;
}

export const needsHaproxy = (row: Row): boolean => 'via' in row && row.via === 'HAProxy';

const startClient = async (url: string, accounts: number, directory?: string) => {
  const client = await TpcbClient.start(directory);
  servers.push(client.process);
  await client.run({ url, style: 'setup', accounts });
  return client;
};

const startHaproxy = ({ sources }: Build, { portBase }: BenchCluster, directory: string): void => {
  const shipped = readFileSync(join(sources, 'config/haproxy/haproxy.cfg'), 'utf8');
  const path = join(directory, 'haproxy.cfg');
  writeFileSync(path, localBalancerConfig(shipped, portBase, join(directory, 'https-ca.crt')));
  startServer('haproxy', ['-db', '-f', path]);
};

/** Asked before each run, because filling the tables of a slow machine can cause an election. */
const currentPorts = async ({ portBase, leaderPort }: BenchCluster) => {
  const leader = await leaderPort();
  const follower = leader === portBase ? portBase + 10 : portBase;
  return { leader, follower, HAProxy: balancerPortOf(portBase) };
};

const writeOccasionally = async ({ execute }: BenchCluster, seconds: number): Promise<void> => {
  const startMs = performance.now();
  for (let dueMs = 0; dueMs < seconds * 1000; dueMs += secondUserIntervalMs) {
    await delay(Math.max(0, startMs + dueMs - performance.now()));
    await execute(["INSERT INTO event (note) VALUES ('second user')"]);
  }
};

/** Starts three nodes in `directory` and, if a row needs it, HAProxy with the build's own file. */
export const stockadeSubject = async (
  build: Build,
  directory: string,
  rows: readonly Row[],
  accounts: number,
): Promise<Subject> => {
  const program = join(build.programs, 'src/cli/main.js');
  const cluster = await startEdited(program, directory, behindBalancer);
  let adminWroteMs = performance.now();
  if (rows.some(needsHaproxy)) startHaproxy(build, cluster, directory);
  const client = await startClient(`https://127.0.0.1:${cluster.port}`, accounts, directory);
  await cluster.settle();

  const run = async (row: Row, seconds: number): Promise<number> => {
    const ports = await currentPorts(cluster);
    if (row.kind === 'inserts') {
      const workload = { name: row.name, clients: row.clients, requests: [insert] };
      return runWrk({ ...cluster, port: ports.leader }, workload, seconds).rate;
    }
    const url = `${row.scheme}://127.0.0.1:${ports[row.via]}`;
    const [rate] = await Promise.all([
      client.run({ url, style: row.style, accounts, clients, seconds }),
      row.hasSecondUser ? writeOccasionally(cluster, seconds) : Promise.resolve(),
    ]);
    return rate;
  };
  const measure = async (row: Row, seconds: number): Promise<number> => {
    const adminWrites = row.kind === 'inserts' || row.hasSecondUser;
    if (!adminWrites) await delay(Math.max(0, adminWroteMs + activeUserMs - performance.now()));
    const rate = await run(row, seconds);
    if (adminWrites) adminWroteMs = performance.now();
    await cluster.settle();
    return rate;
  };
  return { name: build.name, measure };
};

/** Replaces the tables `tpcb_*` of the database at `url`. */
export const postgresSubject = async (url: string, accounts: number): Promise<Subject> => {
  const client = await startClient(url, accounts);
  return {
    name: 'PostgreSQL',
    measure: async (row, seconds) =>
      row.kind === 'transactions' && (row === baseRow || row.style === 'savepoint')
        ? client.run({ url, style: row.style, accounts, clients, seconds })
        : undefined,
  };
};

export interface Schedule {
  readonly rounds: number;
  /** The length of one run in a round, and in the warm-up. */
  readonly seconds: number;
  readonly warmUp: number;
}

/** A failed run is reported, sets the exit status, and has no rate. */
const runOnce = async (phase: string, subject: Subject, row: Row, seconds: number) => {
  const label = `${phase}, ${row.name}, ${subject.name}`;
  try {
    const rate = await subject.measure(row, seconds);
    if (rate !== undefined) process.stderr.write(`${label}: ${rate.toFixed(1)}/s\n`);
    return rate;
  } catch (error) {
    process.stderr.write(`${label} failed: ${messageOf(error)}\n`);
    process.exitCode = 1;
    return undefined;
  }
};

/** The rate of each round, per second. Empty if the subject lacks the workload. */
export type Rates = readonly number[];

/** The rates of each row, in the order of `subjects`. Shows every run on standard error. */
export const measureRows = async (
  subjects: readonly Subject[],
  rows: readonly Row[],
  { rounds, seconds, warmUp }: Schedule,
): Promise<ReadonlyMap<Row, readonly Rates[]>> => {
  const table = rows.map((row) => ({
    row,
    cells: subjects.map((subject) => ({ subject, rates: [] as number[] })),
  }));
  if (warmUp > 0) {
    for (const row of rows)
      for (const subject of subjects) await runOnce('warm-up', subject, row, warmUp);
  }
  for (let round = 1; round <= rounds; round++) {
    for (const { row, cells } of table) {
      for (const { subject, rates } of inOrderOfRound(cells, round)) {
        const rate = await runOnce(`round ${round} of ${rounds}`, subject, row, seconds);
        if (rate !== undefined) rates.push(rate);
      }
    }
  }
  return new Map(table.map(({ row, cells }) => [row, cells.map(({ rates }) => rates)]));
};
