// Finds the pinned Node.js. This file runs before any package is installed.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fail, runtimePackage } from './platform.mjs';

/** The project's root directory: the one that holds package.json. */
export const root = join(import.meta.dirname, '../..');

/** Whether this is the repository, as opposed to an installed package. */
export const isCheckout = existsSync(join(root, 'tools', 'bundle.mjs'));

/**
 * Whether npm installed this from a git URL. It has then run the script `prepare` of package.json
 * in a clone, and kept the `files` and `bundleDependencies` that are listed there.
 */
export const isGitInstall = !isCheckout && !existsSync(join(root, 'src'));

/**
 * In the repository, the runtime is an optional dependency. It is also a bundled one, so that an
 * install from git keeps it here, and does not replace the application's `node`.
 */
const nodeOfCheckout = () => {
  const pinned = join(root, 'node_modules', runtimePackage, 'bin', 'node');
  if (existsSync(pinned)) return pinned;
  // `stockade run` compares its exact version with the pin.
  return process.execPath;
};

/**
 * The npm package downloads its runtime on first use. As a dependency, the runtime would be linked
 * to the application's node_modules/.bin/node, and would then run all of its npm scripts.
 */
const nodeOfPackage = async () => {
  /** @type {{ runtimes: { name: string, version: string, integrity: string }[] }} */
  const { runtimes } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const locked =
    runtimes.find(({ name }) => name === runtimePackage) ??
    fail(`package.json does not list ${runtimePackage}. Install Stockade again.`);
  const directory = join(root, 'runtime', `${locked.name}-${locked.version}`);
  const pinned = join(directory, 'bin', 'node');
  if (existsSync(pinned)) return pinned;
  if (process.versions.node === locked.version) return process.execPath;
  process.stderr.write(`stockade: fetching its own Node.js ${locked.version} (once) ...\n`);
  const { fetchPackage } = await import('./fetch-package.mjs');
  try {
    fetchPackage(locked, directory, ['bin/node', 'LICENSE']);
  } catch (error) {
    const { message } = /** @type {Error} */ (error);
    fail(
      `Node.js ${locked.version} could not be installed: ${message}\n` +
        `Run \`stockade --version\` once with access to npm's registry, as a user who can write to ${root}.`,
    );
  }
  return pinned;
};

/** Resolves to the path of the Node.js that runs Stockade, or exits with an error. */
export const findNode = async () =>
  isCheckout || isGitInstall ? nodeOfCheckout() : await nodeOfPackage();
