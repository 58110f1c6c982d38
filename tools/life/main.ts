// The test of a cluster's life. Each procedure of the manual has a test on a fresh cluster, but
// operators run them one after another, and so does this:
//
//   npm run test:life -- --seed 1,2,3 --steps 50
import { Command } from '@commander-js/extra-typings';
import { integerIn, splitList } from '#base/command-line/parsers.ts';
import { currentPrograms } from '../bundle.mjs';

// The modules that start nodes read this when they are loaded.
process.env['STOCKADE_TEST_PROGRAMS'] ??= await currentPrograms();
const { runLife, stepNames } = await import('./life.ts');

const parseSeeds = (text: string) => splitList(text).map((seed) => integerIn(0)(seed));

const options = new Command('npm run test:life --')
  .option('--seed <NUMBERS>', 'one cluster for each, side by side', parseSeeds, [1])
  .option('--steps <COUNT>', 'the steps of each cluster', integerIn(1), 30)
  .option('--chain <NAMES>', `these steps instead: ${stepNames.join(', ')}`, splitList)
  .parse()
  .opts();

const results = await Promise.all(
  options.seed.map(async (seed) => {
    const log = (line: string): void => {
      process.stdout.write(`${new Date().toISOString().slice(11, 19)} seed ${seed}: ${line}\n`);
    };
    log('starting a cluster');
    const result = await runLife({ seed, steps: options.chain ?? options.steps, log });
    if (result.finding !== undefined) log(`FINDING in ${result.finding}`);
    return result;
  }),
);
const cleanSteps = results.reduce((sum, result) => sum + result.cleanSteps, 0);
const findings = results.filter(({ finding }) => finding !== undefined).length;
process.stdout.write(`${cleanSteps} clean steps, ${findings} findings\n`);
if (findings > 0) process.exitCode = 1;
