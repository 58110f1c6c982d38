// The soak test: injects seeded random faults into three nodes under load. It checks for lost or
// duplicate writes and diverged replicas, and reports resource growth. Run it manually:
//
//   node tools/run.mjs tools/soak/main.ts --minutes 30 --seed 1 --clients 6
import { spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { type FaultContext, pickFault } from './faults.ts';
import { Load } from './load.ts';
import { Nodes, pause, waitUntil } from './nodes.ts';
import { ResourceSampler } from './resource-samples.ts';
import { seededRandom } from './seeded-random.ts';
import { verify } from './verify.ts';

const straceFile = '/usr/bin/strace';
const mountFile = '/bin/mount';
const unmountFile = '/bin/umount';
const diskBytes = 900 * 1024 * 1024;
/** The progress required between two faults. */
const writesBetween = 5;
const sampleIntervalMs = 5000;
/** Further findings would most likely be repetitions. */
const findingsMax = 20;

const fileAt = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: '10' },
    seed: { type: 'string', default: '1' },
    clients: { type: 'string', default: '6' },
    'port-base': { type: 'string', default: '34001' },
    fault: { type: 'string', default: '' },
    keep: { type: 'boolean', default: false },
  },
});
const randomInteger = seededRandom(Number(values.seed));
const directory = mkdtempSync(join(tmpdir(), 'stockade-soak-'));
const build = { stockade: fileAt('../../src/cli/main.ts') };
const startMs = performance.now();
const findings: string[] = [];

const log = (line: string): void => {
  const text = `${((performance.now() - startMs) / 1000).toFixed(1).padStart(7)} s  ${line}\n`;
  process.stdout.write(text);
  appendFileSync(join(directory, 'soak.log'), text);
};

const reportFinding = (message: string): void => {
  findings.push(message);
  log(`FINDING: ${message}`);
};

const mountDisk = (): string | undefined => {
  const disk = join(directory, 'disk');
  mkdirSync(disk);
  const options = `size=${diskBytes},mode=0700`;
  const { status } = spawnSync(mountFile, ['-t', 'tmpfs', '-o', options, 'none', disk]);
  return status === 0 ? disk : undefined;
};

/** Whether all nodes are ready, know each other and have no alarms. */
const isHealthy = async (nodes: Nodes): Promise<boolean> => {
  for (const index of nodes.all) {
    if (nodes.pidOf(index) === 0) {
      reportFinding(`n${index + 1} exited unexpectedly`);
      if (findings.length > findingsMax) throw new Error('too many findings');
      nodes.start(index);
    }
    if (!(await nodes.isReady(index))) return false;
  }
  const response = await nodes.request(0, '/nodes', { timeoutMs: 5000 }).catch(() => undefined);
  const text = response?.body.toString() ?? '';
  return response?.status === 200 && !text.includes('"reachable":false') && text.includes('n3');
};

const fetchAlarms = async (nodes: Nodes): Promise<readonly string[]> => {
  const all = await Promise.all(nodes.all.map((index) => nodes.status(index)));
  return all.flatMap(({ alarms }, index) => alarms.map(({ name }) => `n${index + 1} ${name}`));
};

interface Recovery {
  readonly name: string;
  readonly ms: number;
}

const injectFault = async (context: FaultContext, load: Load): Promise<Recovery> => {
  const fault = pickFault(randomInteger, values.fault);
  const injectedMs = performance.now();
  let detail = '';
  try {
    detail = await fault.run(context);
  } catch (error) {
    reportFinding(`${fault.name}: ${error instanceof Error ? error.message : String(error)}`);
  }
  const restoredMs = performance.now();
  await waitUntil(`the cluster is healthy after "${fault.name}" (${detail})`, () =>
    isHealthy(context.nodes),
  );
  if (!(await load.waitForWrites(writesBetween)))
    reportFinding(`no writes after "${fault.name}" (${detail})`);
  const ms = performance.now() - restoredMs;
  const duration = `${((restoredMs - injectedMs) / 1000).toFixed(1)} s`;
  log(`${fault.name}: ${detail} (${duration}), healthy after ${(ms / 1000).toFixed(1)} s`);
  return { name: fault.name, ms };
};

const percentile = (sorted: readonly number[], fraction: number): string =>
  (sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))] ?? 0).toFixed(1);

const report = (load: Load, recoveries: readonly Recovery[], sampler: ResourceSampler): void => {
  const { acknowledged, retriedWrites, triesMax, reads, readsFailed, latenciesMs, refusals } =
    load.statistics;
  const sorted = [...latenciesMs].sort((a, b) => a - b);
  const byName = Map.groupBy(recoveries, ({ name }) => name);
  const rows = [...byName]
    .sort((a, b) => (a[0] < b[0] ? -1 : 1))
    .map(([name, times]) => {
      const ms = times.map((time) => time.ms).sort((a, b) => a - b);
      return `| ${name} | ${ms.length} | ${(Number(percentile(ms, 0.5)) / 1000).toFixed(1)} | ${((ms.at(-1) ?? 0) / 1000).toFixed(1)} |\n`;
    });
  const output = [...refusals].sort((a, b) => b[1] - a[1]);
  process.stdout.write(
    `\n${((performance.now() - startMs) / 60_000).toFixed(1)} minutes, seed ${values.seed}, ${values.clients} clients\n` +
      `${acknowledged} writes acknowledged, ${retriedWrites} of them sent again, one at most ${triesMax} times; ` +
      `ms from first try to success: p50 ${percentile(sorted, 0.5)}, p99 ${percentile(sorted, 0.99)}, p99.9 ${percentile(sorted, 0.999)}, longest ${percentile(sorted, 1)}\n` +
      `${reads} linearizable reads checked, ${readsFailed} refused\n` +
      `refusals: ${output.map(([message, count]) => `${message} ${count}`).join(', ')}\n\n` +
      `| fault | times | median recovery time (s) | longest |\n|---|---|---|---|\n${rows.join('')}\n` +
      `${sampler.table()}\nfindings: ${findings.length}\n${findings.map((message) => `- ${message}\n`).join('')}`,
  );
};

const soak = async (nodes: Nodes, disk: string | undefined): Promise<void> => {
  const third = join(disk ?? directory, 'n3');
  await nodes.form([join(directory, 'n1'), join(directory, 'n2'), third]);
  log(
    `three nodes are ready; the third is on ${disk === undefined ? 'the same disk' : 'a small disk'}`,
  );
  const load = await Load.start(nodes, Number(values.clients), reportFinding);
  const sampler = new ResourceSampler();
  const loadStartMs = performance.now();
  const timer = setInterval(
    () =>
      sampler.poll(
        nodes.all.map((index) => nodes.pidOf(index)),
        performance.now() - loadStartMs,
      ),
    sampleIntervalMs,
  );
  const context: FaultContext = {
    nodes,
    randomInteger,
    disk,
    directory,
    straceFile: existsSync(straceFile) ? straceFile : undefined,
  };
  const recoveries: Recovery[] = [];
  const deadline = loadStartMs + Number(values.minutes) * 60_000;
  try {
    while (performance.now() < deadline) {
      await pause(1000 + randomInteger(6000));
      recoveries.push(await injectFault(context, load));
    }
    await load.stop();
    for (const alarm of await fetchAlarms(nodes))
      reportFinding(`an alarm is active at the end: ${alarm}`);
    const { rows, digest, faults } = await verify(nodes, load.counts);
    for (const fault of faults) reportFinding(fault);
    log(`${rows} rows, content hash ${digest} on every node`);
  } finally {
    clearInterval(timer);
    report(load, recoveries, sampler);
  }
};

const nodes = new Nodes(directory, Number(values['port-base']), build);
const disk = mountDisk();
log(`directory ${directory}`);
try {
  await soak(nodes, disk);
} catch (error) {
  reportFinding(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
} finally {
  await nodes.stop();
  const keep = values.keep || findings.length > 0;
  if (disk !== undefined && !keep) spawnSync(unmountFile, ['-l', disk]);
  if (keep) log(`keeping the directory ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
}
if (findings.length > 0) process.exitCode = 1;
