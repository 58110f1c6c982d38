// Measures local clusters and prints Markdown tables. Linux only. See docs/performance.md.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Option, program } from 'commander';
import { buildOfCommit } from '#test/e2e/support/old-release.ts';
import { removeDirectory } from '#test/harness/files.ts';
import type { ClusterFile } from '#test/harness/up.ts';
import { currentPrograms } from '../bundle.mjs';
import { root } from '../launcher/find-node.mjs';
import {
  applicationRows,
  type Build,
  baseRow,
  measureRows,
  needsHaproxy,
  postgresSubject,
  type Rates,
  type Schedule,
  type Subject,
  stockadeSubject,
} from './application.ts';
import { type ClientOptions, compareClients, type Deployment } from './clients.ts';
import { type BenchCluster, startStockade, stopServers } from './clusters.ts';
import { type ImportOptions, imports } from './imports.ts';
import { migrations } from './migrations.ts';
import { copyWithProbe, type ProbeOptions, takeReports } from './probe.ts';
import { cpuMicrosecondsOf, memoryMiBOf, processKinds } from './process-tree.ts';
import { createDatabase, measureRecovery, type RecoveryCost } from './recovery.ts';
import { type ShellOptions, type ShellSubject, shellCosts } from './shell.ts';
import { median, medianRatio } from './timing.ts';
import { addUsers } from './users.ts';
import { measureVectors } from './vectors.ts';
import { columnsInTransaction, loads, savepoints, schemaChanges, transactions } from './waits.ts';
import { distinctTexts, documents, guardedWorkloads, variants, workloads } from './workloads.ts';
import { alternate, runWrk, sendAtLeast, warmUp, warmUpRequests } from './wrk.ts';

interface Options {
  readonly commit?: string;
  readonly idle: number;
  readonly warmUp: number;
  readonly seconds: number;
  readonly rounds: number;
  readonly only: string;
}

const directory = mkdtempSync(join(tmpdir(), 'stockade-bench-'));

const ownBuild = async (): Promise<string> =>
  program.opts<{ programs?: string }>().programs ?? (await currentPrograms());

const requireProgram = (name: string): void => {
  if (spawnSync(name, ['-v']).error !== undefined)
    program.error(`Install ${name}, and put it on the PATH.`);
};

const start = (nodes: number, build?: string, name?: string): Promise<BenchCluster> => {
  requireProgram('wrk');
  return startNodes(nodes, build, name);
};

const startNodes = async (nodes: number, build?: string, name = 'stockade') => {
  const { memory } = program.opts<{ memory?: number }>();
  const options = memory === undefined ? [] : [`--memory-bytes=${memory * nodes * 2 ** 20}`];
  const main = join(build ?? (await ownBuild()), 'src/cli/main.js');
  return startStockade(main, join(directory, name), nodes, 'off', options);
};

const printRow = (...cells: readonly (string | number)[]): void => {
  const texts = cells.map((cell) =>
    typeof cell === 'string' ? cell : Math.round(cell).toLocaleString('en'),
  );
  process.stdout.write(`| ${texts.join(' | ')} |\n`);
};

const printHeadings = (...headings: readonly string[]): void => {
  process.stdout.write('\n');
  printRow(...headings);
  printRow(...headings.map((_, at) => (at === 0 ? '---' : '--:')));
};

const ratio = (own: number | undefined, other: number | undefined): string =>
  own === undefined || other === undefined ? '-' : (own / other).toFixed(2);

/** Fails the run at its end, so that the table is complete. */
const checkRatio = (workload: string, rateRatio: number): void => {
  const { ratioMin = 0 } = program.opts<{ ratioMin?: number }>();
  if (ratioMin === 0 || rateRatio >= ratioMin) return;
  process.stderr.write(`too slow: ${workload} has the ratio ${rateRatio.toFixed(2)}\n`);
  process.exitCode = 1;
};

const memoryPerNode = ({ pids }: BenchCluster): number => memoryMiBOf(pids) / pids.length;

const idleSeconds = 10;

/** The CPU time of an average node that gets no requests, as a percentage of one core. */
const idleCpuPercent = async ({ pids }: BenchCluster): Promise<number> => {
  const before = cpuMicrosecondsOf(pids);
  await delay(idleSeconds * 1000);
  return (100 * (cpuMicrosecondsOf(pids) - before)) / (idleSeconds * 1e6 * pids.length);
};

const compareServers = (clusters: readonly BenchCluster[], options: Options): void => {
  printHeadings(
    'Workload',
    'Clients',
    'Requests/s',
    'p99 (ms)',
    'Throughput ratio',
    'p99 ratio',
    'CPU (µs)',
    'CPU ratio',
    'Context switches',
    'Switch ratio',
  );
  for (const workload of workloads.filter(({ name }) => name.match(options.only))) {
    const { name, clients } = workload;
    const [own, other] = alternate(
      clusters.map((cluster) => [cluster, workload]),
      options.seconds,
      options.rounds,
    );
    assert.ok(own);
    const ratioOf = (key: keyof typeof own): string => ratio(own[key], other?.[key]);
    const rateRatio = other === undefined ? '-' : own.ratio.toFixed(2);
    const speed = [own.rate, own.p99Ms.toFixed(1), rateRatio, ratioOf('p99Ms')];
    const cost = [own.cpu, ratioOf('cpu'), own.switches.toFixed(1), ratioOf('switches')];
    printRow(name, clients, ...speed, ...cost);
    const label = `${name}, ${clients} ${clients === 1 ? 'client' : 'clients'}`;
    if (other !== undefined) checkRatio(label, own.ratio);
  }
};

const compareVariants = (stockade: BenchCluster, options: Options): void => {
  printHeadings('Workload', 'Clients', 'Requests/s', 'Ratio to `/db/request` with parameters');
  for (const pair of variants.filter(([{ name }]) => name.match(options.only))) {
    const [own] = alternate(
      pair.map((workload) => [stockade, workload]),
      options.seconds,
      options.rounds,
    );
    assert.ok(own);
    printRow(pair[0].name, pair[0].clients, own.rate, own.ratio.toFixed(2));
  }
};

const throughput = async (options: Options): Promise<void> => {
  const stockade = await start(3);
  const clusters = [stockade];
  if (options.commit !== undefined)
    clusters.push(await start(3, buildOfCommit(options.commit), 'other'));
  await delay(options.idle * 1000);
  const idle = clusters.map(memoryPerNode);
  process.stderr.write('warming up\n');
  const chosen = workloads.filter(({ name }) => name.match(options.only));
  for (const cluster of clusters) warmUp(cluster, chosen, options.warmUp);
  // The variants come last, because only one cluster runs them, which changes its compiled code.
  compareServers(clusters, options);
  compareVariants(stockade, options);
  const resources = {
    'Memory (PSS) when idle, MiB': idle,
    'Memory after load, MiB': clusters.map(memoryPerNode),
    'CPU when idle, % of a core': await Promise.all(clusters.map(idleCpuPercent)),
  };
  printHeadings('Per node', 'Stockade', options.commit ?? '-', 'Ratio');
  for (const [name, [own = 0, other]] of Object.entries(resources)) {
    printRow(name, own.toFixed(1), other?.toFixed(1) ?? '-', ratio(own, other));
  }
};

interface ApplicationOptions extends Schedule, Pick<Options, 'commit' | 'only'> {
  readonly measure?: string;
  readonly postgres?: string;
  readonly accounts: number;
}

const namedBuild = async (commit: string | undefined): Promise<Build> => {
  if (commit === undefined) return { name: 'Stockade', programs: await ownBuild(), sources: root };
  const programs = buildOfCommit(commit);
  return { name: commit, programs, sources: dirname(programs) };
};

const rateCell = (rates: Rates): number | string => (rates.length === 0 ? '-' : median(rates));

const ratioCell = (own: Rates, other: Rates): string =>
  own.length === 0 || other.length === 0 ? '-' : medianRatio(own, other).toFixed(2);

const application = async (options: ApplicationOptions): Promise<void> => {
  const { commit, postgres, accounts } = options;
  const rows = applicationRows.filter(({ name }) => name.match(options.only));
  if (rows.length === 0) program.error('No workload matches --only.');
  if (rows.some(needsHaproxy)) requireProgram('haproxy');
  if (rows.some(({ kind }) => kind === 'inserts')) requireProgram('wrk');
  const builds = [await namedBuild(options.measure)];
  if (commit !== undefined) builds.push(await namedBuild(commit));
  const subjects: Subject[] = [];
  for (const [at, build] of builds.entries()) {
    process.stderr.write(`starting ${build.name}, and filling its tables\n`);
    subjects.push(await stockadeSubject(build, join(directory, `cluster-${at}`), rows, accounts));
  }
  if (postgres !== undefined) subjects.push(await postgresSubject(postgres, accounts));
  const rates = await measureRows(subjects, rows, options);
  const [baseRates = []] = rates.get(baseRow) ?? [];
  const headings = subjects.flatMap(({ name }, at) => [
    name,
    `Ratio to ${at === 0 ? baseRow.name : name}`,
  ]);
  printHeadings('Per second', ...headings);
  for (const [{ name, kind }, [own = [], ...others]] of rates) {
    const comparisons = others.flatMap((other) => [rateCell(other), ratioCell(own, other)]);
    const toBase = kind === 'inserts' ? '-' : ratioCell(own, baseRates);
    printRow(name, rateCell(own), toBase, ...comparisons);
    for (const other of others) if (other.length > 0) checkRatio(name, medianRatio(own, other));
  }
};

interface AllocationOptions extends Pick<Options, 'commit' | 'only'> {
  readonly requests: number;
  readonly top: number;
  readonly profile: ProbeOptions['profile'];
}

const allocation = async (options: AllocationOptions): Promise<void> => {
  const { commit, only, profile, top } = options;
  const build = commit === undefined ? await ownBuild() : buildOfCommit(commit);
  const copy = join(build, 'probed');
  copyWithProbe(build, copy, { isRepeatable: false, profile: top > 0 ? profile : undefined });
  const stockade = await start(3, copy);
  const file = readFileSync(join(directory, 'stockade', 'cluster.json'), 'utf8');
  const { nodes }: ClusterFile = JSON.parse(file);
  const idle = { name: 'idle for a second', clients: 0, requests: [] };
  for (const workload of [...guardedWorkloads, idle].filter(({ name }) => name.match(only))) {
    const run = async (requests: number): Promise<number> =>
      workload === idle
        ? delay(idleSeconds * 1000, idleSeconds)
        : sendAtLeast(stockade, workload, requests);
    await run(2 * options.requests);
    await Promise.all(nodes.map(takeReports));
    const count = await run(options.requests);
    const reports = (await Promise.all(nodes.map(takeReports))).flat();
    const kb = (bytes: number): string => (bytes / 1024 / count).toFixed(2);
    const sumOf = (costs: readonly number[]): number => costs.reduce((sum, cost) => sum + cost, 0);
    printHeadings(workload.name, 'KB', 'CPU (µs)');
    const roles = Map.groupBy(reports, ({ role }): string => role);
    for (const [role, own] of [...roles, ['all', reports] as const]) {
      const cpu = sumOf(own.map(({ cpuMicroseconds }) => cpuMicroseconds)) / count;
      printRow(`**${role}**`, kb(sumOf(own.map(({ bytes }) => bytes))), cpu);
      const functions = role === 'all' ? [] : own.flatMap((report) => report.functions);
      const costs = [...Map.groupBy(functions, ([name]) => name)]
        .map(([name, parts]) => ({ name, cost: sumOf(parts.map(([, cost]) => cost)) }))
        .filter(({ cost }) => cost / count > (profile === 'bytes' ? 50 : 1))
        .sort((left, right) => right.cost - left.cost);
      for (const { name, cost } of costs.slice(0, top))
        printRow(name, ...(profile === 'bytes' ? [kb(cost), ''] : ['', cost / count]));
    }
  }
};

const waits = async ({ only }: { readonly only: string }): Promise<void> => {
  const stockade = await startNodes(3);
  const groups = {
    transactions: transactions(stockade),
    columns: columnsInTransaction(stockade),
    savepoints: savepoints(stockade),
    schema: schemaChanges(stockade, [20, 200, 2000]),
    loads: loads(stockade, directory),
  };
  printHeadings('Operation', 'Time (ms)', 'Compared with', 'Time (ms)', 'Ratio');
  const time = (ms: number) => (ms < 100 ? ms.toPrecision(2) : ms);
  for (const [, group] of Object.entries(groups).filter(([name]) => name.match(only))) {
    for await (const { name, ms, baseline, baselineMs } of group) {
      printRow(name, time(ms), baseline, time(baselineMs), (ms / baselineMs).toFixed(1));
    }
  }
};

const soak = async ({ minutes }: { readonly minutes: number }): Promise<void> => {
  const stockade = await start(3);
  printHeadings('Minute', 'Requests/s', 'Memory per node (MiB)');
  for (let minute = 1; minute <= minutes; minute++) {
    printRow(minute, runWrk(stockade, distinctTexts, 60).rate, memoryPerNode(stockade));
  }
};

const size = async ({ megabytes }: { readonly megabytes: number }): Promise<void> => {
  const stockade = await start(1);
  await stockade.execute([documents.create]);
  printHeadings('Table (MB)', 'Median (ms)', 'p99 (ms)', 'Memory (MiB)');
  let keys = 0;
  for (const target of [10, megabytes]) {
    for (; keys < target * 1000; keys += 10_000) await stockade.execute([documents.append(10_000)]);
    runWrk(stockade, documents.read, 10, keys);
    const { p50Ms, p99Ms } = runWrk(stockade, documents.read, 10, keys);
    printRow(target, p50Ms.toFixed(2), p99Ms.toFixed(2), memoryPerNode(stockade));
  }
};

const migrate = async ({ rows }: { readonly rows: number }): Promise<void> => {
  const stockade = await start(3);
  printHeadings(
    'Operation',
    'Database (MB)',
    'Takes (s)',
    'Writes stop (s)',
    'Followers lag (s)',
    'Extra disk per node (MB)',
    'Memory (MiB)',
    'Changes of leader',
  );
  for await (const cost of migrations(stockade, directory, rows)) {
    const times = [cost.seconds, cost.pauseSeconds, cost.lagSeconds].map((time) => time.toFixed(1));
    const extraMegabytes = cost.extraBytes / 1e6 / stockade.pids.length;
    printRow(
      cost.name,
      cost.databaseBytes / 1e6,
      ...times,
      extraMegabytes,
      memoryPerNode(stockade),
      cost.leaderChanges,
    );
  }
};

const importing = async (options: ImportOptions & Pick<Options, 'commit'>): Promise<void> => {
  const build = options.commit === undefined ? await ownBuild() : buildOfCommit(options.commit);
  const stockade = await startNodes(3, build);
  const main = join(build, 'src/cli/main.js');
  printHeadings('Import', 'MB', 'Takes (s)', 'Writes stop (s)', 'CPU (s)', 'Largest node (MiB)');
  for await (const cost of imports(stockade, main, join(directory, 'stockade'), options)) {
    const figures = [cost.bytes / 1e6, cost.seconds, cost.pauseSeconds, cost.cpuSeconds];
    const name = cost.isOnCopy ? `${cost.name} (on a copy)` : cost.name;
    printRow(name, ...figures.map((figure) => figure.toFixed(1)), cost.memoryMiB);
  }
};

const shell = async (options: ShellOptions & Pick<Options, 'commit'>): Promise<void> => {
  const subjects: ShellSubject[] = [];
  for (const commit of new Set([undefined, options.commit])) {
    const { name, programs } = await namedBuild(commit);
    const cluster = await startNodes(3, programs, name);
    const main = join(programs, 'src/cli/main.js');
    subjects.push({ cluster, program: main, directory: join(directory, name) });
  }
  printHeadings('Workload', 'Rows', 'Takes (ms)', 'Speed ratio', 'CPU (ms)', 'CPU ratio');
  for await (const { name, rowCount, costs } of shellCosts(subjects, directory, options)) {
    const [own, other] = costs;
    assert.ok(own);
    const speed = [median(own.ms), ratioCell(other?.ms ?? [], own.ms)];
    printRow(name, rowCount, ...speed, median(own.cpuMs), ratioCell(own.cpuMs, other?.cpuMs ?? []));
  }
};

const recovery = async (options: { megabytes: number; commit?: string }): Promise<void> => {
  const { memory: memoryMiB } = program.opts<{ memory?: number }>();
  const database = join(directory, 'source.sqlite');
  createDatabase(database, options.megabytes);
  let others: readonly RecoveryCost[] = [];
  for (const commit of new Set([options.commit, undefined])) {
    const { name, programs } = await namedBuild(commit);
    const main = join(programs, 'src/cli/main.js');
    const run = { program: main, database, directory: join(directory, 'store'), memoryMiB };
    const costs = await measureRecovery(run);
    const figures = ['Takes (s)', 'CPU (s)', 'Writes stop (s)', 'Disk (MB)', 'Memory (MiB)'];
    printHeadings(name, ...figures, 'Time ratio', 'CPU ratio');
    for (const [at, cost] of costs.entries()) {
      const times = [cost.seconds, cost.cpuSeconds, cost.pauseSeconds].map((one) => one.toFixed(1));
      const ratios = (['seconds', 'cpuSeconds'] as const).map((key) =>
        ratio(cost[key], others[at]?.[key]),
      );
      printRow(cost.name, ...times, cost.diskBytes / 1e6, cost.memoryMiB, ...ratios);
    }
    others = costs;
  }
};

const users = async ({ seconds, only }: Pick<Options, 'seconds' | 'only'>): Promise<void> => {
  const stockade = await start(1);
  const scenarios = await addUsers(stockade, join(directory, 'stockade'));
  printHeadings('Reads by', 'Requests/s', 'p99 (ms)', 'CPU (µs)', 'Memory (MiB)');
  for (const workload of scenarios.filter(({ name }) => name.match(only))) {
    // Readers start and warm up in the first run.
    runWrk(stockade, workload, 2 * seconds);
    const { rate, p99Ms, cpu } = runWrk(stockade, workload, seconds);
    printRow(workload.name, rate, p99Ms.toFixed(1), cpu, memoryPerNode(stockade));
  }
};

const client = async (options: ClientOptions & Pick<Options, 'commit'>): Promise<void> => {
  const deployments: Deployment[] = [];
  for (const commit of new Set([options.commit, undefined])) {
    const build = await namedBuild(commit);
    const name = `cluster-${deployments.length}`;
    const cluster = await startNodes(3, build.programs, name);
    deployments.push({ build, cluster, directory: join(directory, name) });
  }
  const time = (ms: number) => (ms < 100 ? ms.toPrecision(3) : ms);
  for await (const { language, subjects, rows } of compareClients(deployments, options)) {
    const headings = subjects.flatMap((name) => [`${name} (ms)`, 'Times as fast']);
    printHeadings(language, ...headings.toSpliced(1, 1));
    const cpuRows: (string | number)[][] = [];
    for await (const { name, figures } of rows) {
      const cells = figures.flatMap((one) =>
        one ? [time(one.ms), one.ratio.toFixed(2)] : ['-', '-'],
      );
      printRow(name, ...cells.toSpliced(1, 1));
      for (const [at, one] of figures.entries()) {
        if (one === undefined || one.serverMicroseconds.length === 0) continue;
        cpuRows.push([`${name}: ${subjects[at]}`, 1000 * one.cpuMs, ...one.serverMicroseconds]);
      }
    }
    printHeadings('CPU time of a call (µs)', 'client', ...processKinds, 'followers');
    for (const cells of cpuRows) printRow(...cells);
  }
};

const vectors = async ({ libsqlRows }: { readonly libsqlRows: number }): Promise<void> => {
  const results = await measureVectors(await start(3), directory, libsqlRows);
  printHeadings('Ten nearest', 'Vectors', 'Load (s)', 'Search (ms)');
  for (const { name, rows, loadSeconds, medianMs } of results) {
    printRow(name, rows, loadSeconds?.toFixed(1) ?? '-', medianMs.toFixed(1));
  }
};

program
  .name('npm run bench --')
  .option('--memory <MiB>', 'the memory budget of each node', Number)
  .option('--ratio-min <n>', 'fail if a rate is below this share of the compared one', Number)
  .option('--programs <directory>', 'measure another build, made by `tools/bundle.mjs DIRECTORY`');
program
  .command('throughput', { isDefault: true })
  .description('throughput, latency, CPU time and memory of three nodes')
  .option('--commit <commit>', 'compare with this commit')
  .option('--seconds <n>', 'length of each run', Number, 3)
  .option('--rounds <n>', 'runs of each workload, of which the median counts', Number, 3)
  .option('--warm-up <requests>', 'sent before the first run', Number, warmUpRequests)
  .option('--idle <seconds>', 'pause before idle memory is measured', Number, 0)
  .option('--only <regex>', 'run the workloads whose names match', '')
  .action(throughput);
program
  .command('application')
  .description("pgbench's TPC-B transaction from eight clients of @libsql/client, on three nodes")
  .option('--commit <commit>', 'compare with this commit')
  .option('--postgres <url>', 'compare with this database, whose tables tpcb_* are replaced')
  .option('--measure <commit>', 'measure this commit instead of the working tree')
  .option('--only <regex>', 'run the workloads whose names match', '')
  .option('--seconds <n>', 'length of each run', Number, 6)
  .option('--rounds <n>', 'runs of each workload, of which the median counts', Number, 3)
  .option('--warm-up <seconds>', 'length of an earlier run of each workload', Number, 10)
  .option('--accounts <n>', 'rows of the largest table', Number, 1_000_000)
  .action(application);
program
  .command('client')
  .description('the time of a call with our clients, a bare one and the stock one, on three nodes')
  .option('--commit <commit>', "compare with this commit's clients and nodes")
  .option(
    '--postgres <url>',
    'compare with this database, whose tables rates* and tpcb_* are replaced',
  )
  .option('--only <regex>', 'run the workloads that match, as in "Python: A read"', '')
  .option('--seconds <n>', 'length of each run', Number, 0.5)
  .option('--rounds <n>', 'runs of each workload, of which the median counts', Number, 15)
  .option('--warm-up <seconds>', 'length of an earlier run of each workload', Number, 10)
  .action(client);
program
  .command('allocation')
  .description('bytes and CPU time for a request in three nodes, and the functions that take most')
  .option('--commit <commit>', 'measure this commit instead')
  .option('--only <regex>', 'run the workloads whose names match', '')
  .option('--requests <n>', 'measure this many, after a warm-up of twice that', Number, 10_000)
  .option('--top <n>', 'functions to print for each process', Number, 20)
  .addOption(
    new Option('--profile <cost>', 'rank functions by').choices(['bytes', 'time']).default('bytes'),
  )
  .action(allocation);
program
  .command('waits')
  .description('interactive transactions, schema changes and loads, on three nodes')
  .option(
    '--only <regex>',
    'run those that match: transactions, columns, savepoints, schema, loads',
    '',
  )
  .action(waits);
program
  .command('soak')
  .description('memory of three nodes while every SQL text is different')
  .option('--minutes <n>', 'length of the run', Number, 30)
  .action(soak);
program
  .command('size')
  .description('read latency and memory of one node, with 10 MB and with a large database')
  .option('--megabytes <n>', 'size of the large database', Number, 10_000)
  .action(size);
program
  .command('migrations')
  .description('how long an index, a rebuild and VACUUM stop the writes of three nodes')
  .option('--rows <n>', 'rows of the table, of 130 bytes each', Number, 10_000_000)
  .action(migrate);
program
  .command('imports')
  .description('CPU time of loading a file, a script and a dump in steps, and how long writes stop')
  .option('--megabytes <n>', 'size of the database', Number, 1000)
  .option('--dump-megabytes <n>', 'size of the dump that is applied in steps', Number, 200)
  .option('--commit <commit>', 'measure this commit instead')
  .option('--only <regex>', 'run the imports whose names match', '')
  .action(importing);
program
  .command('shell')
  .description("the shell's start, .import and CSV, and backup, dump and restore, on three nodes")
  .option('--import-rows <n>', 'short rows to import', Number, 300_000)
  .option('--export-rows <n>', 'short rows to export', Number, 100_000)
  .option('--backup-rows <n>', 'short rows to back up, dump and restore', Number, 1_500_000)
  .option('--rounds <n>', 'runs of each workload', Number, 5)
  .option('--commit <commit>', 'compare with this commit')
  .option('--only <regex>', 'run the workloads whose names match', '')
  .action(shell);
program
  .command('recovery')
  .description('a load, a backup, a drill, an undo, replacing a node and a rebuild, on three nodes')
  .option('--megabytes <n>', 'size of the database', Number, 1000)
  .option('--commit <commit>', 'compare with this commit')
  .action(recovery);
program
  .command('users')
  .description('small reads by 1, 5 and 50 active users, on one node')
  .option('--seconds <n>', 'length of each run, after a warm-up of twice that', Number, 6)
  .option('--only <regex>', 'run the workloads whose names match', '')
  .action(users);
program
  .command('vectors')
  .description(
    'the ten nearest of 50,000 vectors, compared with sqlite-vec and libSQL on local files',
  )
  .option('--libsql-rows <n>', "vectors in libSQL's own index", Number, 50_000)
  .action(vectors);

try {
  await program.parseAsync();
} finally {
  await stopServers();
  removeDirectory(directory);
}
