// Runs tests with Node's test runner.
//
//   npm test                       the fast suite
//   npm run test:long              fault, fuzz and multi-node tests
//   npm run test:extended          third-party programs, long scenarios, and tests at full size
//   npm test -- PATH [PATH ...]    the given files, or all tests in the given directories
//
// Tests start the bundled programs, as they are shipped. Set STOCKADE_TEST_SOURCES=1 to start them
// from their sources instead.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { currentPrograms } from './bundle.mjs';
import { root } from './find-node.mjs';
import { suites } from './test-suites.mjs';

const findTestFiles = (path) =>
  statSync(path).isDirectory()
    ? readdirSync(path)
        .filter((name) => name !== 'node_modules')
        .flatMap((name) => findTestFiles(join(path, name)))
        .filter((file) => file.endsWith('.test.ts'))
    : [path];

const flags = process.argv.slice(2).filter((argument) => argument.startsWith('--'));
const suiteName = flags.find((flag) => flag in suites) ?? '--fast';
const options = flags.filter((flag) => flag !== suiteName);
const paths = process.argv.slice(2).filter((argument) => !argument.startsWith('--'));
const missing = paths.find((path) => !existsSync(path));
if (missing !== undefined) {
  process.stderr.write(`test: ${missing} does not exist\n`);
  process.exit(2);
}
const suite = () => findTestFiles(join(root, 'test')).filter(suites[suiteName]);
const files = (paths.length === 0 ? suite() : paths.flatMap(findTestFiles))
  .map((file) => relative(process.cwd(), file))
  .sort();

const fromSources = process.env.STOCKADE_TEST_SOURCES === '1';
const programs = fromSources ? root : await currentPrograms();

// The cache of src/io/code-cache.ts saves every test process from stripping types again. It is not
// set in the environment, which the nodes inherit: they would refuse to start.
const codeCache = JSON.stringify(join(root, 'build', 'code-cache'));
const enableCache = `import module from 'node:module'; module.enableCompileCache(${codeCache});`;

// Three files at once keep two cores busy. More would starve nodes, and cause elections.
const child = spawn(
  process.execPath,
  [
    '--disable-warning=ExperimentalWarning',
    `--import=data:text/javascript,${encodeURIComponent(enableCache)}`,
    '--test',
    '--test-concurrency=3',
    '--test-reporter=spec',
    ...options,
    ...files,
  ],
  {
    stdio: 'inherit',
    env: fromSources ? process.env : { ...process.env, STOCKADE_TEST_PROGRAMS: programs },
  },
);
child.on('exit', (code) => process.exit(code ?? 1));
