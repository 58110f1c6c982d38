// Runs tests with Node's test runner, each file in a process of its own.
//
//   npm test                       the fast suite: every part, and a smoke test of three nodes
//   npm run test:long              the long suite: slower files, and the system tests
//   npm run test:all               both
//   npm test -- PATH [PATH ...]    the given files, or all tests in the given directories
//
// With --minutes=N, files that would not finish in that time are left out, and named. The order of
// the files then depends on the commit, and is otherwise fixed. --order=SEED repeats that of a run.
// --keep-times saves the times of the system tests, by which later runs start the cheap ones first.
// --timeout=N gives each test N minutes. Other options, such as --test-name-pattern=REGEX,
// go to Node.js.
//
// Tests start the bundled programs, as they are shipped. Set STOCKADE_TEST_SOURCES=1 to start them
// from their sources instead.
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { currentPrograms } from '../bundle.mjs';
import { root } from '../launcher/find-node.mjs';
import { bundlePackages } from './bundle-packages.ts';
import { fillCompileCache } from './fill-compile-cache.ts';
import { keepTimes, readTimes } from './kept-times.ts';
import { describeRun, runFiles } from './run-files.ts';
import {
  inOrderOf,
  isRequired,
  isSystemTest,
  isTimeSensitive,
  suiteOf,
  timeoutMinutesOf,
} from './suites.ts';

/**
 * @param {string} path
 * @returns {string[]}
 */
const findTestFiles = (path) =>
  statSync(path).isDirectory()
    ? readdirSync(path)
        .filter((name) => name !== 'node_modules')
        .flatMap((name) => findTestFiles(join(path, name)))
        .filter((file) => file.endsWith('.test.ts'))
    : [relative(root, resolve(path))];

const parameters = process.argv.slice(2);
const paths = parameters.filter((parameter) => !parameter.startsWith('--'));
const nodeOptions = parameters.filter((parameter) =>
  /^--(?!(?:suite|minutes|order|timeout)=|keep-times$)/.test(parameter),
);
/** @param {string} name */
const optionOf = (name) =>
  parameters.findLast((parameter) => parameter.startsWith(`--${name}=`))?.split('=')[1];
const [suite = 'fast', minutes, order, timeout] = ['suite', 'minutes', 'order', 'timeout'].map(
  optionOf,
);

/** @param {string} reason */
const refuse = (reason) => {
  process.stderr.write(`test: ${reason}\n`);
  process.exit(2);
};
for (const path of paths) if (!existsSync(path)) refuse(`${path} does not exist`);
if (!['fast', 'long', 'all'].includes(suite)) refuse('--suite must be fast, long or all');
if (minutes !== undefined && !/^-?\d+$/.test(minutes)) refuse('--minutes must be an integer');
if (timeout !== undefined && !/^[1-9]\d{0,3}$/.test(timeout)) {
  refuse('--timeout must be from 1 to 9999 minutes');
}

const files =
  paths.length > 0
    ? [...new Set(paths.flatMap(findTestFiles))]
    : findTestFiles(join(root, 'test')).filter(
        (file) => suite === 'all' || suite === suiteOf(file),
      );
if (files.length === 0) refuse(`there are no tests in ${paths.join(', ')}`);

const environment =
  process.env['STOCKADE_TEST_SOURCES'] === '1'
    ? process.env
    : { ...process.env, STOCKADE_TEST_PROGRAMS: await currentPrograms() };
// Only system tests use a registry. Every process that uses TLS would parse all extra CAs.
const withoutExtraCas = { ...environment, NODE_EXTRA_CA_CERTS: undefined };

/** A machine that is too slow for all files must not always leave out the same ones. */
const commitSeed = () =>
  spawnSync('git', ['rev-parse', '--short', 'HEAD'], {
    cwd: root,
    encoding: 'utf8',
  }).stdout?.trim();
const seed = order ?? (minutes === undefined ? '' : (commitSeed() ?? ''));
const preload = new URL('./preload.mjs', import.meta.url);
preload.searchParams.set('packages', await bundlePackages());

const exiting = new AbortController();
process.once('exit', () => exiting.abort());
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

const times = readTimes();
/** @type {import('./run-files.ts').RunOptions} */
const options = {
  files: inOrderOf(seed, files, times),
  times,
  directory: root,
  nodeOptions: [
    '--disable-warning=ExperimentalWarning',
    `--import=${preload.href}`,
    ...nodeOptions,
  ],
  environmentOf: (file) => (isSystemTest(file) ? environment : withoutExtraCas),
  limitSeconds: minutes === undefined ? Infinity : 60 * Number(minutes),
  isRequired,
  isTimeSensitive,
  timeoutMsOf: (file) => 60_000 * Number(timeout ?? timeoutMinutesOf(file)),
  print: (text) => process.stdout.write(text),
  signal: exiting.signal,
};
if (files.length > 1) {
  options.print(`test: compiling ${files.length} files ...\n`);
  fillCompileCache({ ...options, environment: withoutExtraCas });
}
if (seed !== '') options.print(`test: running with --order=${seed}\n`);
const run = await runFiles(options);
if (parameters.includes('--keep-times'))
  keepTimes(run.results.filter(({ file }) => isSystemTest(file)));
const hasPassed = run.results.every(({ failed }) => failed === 0);
process.stdout.write(describeRun(run));
if (!hasPassed && seed !== '') options.print(`To repeat this order, add --order=${seed}\n`);
process.exitCode = hasPassed ? 0 : 1;
