// Installs the locked dependencies if necessary, then runs a program with the pinned Node.js. This
// makes `npm start` and `npm test` work on a fresh clone.
//
//   node tools/run.mjs FILE [ARGUMENT ...]        run a source file of the project
//   node tools/run.mjs --bin NAME [ARGUMENT ...]  run a command of an installed package
import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { findNode, root } from './launcher/find-node.mjs';
import { runAsChild, runProgram, runtimeOptions } from './launcher/run-program.mjs';

/**
 * @param {string} lockFile
 * @returns {Record<string, { version: string, optional?: boolean }>}
 */
const readPackages = (lockFile) => JSON.parse(readFileSync(lockFile, 'utf8')).packages;

/** Compares the lock file with the record that npm writes at the end of every installation. */
const isInstalled = () => {
  const record = join(root, 'node_modules', '.package-lock.json');
  if (!existsSync(record)) return false;
  const installed = readPackages(record);
  return Object.entries(readPackages(join(root, 'package-lock.json'))).every(([path, locked]) =>
    path in installed
      ? installed[path]?.version === locked.version
      : path === '' || locked.optional,
  );
};

const install = () => {
  process.stderr.write('stockade: installing dependencies (once; `npm ci`) ...\n');
  const env = { ...process.env, npm_config_loglevel: 'error' };
  const result = spawnSync('npm', ['ci'], { cwd: root, stdio: ['ignore', 2, 2], env });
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
  const lock = openSync(join(root, 'package-lock.json'), 'r');
  // The lock outlives flock(1): it belongs to the open file, which this process shares.
  spawnSync('flock', ['3'], { stdio: ['ignore', 2, 2, lock] });
  if (!isInstalled()) install();
  closeSync(lock);
};

/** @param {string} name */
const binOf = (name) => {
  const path = join(root, 'node_modules', '.bin', name);
  if (existsSync(path)) return path;
  process.stderr.write(`stockade: no installed package has a command named ${name}.\n`);
  return process.exit(2);
};

/**
 * Removes what `npm run` has put before the caller's PATH: our node_modules/.bin, which has the
 * pinned `node`, those of the parent directories, and last a directory of npm's own.
 */
const restoreCallerPath = () => {
  const entries = process.env['PATH']?.split(delimiter) ?? [];
  if (entries[0] !== join(root, 'node_modules', '.bin')) return;
  const lastAdded = entries.findIndex((entry) => entry.endsWith('node-gyp-bin'));
  process.env['PATH'] = entries.slice(lastAdded + 1).join(delimiter);
};

const [first, ...rest] = process.argv.slice(2);
if (first === undefined) {
  process.stderr.write('usage: node tools/run.mjs FILE | --bin NAME [ARGUMENT ...]\n');
  process.exit(2);
}
if (!isInstalled()) installOnce();
if (['src/cli/main.ts', 'certs-tool/main.ts'].includes(first)) {
  restoreCallerPath();
  await runProgram(first, rest);
} else {
  const node = await findNode();
  // Development tools find `node` by its name.
  process.env['PATH'] = `${dirname(node)}${delimiter}${process.env['PATH'] ?? ''}`;
  if (first === '--bin') runAsChild(binOf(rest[0] ?? ''), rest.slice(1));
  else runAsChild(node, [...runtimeOptions, join(root, first), ...rest]);
}
