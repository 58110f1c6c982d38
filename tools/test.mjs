// Runs the test suite with node's own runner and prints its counts last.
//
//   npm test                       everything
//   npm test -- test/raft          one folder
//   npm test -- FILE [FILE ...]    single files
//
// Tests that run a program run it as it is shipped: bundled, which starts with two thirds of the
// CPU. With STOCKADE_TEST_SOURCES=1 they run the sources.
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { bundlePrograms } from './bundle.mjs';
import { root } from './find-node.mjs';

const filesIn = (path) =>
  statSync(path).isDirectory()
    ? readdirSync(path)
        .flatMap((name) => filesIn(join(path, name)))
        .filter((file) => file.endsWith('.test.ts'))
    : [path];

const options = process.argv.slice(2).filter((argument) => argument.startsWith('--'));
const wanted = process.argv.slice(2).filter((argument) => !argument.startsWith('--'));
const missing = wanted.find((path) => !existsSync(path));
if (missing !== undefined) {
  process.stderr.write(`test: there is no ${missing}\n`);
  process.exit(2);
}
const files = (wanted.length === 0 ? [join(root, 'test')] : wanted)
  .flatMap(filesIn)
  .map((file) => relative(process.cwd(), file))
  .sort();

const programs = join(root, 'build', 'programs');
const fromSources = process.env.STOCKADE_TEST_SOURCES === '1';
if (!fromSources) await bundlePrograms(programs);

// Without it each test, and each process of one, strips the types of all its sources anew. It is
// the programs' own, because a node starts with no other.
const codeCache = join(fromSources ? root : programs, 'build', 'code-cache');
const env = { ...process.env, NODE_COMPILE_CACHE: codeCache };

// Four files at once keep two cores busy: many wait for elections, disks and timeouts.
const child = spawn(
  process.execPath,
  [
    '--disable-warning=ExperimentalWarning',
    '--test',
    '--test-concurrency=4',
    '--test-reporter=spec',
    ...options,
    ...files,
  ],
  {
    stdio: 'inherit',
    env: fromSources ? env : { ...env, STOCKADE_TEST_PROGRAMS: programs },
  },
);
child.on('exit', (code) => process.exit(code ?? 1));
