// `npm run release`: runs the checks of a release one at a time, because several use the default
// timers and fail on a busy machine. It publishes nothing.
import { randomInt } from 'node:crypto';
import { delimiter, join } from 'node:path';
import { Argument, Command } from '@commander-js/extra-typings';
import { integerIn } from '#base/command-line/parsers.ts';
import { root } from '../launcher/find-node.mjs';
import { checks } from './checks.ts';
import { ReleaseRecord } from './record.ts';

const program = new Command('npm run release --')
  .addArgument(new Argument('[CHECK...]', 'only these').choices(checks.map(({ name }) => name)))
  .option('--seed <NUMBER>', 'repeat an earlier run', integerIn(1), randomInt(1, 2 ** 31))
  .option('--status', 'run nothing, and show the record')
  .parse();
const { seed, status = false } = program.opts();
const isChosen = (name: string): boolean =>
  program.args.length === 0 || program.args.includes(name);

// As in .ci/run: a test that lacks a program fails instead of being skipped.
const installed = ['seaweedfs', 'consul', 'helm', 'actionlint'].map((name) =>
  join(root, 'build', name, 'bin'),
);
process.env['PATH'] = [process.env['PATH'], '/usr/sbin', ...installed].join(delimiter);
process.env['CI'] = 'true';

const record = new ReleaseRecord(root);
const chosen = status ? [] : checks.filter(({ name }) => isChosen(name));
for (const [at, check] of chosen.entries()) {
  process.stdout.write(
    `release: ${check.name} (${at + 1} of ${chosen.length}): ${check.command}\n`,
  );
  const { result, seconds } = await record.run(check, seed, (output) =>
    process.stdout.write(output),
  );
  process.stdout.write(`release: ${check.name} ${result} after ${seconds} s\n`);
  if (result === 'failed') process.exitCode = 1;
}
process.stdout.write(`\n${record.describe(checks)}\nThe record is ${record.path}\n`);
