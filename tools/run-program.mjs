// Runs a program as a child process with the same terminal, signals and exit code. This file must
// run on Node.js 20.
import { spawn, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { findNode, nodeMajorMin, root } from './find-node.mjs';

/** As in src/ipc/child.ts: suppress the node:sqlite warning and the SIGUSR1 debugger. */
export const runtimeOptions = ['--disable-warning=ExperimentalWarning', '--disable-sigusr1'];

/** Returns a supported Node.js, or exits with an error. */
export const requireNode = () => {
  const node = findNode();
  if (node !== undefined) return node;
  process.stderr.write(
    `stockade: Node.js ${nodeMajorMin} or newer is needed and none is pinned for ` +
      `${process.platform}-${process.arch}. Install Node.js ${nodeMajorMin} and run this again.\n`,
  );
  return process.exit(1);
};

/** Runs `command` with that Node.js first in PATH, and exits with its status. */
export const runInPlace = (node, command, parameters) => {
  const path = `${dirname(node)}${delimiter}${process.env.PATH ?? ''}`;
  const env = { ...process.env, PATH: path };
  const child = spawn(command, parameters, { stdio: 'inherit', env });
  // A terminal sends Ctrl-C to the whole group, so the child has it already; a supervisor sends
  // SIGTERM or SIGHUP to this process or to the group, so the child must expect them twice. Either
  // way this process outlives the child.
  process.on('SIGINT', () => {});
  // Without a listener, Node.js would open a debugger port that any local user can reach.
  process.on('SIGUSR1', () => {});
  for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
  child.on('error', (error) => {
    process.stderr.write(`stockade: could not start ${command}: ${error.message}\n`);
    process.exit(1);
  });
  child.on('exit', (code, signal) => {
    process.exit(code ?? 128 + (signal === null ? 0 : (constants.signals[signal] ?? 0)));
  });
};

/**
 * The file to run for a program. In a repository that is its bundle in a build of the current
 * sources. The sources work too, but start more slowly and need more memory.
 */
const entryPointOf = (node, file) => {
  const bundler = join(root, 'tools', 'bundle.mjs');
  const bundled = file.replace(/\.ts$/, '.js');
  if (!existsSync(bundler)) return join(root, bundled);
  const build = spawnSync(node, [bundler], { encoding: 'utf8' });
  if (build.status === 0) return join(build.stdout, bundled);
  process.stderr.write('stockade: `node tools/bundle.mjs` failed; using the sources\n');
  return join(root, file);
};

/** Runs `stockade` or `stockade-certs`, given the path of its main file from the project's root. */
export const runProgram = (file, parameters = process.argv.slice(2)) => {
  const node = requireNode();
  // As in src/ipc/child.ts: these two keep a node small.
  process.env.MALLOC_ARENA_MAX ??= '1';
  const heap = parameters[0] === 'run' ? ['--max-semi-space-size=4'] : [];
  runInPlace(node, node, [...runtimeOptions, ...heap, entryPointOf(node, file), ...parameters]);
};
