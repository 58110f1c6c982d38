// Runs a program with this process's terminal, signals and exit code.
import { spawn, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { constants } from 'node:os';
import { join } from 'node:path';
import { findNode, isCheckout, isGitInstall, root } from './find-node.mjs';
import { fail } from './platform.mjs';

/** As in src/base/ipc/child.ts: suppress the node:sqlite warning and the SIGUSR1 debugger. */
export const runtimeOptions = ['--disable-warning=ExperimentalWarning', '--disable-sigusr1'];

/**
 * Runs `command` as a child process, and exits with its status.
 *
 * @param {string} command
 * @param {string[]} parameters
 */
export const runAsChild = (command, parameters) => {
  const child = spawn(command, parameters, { stdio: 'inherit' });
  // A terminal sends Ctrl-C to the whole group, so the child has it already; a supervisor sends
  // SIGTERM or SIGHUP to this process or to the group, so the child must expect them twice. Either
  // way this process outlives the child.
  process.on('SIGINT', () => {});
  // Without a listener, Node.js would open a debugger port that any local user can reach.
  process.on('SIGUSR1', () => {});
  process.on('SIGTERM', () => child.kill('SIGTERM'));
  process.on('SIGHUP', () => child.kill('SIGHUP'));
  child.on('error', (error) => fail(`could not start ${command}: ${error.message}`));
  child.on('exit', (code, signal) => {
    process.exit(code ?? 128 + (signal === null ? 0 : (constants.signals[signal] ?? 0)));
  });
};

/**
 * The file to run for a program. In a repository that is its bundle in a build of the current
 * sources. The sources work too, but start more slowly and need more memory.
 *
 * @param {string} node
 * @param {string} file
 */
const entryPointOf = async (node, file) => {
  const bundled = file.replace(/\.ts$/, '.js');
  if (isGitInstall) {
    const built = join(root, 'build', 'git-install', bundled);
    if (existsSync(built)) return built;
    fail(
      'an install from git has to run its build script. Remove the package, and install it again with --ignore-scripts=false.',
    );
  }
  if (!isCheckout) return join(root, bundled);
  // npm writes this file last.
  if (!existsSync(join(root, 'node_modules', '.package-lock.json')))
    fail(
      `the dependencies are not installed. Run \`npm ci\` in ${root}, and then this command again.`,
    );
  const { claimBuild } = await import('../bundle.mjs');
  const { directory, isComplete } = claimBuild(process.pid);
  if (isComplete) return join(directory, bundled);
  const build = spawnSync(node, [join(root, 'tools', 'bundle.mjs')], { encoding: 'utf8' });
  if (build.status === 0) return join(build.stdout, bundled);
  process.stderr.write('stockade: `node tools/bundle.mjs` failed; using the sources\n');
  return join(root, file);
};

/**
 * Runs `stockade` or `stockade-certs`, given the path of its main file from the project's root.
 *
 * @param {string} file
 */
export const runProgram = async (file, parameters = process.argv.slice(2)) => {
  const node = await findNode();
  // As in src/base/ipc/child.ts: these two keep a node small. The command of `up -- COMMAND` must
  // get the caller's environment, and `up` sets both for its nodes.
  if (!parameters.includes('--')) process.env['MALLOC_ARENA_MAX'] ??= '1';
  const heap = parameters[0] === 'run' ? ['--max-semi-space-size=4'] : [];
  const nodeParameters = [
    ...runtimeOptions,
    ...heap,
    await entryPointOf(node, file),
    ...parameters,
  ];
  process.execve?.(node, [node, ...nodeParameters], process.env);
};
