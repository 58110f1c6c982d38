// Attacks a real node with extreme requests and malformed certificates while a second user works.
// Linux only.
import { randomInt } from 'node:crypto';
import { Option, program } from 'commander';
import { currentPrograms } from '../bundle.mjs';
import type { Action } from './actions.ts';

const { minutes, seed, nodes, budget, stall, only, replay, certificates } = program
  .name('npm run fuzz --')
  .option('--minutes <n>', 'length of the search', Number, 15)
  .option('--seed <n>', 'repeat an earlier search', Number, randomInt(2 ** 31))
  .option('--nodes <n>', 'with 3, requests are sent to a follower', Number, 1)
  .option('--budget <MiB>', 'memory budget of each node', Number, 512)
  .option('--stall <ms>', "an API server's CPU time for which a request may wait", Number, 100)
  .addOption(
    new Option('--only <kinds...>', 'search only with these kinds of action').choices(
      'sql body request token hoard handshake mutants feature flood steps forward call'.split(' '),
    ),
  )
  .option('--replay <json>', 'run only this sequence, as a finding prints it')
  .option('--certificates <n>', 'present only x509-limbo and this many mutated chains', Number)
  .parse()
  .opts<
    Record<'minutes' | 'seed' | 'nodes' | 'budget' | 'stall', number> & {
      only?: string[];
      replay?: string;
      certificates?: number;
    }
  >();

// The modules that start nodes read this when they are loaded.
process.env['STOCKADE_TEST_PROGRAMS'] ??= await currentPrograms();
const { fuzz } = await import('./fuzz.ts');
const { certificateRounds, describeAction, openingActions } = await import('./actions.ts');

const examples: (readonly Action[])[] = [];
if (replay !== undefined) examples.push(JSON.parse(replay));
if (certificates !== undefined)
  examples.push(...certificateRounds(seed, certificates).map((round) => [round]));
const isSearch = examples.length === 0;
if (isSearch) {
  const opening = openingActions.filter(({ kind }) => only?.includes(kind) ?? true);
  examples.push(...opening.map((action) => [action]));
}

process.stderr.write(`seed ${seed}\n`);
const startedMs = performance.now();
const finding = await fuzz({
  seed,
  nodes,
  runs: isSearch ? Number.MAX_SAFE_INTEGER : examples.length,
  examples,
  only,
  seconds: isSearch ? minutes * 60 : Infinity,
  budgetMiB: budget,
  stallMsMax: stall,
  onProgress: (sequence, { stallMs, memoryMiB, chains, faults }) => {
    const seconds = Math.round((performance.now() - startedMs) / 1000);
    const measures = `${seconds} s, stall ${Math.round(stallMs)} ms, ${Math.round(memoryMiB)} MiB, ${chains.presented} chains (${chains.completed} completed)`;
    const lines = [`${measures}: ${sequence.map(describeAction).join('; ')}`, ...faults];
    process.stderr.write(`${lines.join('\n  ')}\n`);
  },
});
process.stdout.write(`${finding ?? 'Nothing was found.'}\n`);
process.exitCode = finding === undefined ? 0 : 1;
