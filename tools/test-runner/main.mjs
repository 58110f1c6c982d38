// Runs tests with Node's test runner, each file in a process of its own.
//
//   npm test                       the fast suite
//   npm run test:long              fault, fuzz and multi-node tests
//   npm test -- PATH [PATH ...]    the given files, or all tests in the given directories
//
// With --minutes=N, files that would not finish in that time are left out, and named.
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
import { describeRun, runFiles } from './run-files.ts';
import { inOrderOf, isLong, isRequired, timeoutMinutesOf } from './suites.ts';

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
  /^--(?!long$|minutes=|timeout=)/.test(parameter),
);
const minutes = parameters.find((parameter) => parameter.startsWith('--minutes='))?.split('=')[1];
const timeout = parameters.find((parameter) => parameter.startsWith('--timeout='))?.split('=')[1];

/** @param {string} reason */
const refuse = (reason) => {
  process.stderr.write(`test: ${reason}\n`);
  process.exit(2);
};
for (const path of paths) if (!existsSync(path)) refuse(`${path} does not exist`);
if (minutes !== undefined && !/^-?\d+$/.test(minutes)) refuse('--minutes must be an integer');
if (timeout !== undefined && !/^[1-9]\d{0,3}$/.test(timeout)) {
  refuse('--timeout must be from 1 to 9999 minutes');
}

const files =
  paths.length > 0
    ? [...new Set(paths.flatMap(findTestFiles))]
    : findTestFiles(join(root, 'test')).filter(
        (file) => isLong(file) === parameters.includes('--long'),
      );
if (files.length === 0) refuse(`there are no tests in ${paths.join(', ')}`);

// Only long tests use a registry. With extra CAs, every process that uses TLS would parse them all.
if (!files.some(isLong)) delete process.env['NODE_EXTRA_CA_CERTS'];

const fromSources = process.env['STOCKADE_TEST_SOURCES'] === '1';
const commit = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' }).stdout;
const preload = new URL('./preload.mjs', import.meta.url);
preload.searchParams.set('packages', await bundlePackages());

const exiting = new AbortController();
process.once('exit', () => exiting.abort());
for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

/** @type {import('./run-files.ts').RunOptions} */
const options = {
  files: inOrderOf(commit ?? '', files),
  directory: root,
  nodeOptions: [
    '--disable-warning=ExperimentalWarning',
    `--import=${preload.href}`,
    ...nodeOptions,
  ],
  environment: fromSources
    ? process.env
    : { ...process.env, STOCKADE_TEST_PROGRAMS: await currentPrograms() },
  limitSeconds: minutes === undefined ? Infinity : 60 * Number(minutes),
  isRequired,
  timeoutMsOf: (file) => 60_000 * Number(timeout ?? timeoutMinutesOf(file)),
  print: (text) => process.stdout.write(text),
  signal: exiting.signal,
};
if (files.length > 1) {
  options.print(`test: compiling ${files.length} files ...\n`);
  fillCompileCache(options);
}
const run = await runFiles(options);
process.stdout.write(describeRun(run));
process.exitCode = run.results.every(({ failed }) => failed === 0) ? 0 : 1;
