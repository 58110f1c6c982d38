// Attacks a real node with valid but extreme requests while a second user works. Linux only.
import { randomInt } from 'node:crypto';
import { program } from 'commander';
import { currentPrograms } from '../bundle.mjs';
import type { Action } from './actions.ts';

const { minutes, seed, nodes, budget, stall, replay } = program
  .name('npm run fuzz --')
  .option('--minutes <n>', 'length of the search', Number, 5)
  .option('--seed <n>', 'repeat an earlier search', Number, randomInt(2 ** 31))
  .option('--nodes <n>', 'with 3, requests are sent to a follower', Number, 1)
  .option('--budget <MiB>', 'memory budget of each node', Number, 512)
  .option('--stall <ms>', "an API server's CPU time for which a request may wait", Number, 100)
  .option('--replay <json>', 'run only this sequence, as a finding prints it')
  .parse()
  .opts<Record<'minutes' | 'seed' | 'nodes' | 'budget' | 'stall', number> & { replay?: string }>();

// The modules that start nodes read this when they are loaded.
process.env['STOCKADE_TEST_PROGRAMS'] ??= await currentPrograms();
const { fuzz } = await import('./fuzz.ts');
const { describeAction } = await import('./actions.ts');

process.stderr.write(`seed ${seed}\n`);
const startedMs = performance.now();
const finding = await fuzz({
  seed,
  nodes,
  runs: replay === undefined ? Number.MAX_SAFE_INTEGER : 1,
  examples: replay === undefined ? [] : [JSON.parse(replay) as readonly Action[]],
  seconds: minutes * 60,
  budgetMiB: budget,
  stallMsMax: stall,
  onProgress: (sequence, { stallMs, memoryMiB, faults }) => {
    const seconds = Math.round((performance.now() - startedMs) / 1000);
    const measures = `${seconds} s, stall ${Math.round(stallMs)} ms, ${Math.round(memoryMiB)} MiB`;
    const lines = [`${measures}: ${sequence.map(describeAction).join('; ')}`, ...faults];
    process.stderr.write(`${lines.join('\n  ')}\n`);
  },
});
process.stdout.write(`${finding ?? 'Nothing was found.'}\n`);
process.exitCode = finding === undefined ? 0 : 1;
