// Installs the locked dependencies if necessary, then runs a program with a supported Node.js. This
// makes `npm start` and `npm test` work on a fresh clone. The file itself must run on Node.js 20.
//
//   node tools/run.mjs FILE [ARGUMENT ...]        run a source file of the project
//   node tools/run.mjs --bin NAME [ARGUMENT ...]  run a command of an installed package
import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './find-node.mjs';
import { requireNode, runInPlace, runProgram, runtimeOptions } from './run-program.mjs';

const readPackages = (lockFile) => JSON.parse(readFileSync(lockFile, 'utf8')).packages;

/** Compares the lock file with the record that npm writes at the end of every installation. */
const isInstalled = () => {
  const record = join(root, 'node_modules', '.package-lock.json');
  if (!existsSync(record)) return false;
  const installed = readPackages(record);
  return Object.entries(readPackages(join(root, 'package-lock.json'))).every(([path, locked]) =>
    path in installed ? installed[path].version === locked.version : path === '' || locked.optional,
  );
};

const install = () => {
  process.stderr.write('stockade: installing dependencies (once; `npm ci`) ...\n');
  const npm = process.platform === 'win32' ? 'npm.cmd' : 'npm';
  const env = { ...process.env, npm_config_loglevel: 'error' };
  const result = spawnSync(npm, ['ci'], { cwd: root, stdio: ['ignore', 2, 2], env });
  if (result.status !== 0) {
    process.stderr.write(
      'stockade: `npm ci` failed, so nothing was started. Its messages are above; ' +
        'check the network and the disk, then run the same command again.\n',
    );
    process.exit(1);
  }
};

/** Waits for another terminal's `npm ci`, whose files a second one would delete. */
const installOnce = () => {
  const lock = openSync(join(root, 'package-lock.json'));
  // The lock outlives flock(1): it belongs to the open file, which this process shares.
  spawnSync('flock', ['3'], { stdio: ['ignore', 2, 2, lock] });
  if (!isInstalled()) install();
  closeSync(lock);
};

const binOf = (name) => {
  const path = join(root, 'node_modules', '.bin', name);
  if (existsSync(path)) return path;
  process.stderr.write(`stockade: no installed package has a command named ${name}.\n`);
  return process.exit(2);
};

const [first, ...rest] = process.argv.slice(2);
if (first === undefined) {
  process.stderr.write('usage: node tools/run.mjs FILE | --bin NAME [ARGUMENT ...]\n');
  process.exit(2);
}
if (!isInstalled()) installOnce();
const node = requireNode();
if (first === '--bin') {
  const [name = '', ...parameters] = rest;
  runInPlace(node, binOf(name), parameters);
} else if (['src/cli/main.ts', 'certs-tool/main.ts'].includes(first)) {
  runProgram(first, rest);
} else {
  runInPlace(node, node, [...runtimeOptions, join(root, first), ...rest]);
}
