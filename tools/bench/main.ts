// Measures a local three-node cluster with wrk, alternating with rqlite if its path is given, and
// prints a Markdown table. Linux only. See docs/performance.md.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { program } from 'commander';
import { removeDirectory } from '#test/e2e/support/cluster.ts';
import { ended } from '#test/e2e/support/run-node.ts';
import { bundlePrograms } from '../bundle.mjs';
import { root } from '../find-node.mjs';
import { type BenchCluster, servers, startRqlite, startStockade } from './clusters.ts';
import { cpuMicrosecondsOf, memoryMiBOf } from './process-tree.ts';
import { rows, type Workload, workloads } from './workloads.ts';

const options = program
  .name('npm run bench --')
  .option('--rqlited <path>', 'compare with this rqlite server')
  .option('--seconds <n>', 'length of a measurement, and of the warm-up before it', '5')
  .option('--only <regex>', 'run the workloads whose names match', '')
  .parse()
  .opts<{ rqlited?: string; seconds: string; only: string }>();

if (spawnSync('wrk', ['--version']).error !== undefined) program.error('Install wrk first.');

const runWrk = ({ port, password, pids }: BenchCluster, workload: Workload) => {
  const headers = [
    'Content-Type: application/json',
    `Authorization: Basic ${btoa(`admin:${password}`)}`,
    ...(workload.newConnections ? ['Connection: close'] : []),
  ];
  const args = [
    '--threads=1',
    '--timeout=30',
    `--connections=${workload.clients}`,
    `--duration=${options.seconds}`,
    `--script=${join(import.meta.dirname, 'request.lua')}`,
    ...headers.map((header) => `--header=${header}`),
    `https://127.0.0.1:${port}`,
    `${rows}`,
    ...workload.requests.flat(),
  ];
  const cpuBefore = cpuMicrosecondsOf(pids);
  const output = execFileSync('wrk', args, { encoding: 'utf8' });
  const { requests, failed, seconds, p99Ms } = JSON.parse(output.slice(output.lastIndexOf('{')));
  if (failed > 0) {
    process.stderr.write(`${workload.name}: ${failed} of ${requests} requests failed\n`);
    process.exitCode = 1;
  }
  const cpu = (cpuMicrosecondsOf(pids) - cpuBefore) / requests;
  return { rate: (requests - failed) / seconds, p99Ms: Number(p99Ms), cpu };
};

const measure = (cluster: BenchCluster, workload: Workload) => {
  runWrk(cluster, workload);
  return runWrk(cluster, workload);
};

const printRow = (...cells: readonly (string | number)[]): void => {
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
};

const compare = (stockade: BenchCluster, rqlite: BenchCluster | undefined): void => {
  const perNode = ({ pids }: BenchCluster) => `${Math.round(memoryMiBOf(pids) / pids.length)} MiB`;
  const memory = () => `${perNode(stockade)}${rqlite ? ` (rqlite: ${perNode(rqlite)})` : ''}`;
  const memoryBefore = memory();
  const ratios = ['throughput ratio', 'p99 ratio', 'CPU per request ratio'];
  const headings = ['workload', 'clients', 'requests/s', 'p99 (ms)', ...ratios];
  printRow(...headings);
  printRow(...headings.map(() => '---'));
  for (const workload of workloads.filter(({ name }) => new RegExp(options.only).test(name))) {
    const own = measure(stockade, workload);
    const other = rqlite === undefined || workload.libsql ? undefined : measure(rqlite, workload);
    const cells = (['rate', 'p99Ms', 'cpu'] as const).map((key) =>
      other === undefined ? '-' : (own[key] / other[key]).toFixed(2),
    );
    printRow(workload.name, workload.clients, Math.round(own.rate), own.p99Ms.toFixed(1), ...cells);
  }
  process.stdout.write(`\nMemory per node (PSS): ${memoryBefore} before, ${memory()} after.\n`);
};

const directory = mkdtempSync(join(tmpdir(), 'stockade-bench-'));
try {
  const programs = join(root, 'build', 'programs');
  await bundlePrograms(programs);
  const { rqlited } = options;
  compare(
    await startStockade(join(programs, 'src/cli/main.js'), join(directory, 'stockade')),
    rqlited === undefined ? undefined : await startRqlite(rqlited, join(directory, 'rqlite')),
  );
} finally {
  await Promise.all(servers.map((server) => ended(server, 'SIGTERM')));
  removeDirectory(directory);
}
