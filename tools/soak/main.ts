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
import { drawFault, type Stage } from './faults.ts';
import { Load } from './load.ts';
import { Nodes, pause, until } from './nodes.ts';
import { ProcessSample } from './resource-samples.ts';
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
const below = seededRandom(Number(values.seed));
const directory = mkdtempSync(join(tmpdir(), 'stockade-soak-'));
const build = {
  stockade: fileAt('../../src/cli/main.ts'),
  certs: fileAt('../../certs-tool/main.ts'),
};
const began = performance.now();
const findings: string[] = [];

const emit = (line: string): void => {
  const text = `${((performance.now() - began) / 1000).toFixed(1).padStart(7)} s  ${line}\n`;
  process.stdout.write(text);
  appendFileSync(join(directory, 'soak.log'), text);
};

const finding = (what: string): void => {
  findings.push(what);
  emit(`FINDING: ${what}`);
};

const mountDisk = (): string | undefined => {
  const disk = join(directory, 'disk');
  mkdirSync(disk);
  const options = `size=${diskBytes},mode=0700`;
  const { status } = spawnSync(mountFile, ['-t', 'tmpfs', '-o', options, 'none', disk]);
  return status === 0 ? disk : undefined;
};

/** Whether all nodes are ready, know each other and have no alarms. */
const isWhole = async (nodes: Nodes): Promise<boolean> => {
  for (const at of nodes.all) {
    if (nodes.pidOf(at) === 0) {
      finding(`n${at + 1} ended by itself`);
      if (findings.length > findingsMax) throw new Error('too many findings');
      nodes.start(at);
    }
    if (!(await nodes.isReady(at))) return false;
  }
  const response = await nodes.request(0, '/nodes', { timeoutMs: 5000 }).catch(() => undefined);
  const text = response?.body.toString() ?? '';
  return response?.status === 200 && !text.includes('"reachable":false') && text.includes('n3');
};

const alarmsOf = async (nodes: Nodes): Promise<readonly string[]> => {
  const all = await Promise.all(nodes.all.map((at) => nodes.status(at)));
  return all.flatMap(({ alarms }, at) => alarms.map(({ name }) => `n${at + 1} ${name}`));
};

interface Repaired {
  readonly name: string;
  readonly ms: number;
}

const injectFault = async (stage: Stage, load: Load): Promise<Repaired> => {
  const drawn = drawFault(below, values.fault);
  const since = performance.now();
  let what = '';
  try {
    what = await drawn.run(stage);
  } catch (error) {
    finding(`${drawn.name}: ${error instanceof Error ? error.message : String(error)}`);
  }
  const done = performance.now();
  await until(`the cluster is healthy after "${drawn.name}" (${what})`, () => isWhole(stage.nodes));
  if (!(await load.progresses(writesBetween))) finding(`no writes after "${drawn.name}" (${what})`);
  const ms = performance.now() - done;
  const took = `${((done - since) / 1000).toFixed(1)} s`;
  emit(`${drawn.name}: ${what} (${took}), whole after ${(ms / 1000).toFixed(1)} s`);
  return { name: drawn.name, ms };
};

const share = (sorted: readonly number[], part: number): string =>
  (sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? 0).toFixed(1);

const report = (load: Load, repaired: readonly Repaired[], figures: ProcessSample): void => {
  const { acknowledged, triedAgain, triesMax, reads, readsFailed, latenciesMs, refusals } =
    load.figures;
  const sorted = [...latenciesMs].sort((a, b) => a - b);
  const byName = Map.groupBy(repaired, ({ name }) => name);
  const rows = [...byName]
    .sort((a, b) => (a[0] < b[0] ? -1 : 1))
    .map(([name, times]) => {
      const ms = times.map((time) => time.ms).sort((a, b) => a - b);
      return `| ${name} | ${ms.length} | ${(Number(share(ms, 0.5)) / 1000).toFixed(1)} | ${((ms.at(-1) ?? 0) / 1000).toFixed(1)} |\n`;
    });
  const output = [...refusals].sort((a, b) => b[1] - a[1]);
  process.stdout.write(
    `\n${((performance.now() - began) / 60_000).toFixed(1)} minutes, seed ${values.seed}, ${values.clients} clients\n` +
      `${acknowledged} writes acknowledged, ${triedAgain} of them sent again, one at most ${triesMax} times; ` +
      `ms from first try to success: p50 ${share(sorted, 0.5)}, p99 ${share(sorted, 0.99)}, p99.9 ${share(sorted, 0.999)}, longest ${share(sorted, 1)}\n` +
      `${reads} linearizable reads checked, ${readsFailed} refused\n` +
      `refusals: ${output.map(([what, count]) => `${what} ${count}`).join(', ')}\n\n` +
      `| fault | times | whole again after s, median | longest |\n|---|---|---|---|\n${rows.join('')}\n` +
      `${figures.table()}\nfindings: ${findings.length}\n${findings.map((one) => `- ${one}\n`).join('')}`,
  );
};

const soak = async (nodes: Nodes, disk: string | undefined): Promise<void> => {
  const third = join(disk ?? directory, 'n3');
  await nodes.form([join(directory, 'n1'), join(directory, 'n2'), third]);
  emit(
    `three nodes serve; the third is on ${disk === undefined ? 'the same disk' : 'a small disk'}`,
  );
  const load = await Load.start(nodes, Number(values.clients), finding);
  const figures = new ProcessSample();
  const started = performance.now();
  const timer = setInterval(
    () =>
      figures.poll(
        nodes.all.map((at) => nodes.pidOf(at)),
        performance.now() - started,
      ),
    sampleIntervalMs,
  );
  const stage: Stage = {
    nodes,
    below,
    disk,
    directory,
    straceFile: existsSync(straceFile) ? straceFile : undefined,
  };
  const repaired: Repaired[] = [];
  const end = started + Number(values.minutes) * 60_000;
  try {
    while (performance.now() < end) {
      await pause(1000 + below(6000));
      repaired.push(await injectFault(stage, load));
    }
    await load.stop();
    for (const alarm of await alarmsOf(nodes)) finding(`an alarm is active at the end: ${alarm}`);
    const { rows, digest, faults } = await verify(nodes, load.counts);
    for (const fault of faults) finding(fault);
    emit(`${rows} rows, content hash ${digest} on every node`);
  } finally {
    clearInterval(timer);
    report(load, repaired, figures);
  }
};

const nodes = new Nodes(directory, Number(values['port-base']), build);
const disk = mountDisk();
emit(`directory ${directory}`);
try {
  await soak(nodes, disk);
} catch (error) {
  finding(error instanceof Error ? error.message : String(error));
  process.exitCode = 1;
} finally {
  await nodes.stop();
  const keep = values.keep || findings.length > 0;
  if (disk !== undefined && !keep) spawnSync(unmountFile, ['-l', disk]);
  if (keep) emit(`the directory stays: ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
}
if (findings.length > 0) process.exitCode = 1;
