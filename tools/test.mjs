// Runs tests with Node's test runner.
//
//   npm test                       the fast suite
//   npm run test:long              fault, fuzz and multi-node tests (see `longTests`)
//   npm run test:extended          third-party programs, and tests at full size (see `extendedTests`)
//   npm test -- PATH [PATH ...]    the given files, or all tests in the given directories
//
// Tests start the bundled programs, as they are shipped. Set STOCKADE_TEST_SOURCES=1 to start them
// from their sources instead.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { currentPrograms } from './bundle.mjs';
import { root } from './find-node.mjs';

const findTestFiles = (path) =>
  statSync(path).isDirectory()
    ? readdirSync(path)
        .filter((name) => name !== 'node_modules')
        .flatMap((name) => findTestFiles(join(path, name)))
        .filter((file) => file.endsWith('.test.ts'))
    : [path];

/**
 * Prefixes of paths below test/ that belong to the long suite, besides files named *.long.test.ts.
 */
const longTests = [
  'conformance/rqlite-',
  'consistency/repair',
  'db/authorizer/hostile-schemas',
  'db/fuzz/',
  'db/invariance/',
  'db/load/load-crash',
  'db/storage/power-cut',
  'db/writer/writer-kill',
  'e2e/',
  'http/malformed-requests',
  'log/power-cut',
  'sim/simulation',
  'snapshot/install-crash',
  'workers/',
];

/** These are only in the extended suite: clusters with third-party programs, and long scenarios. */
const extendedTests = [
  'backup/store-faults',
  'conformance/rqlite-cluster',
  'e2e/backup/archive-outage',
  'e2e/backup/backup-leaders',
  'e2e/backup/chinook',
  'e2e/bootstrap/discovery',
  'e2e/bootstrap/five-nodes',
  'e2e/infrastructure/',
  'e2e/membership/mixed-engines',
  'e2e/membership/upgrade',
  'e2e/membership/voters-lost',
  'e2e/security/expired',
  'e2e/security/own-pki',
  'e2e/security/rotation',
  'orms/orms',
];

/** These are in the long suite, and again in the extended one, where they do more. */
const scaledTests = [
  'e2e/faults/leader-kill',
  'e2e/faults/partitions',
  'e2e/security/controls',
  'e2e/security/renewal',
  'e2e/storage/snapshots',
  'sim/simulation',
];

const isIn = (prefixes, file) =>
  prefixes.some((prefix) => file.startsWith(join(root, 'test', prefix)));
const isLong = (file) => file.endsWith('.long.test.ts') || isIn(longTests, file);

const suites = {
  '--fast': (file) => !isLong(file),
  '--long': (file) => isLong(file) && !isIn(extendedTests, file),
  '--extended': (file) => isIn([...extendedTests, ...scaledTests], file),
};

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
