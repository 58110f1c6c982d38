// Runs the simulator over many seeds and prints statistics.
//
//  npm run sim -- [--sequencer | --upgrade | --slow | --cluster] [--snapshot] [--seeds N]
//    [--from S] [--steps N] [--trace] [--keep]
//
// For a failing seed, prints a trace and the command that reproduces it.
import { parseArgs } from 'node:util';
import { runSeed } from './simulation.ts';

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '500' },
    from: { type: 'string', default: '1' },
    steps: { type: 'string', default: '3000' },
    trace: { type: 'boolean', default: false },
    sequencer: { type: 'boolean', default: false },
    upgrade: { type: 'boolean', default: false },
    slow: { type: 'boolean', default: false },
    snapshot: { type: 'boolean', default: false },
    cluster: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
  },
});

const [seeds, from, steps] = [values.seeds, values.from, values.steps].map(Number);
const print = (text: string): void => {
  process.stdout.write(`${text}\n`);
};
if (seeds === undefined || from === undefined || steps === undefined) process.exit(2);
if (![seeds, from, steps].every((value) => Number.isSafeInteger(value) && value > 0)) {
  print(
    'usage: sim-main.ts [--sequencer | --upgrade | --slow | --cluster] [--snapshot] [--seeds N] [--from S] [--steps N] [--trace] [--keep]',
  );
  process.exit(2);
}

const workload = values.sequencer || values.slow ? 'sequencer' : 'raft';

const run = async (seed: number, trace: boolean) => {
  if (values.cluster) return (await import('./cluster/simulation.ts')).runCluster(seed, trace);
  const { upgrade: switchesFormat, slow: hasSlowFaults, snapshot: beginsWithSnapshot } = values;
  return runSeed({
    seed,
    workload,
    steps,
    trace,
    switchesFormat,
    hasSlowFaults,
    beginsWithSnapshot,
  });
};

const totals = new Map<string, number>();
const startedAt = performance.now();
let failures = 0;
let seedsRun = 0;
for (let seed = from; seed < from + seeds; seed += 1) {
  const result = await run(seed, values.trace);
  seedsRun += 1;
  for (const [name, count] of Object.entries(result.counts))
    totals.set(name, (totals.get(name) ?? 0) + count);
  if (values.trace) print(result.timeline.join('\n'));
  if (result.failure === undefined) continue;
  failures += 1;
  if (!values.trace) print((await run(seed, true)).timeline.slice(-60).join('\n'));
  print(`seed ${seed} failed: ${result.failure}`);
  const flag = (['sequencer', 'upgrade', 'slow', 'snapshot', 'cluster'] as const)
    .map((name) => (values[name] ? `--${name} ` : ''))
    .join('');
  const length = values.cluster ? '' : `--steps ${steps} `;
  print(`replay: npm run sim -- ${flag}--seeds 1 --from ${seed} ${length}--trace`);
  if (!values.keep) break;
}
const seconds = (performance.now() - startedAt) / 1000;
for (const [name, count] of totals) print(`${name.padEnd(20)} ${count}`);
print(`${seedsRun} seeds, ${failures} failed, ${(seedsRun / seconds).toFixed(1)} seeds a second`);
process.exitCode = failures === 0 ? 0 : 1;
