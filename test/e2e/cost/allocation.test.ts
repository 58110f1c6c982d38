// Guards the cost of a request. No single step shows in a noisy benchmark, but each shows in the
// bytes that it allocates. `npm run bench -- allocation` names the functions. The cost of a
// transaction is in the calls that wake another process, so those are counted.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { raftTickMs } from '#replication/consensus.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { removeDirectory } from '#test/harness/files.ts';
import { eventually } from '#test/harness/wait.ts';
import { copyWithProbe, type Report, takeReports } from '../../../tools/bench/probe.ts';
import { median } from '../../../tools/bench/timing.ts';
import { TpcbClient, type TpcbJob } from '../../../tools/bench/tpcb.ts';
import { guardedWorkloads, tablesOf, type Workload } from '../../../tools/bench/workloads.ts';
import { currentPrograms } from '../../../tools/bundle.mjs';

/** KB for one request, by process. The two followers count together. */
type Row = Record<string, number>;

const tablePath = join(import.meta.dirname, 'allocation.json');
const table: Record<string, Row> = JSON.parse(readFileSync(tablePath, 'utf8'));
const callsPath = join(import.meta.dirname, 'calls.json');
/** The calls for one transaction, by receiver and method. */
const callsTable: Record<string, Record<string, number>> = JSON.parse(
  readFileSync(callsPath, 'utf8'),
);
const isUpdate = process.env['STOCKADE_UPDATE'] === '1';

/** A full collection distorts a round in either direction, so a deviation gets further rounds. */
const rounds = { min: 3, max: 8 };
const isRead = ({ name }: Workload): boolean => name.endsWith('read by key');
/** Reads are quick, and a short round would depend on which periodic tasks fall into it. */
const requestsIn = (workload: Workload): number => (isRead(workload) ? 100 : 30);
const warmUpRequests = 30;
const rows = 1000;
/** Long enough for every frequent timer to run. */
const idleMs = 2000;
/** A single period can even measure a negative rate, which would inflate every round. */
const idlePeriods = 5;

const allowedKb = (kb: number): number => kb + Math.max(2, kb / 10);

let build: string;
let cluster: Cluster;
/** What each process allocates in a millisecond without requests, by its id. */
let idleRates: ReadonlyMap<number, number>;

const reportsByNode = (): Promise<(readonly Report[])[]> =>
  Promise.all(cluster.file.nodes.map(takeReports));

/** Returns whether all succeeded. */
const send = async (workload: Workload, leader: number, count: number): Promise<boolean> => {
  const [[path, body] = ['', '']] = workload.requests;
  const at = workload.throughFollower ? (leader + 1) % 3 : leader;
  for (let sent = 0; sent < count; sent++) {
    const options = { body: body.replaceAll('@', String(rows - sent)) };
    // Writes that come faster than the ticks share the messages that announce their commits, so
    // their cost would depend on the speed of the machine.
    const pace = isRead(workload) ? undefined : delay(raftTickMs);
    const [{ status, text }] = await Promise.all([cluster.request(at, path, options), pace]);
    if (status >= 503) return false;
    assert.ok(status === 200 && !text.includes('"error"'), text);
  }
  return true;
};

/** Undefined if an election has disturbed the round. */
const measureRound = async (workload: Workload): Promise<Row | undefined> => {
  const leadership = await cluster.waitForLeader();
  await reportsByNode();
  const hasSucceeded = await send(workload, leadership.at, requestsIn(workload));
  const nodes = await reportsByNode();
  if (!hasSucceeded || (await cluster.leadership())?.term !== leadership.term) return undefined;
  const row: Row = {};
  for (const [at, reports] of nodes.entries()) {
    for (const { role, pid, bytes, elapsedMs } of reports) {
      const name = at === leadership.at ? role : `${role} of followers`;
      const ownBytes = bytes - elapsedMs * (idleRates.get(pid) ?? 0);
      row[name] = (row[name] ?? 0) + ownBytes / 1024 / requestsIn(workload);
    }
  }
  return row;
};

const measureIdleRates = async (): Promise<ReadonlyMap<number, number>> => {
  const reports: Report[] = [];
  await reportsByNode();
  for (let period = 0; period < idlePeriods; period++) {
    await delay(idleMs);
    reports.push(...(await reportsByNode()).flat());
  }
  const rateOf = ({ bytes, elapsedMs }: Report): number => bytes / elapsedMs;
  const byPid = Map.groupBy(reports, ({ pid }) => pid);
  return new Map(Array.from(byPid, ([pid, own]) => [pid, median(own.map(rateOf))]));
};

before(async () => {
  const programs = process.env['STOCKADE_TEST_PROGRAMS'] ?? (await currentPrograms());
  build = mkdtempSync(join(import.meta.dirname, '../../../build/probed-'));
  const program = copyWithProbe(programs, build, { isRepeatable: true });
  // Heartbeats and elections allocate too, which is noise in the measurement.
  const settings = `raft:\n  electionMs: ${steadyElectionMs}\n  heartbeatMs: 400\n`;
  cluster = await Cluster.startWith(settings, [], 3, program);
  await cluster.execute(0, tablesOf(rows));
  for (const workload of guardedWorkloads) {
    await eventually('the nodes are warm', async () =>
      send(workload, (await cluster.waitForLeader()).at, warmUpRequests),
    );
  }
  idleRates = await measureIdleRates();
});

after(async () => {
  await cluster.remove();
  removeDirectory(build);
  if (!isUpdate) return;
  writeFileSync(tablePath, `${JSON.stringify(table, undefined, 2)}\n`);
  writeFileSync(callsPath, `${JSON.stringify(callsTable, undefined, 2)}\n`);
});

/** The deviations from the table that every round shows. `measured` has the KB of each round. */
const faultsOf = (recordedRow: Row, measured: Record<string, number[]>): readonly string[] =>
  Object.entries(measured).flatMap(([name, kbs]) => {
    const recorded = recordedRow[name] ?? 0;
    if (Math.min(...kbs) > allowedKb(recorded))
      return `${name}: ${kbs.join(', ')} KB, but the table allows ${recorded}`;
    // Under load, too much may be subtracted for the time that the round took.
    const isFarTooHigh = recorded > 1.25 * allowedKb(Math.max(...kbs)) + 8;
    return isFarTooHigh ? `${name}: only ${kbs.join(', ')} KB of ${recorded}; record the gain` : [];
  });

for (const workload of guardedWorkloads) {
  test(`${workload.name}: each process allocates what the table says`, async (t) => {
    const measured: Record<string, number[]> = {};
    const faults = () => faultsOf(table[workload.name] ?? {}, measured);
    for (let round = 0; round < (faults().length > 0 ? rounds.max : rounds.min); round++) {
      const row = await eventually('a round has one leader', () => measureRound(workload));
      for (const [name, kb] of Object.entries(row))
        measured[name] = [...(measured[name] ?? []), Math.max(0, Math.round(10 * kb) / 10)];
    }
    t.diagnostic(JSON.stringify(measured));
    const lowest = Object.entries(measured)
      .map(([name, kbs]) => [name, Math.min(...kbs)] as const)
      .sort(([left], [right]) => left.localeCompare(right));
    if (isUpdate) table[workload.name] = Object.fromEntries(lowest.filter(([, kb]) => kb >= 1));
    assert.deepEqual(faults(), []);
  });
}

const countedTransactions = [
  { name: 'at the leader', style: 'statements', nodesAfterLeader: 0 },
  { name: 'through a follower', style: 'statements', nodesAfterLeader: 1 },
  { name: 'with a savepoint', style: 'savepoint', nodesAfterLeader: 0 },
] as const;
const transactionsPerRound = 20;
/** Their number depends on timing: views also follow heartbeats, and followers apply in batches. */
const uncountedMethods = ['setView', 'apply'];

const jobAt = (at: number, style: TpcbJob['style']): TpcbJob => ({
  url: `https://127.0.0.1:${cluster.portBase + 10 * (at % 3)}`,
  style,
  accounts: rows,
  count: transactionsPerRound,
});

/** Undefined if an election has disturbed the round. */
const countCalls = async (
  client: TpcbClient,
  { style, nodesAfterLeader }: (typeof countedTransactions)[number],
): Promise<Record<string, number> | undefined> => {
  const leadership = await cluster.waitForLeader();
  await reportsByNode();
  const [run] = await Promise.allSettled([
    client.run(jobAt(leadership.at + nodesAfterLeader, style)),
  ]);
  const nodes = await reportsByNode();
  if ((await cluster.leadership())?.term !== leadership.term) return undefined;
  if (run.status === 'rejected') throw run.reason;
  const totals = new Map<string, number>();
  for (const [at, reports] of nodes.entries()) {
    for (const { role, calls } of reports) {
      for (const [method, count] of Object.entries(calls)) {
        const name = `${role}${at === leadership.at ? '' : ' of followers'}: ${method}`;
        if (!uncountedMethods.includes(method)) totals.set(name, (totals.get(name) ?? 0) + count);
      }
    }
  }
  // Rounding down leaves out periodic calls, and those that fill a cache.
  const counts = [...totals]
    .map(([name, total]) => [name, Math.floor(total / transactionsPerRound)] as const)
    .filter(([, count]) => count > 0);
  return Object.fromEntries(counts.sort(([left], [right]) => left.localeCompare(right)));
};

test("an application's transaction takes the calls that the table says", async (t) => {
  const client = await TpcbClient.start(cluster.directory);
  t.after(() => client.process.kill());
  await client.run(jobAt(0, 'setup'));
  for (const transaction of countedTransactions) {
    const { name } = transaction;
    const countRound = () =>
      eventually('a round has one leader', () => countCalls(client, transaction));
    let counts = await countRound();
    if (isUpdate) callsTable[name] = counts;
    for (let round = 1; round < rounds.max && !isDeepStrictEqual(counts, callsTable[name]); round++)
      counts = await countRound();
    assert.deepEqual({ [name]: counts }, { [name]: callsTable[name] });
  }
});
