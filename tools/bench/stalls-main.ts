// Prints the longest stall of an API server for each hostile input of the fuzzer. Linux only.
import { program } from 'commander';
import { currentPrograms } from '../bundle.mjs';
import { describeAction, extremeActions } from '../fuzz/actions.ts';

const { only, nodes, budget } = program
  .name('npm run bench:stalls --')
  .option('--only <regex>', 'run the inputs whose names match', '')
  .option('--nodes <n>', 'with 3, requests are sent to a follower', Number, 1)
  .option('--budget <MiB>', 'memory budget of each node', Number, 1024)
  .parse()
  .opts<{ only: string; nodes: number; budget: number }>();

// The modules that start nodes read this when they are loaded.
process.env['STOCKADE_TEST_PROGRAMS'] ??= await currentPrograms();
const { Target } = await import('../fuzz/target.ts');

const target = await Target.start(nodes, budget);
try {
  process.stdout.write('| Input | Response | Longest stall (ms) | Memory (MiB) |\n');
  process.stdout.write('| --- | --- | --: | --: |\n');
  for (const action of extremeActions.filter((one) => describeAction(one).match(only))) {
    const { stallMs, memoryMiB, outcome, faults } = await target.observe([action]);
    const response = [outcome, ...faults].join('; ');
    const cells = [describeAction(action), response, Math.round(stallMs), Math.round(memoryMiB)];
    process.stdout.write(`| ${cells.join(' | ')} |\n`);
  }
} finally {
  await target.stop();
}
