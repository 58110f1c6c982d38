// The files that the npm package and the archives share. Programs are bundled as JavaScript, which
// starts faster, and because Node.js does not run TypeScript inside node_modules.
import { cpSync, globSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundlePrograms } from '../bundle.mjs';
import { root } from '../launcher/find-node.mjs';
import { manifest, sqliteBindings, withDependencies } from './locked-packages.mjs';

/** @import { LockedPackage } from './locked-packages.mjs' */
/** @typedef {{ loaded: string[], embedded: LockedPackage[] }} Dependencies */

const copiedPaths = [
  'README.md',
  'SECURITY.md',
  'CONTRIBUTING.md',
  'CHANGELOG.md',
  'LICENSE',
  'docs',
  'config',
];

/** Matches `require("NAME` and `createRequire(...)("NAME`, as esbuild writes them. */
const requiredName = /(?:\brequire|createRequire\).*\))\("((?:@[\w.-]+\/)?[\w.-]+)/g;

/**
 * The direct dependencies that the bundles in `directory` load when they run.
 *
 * @param {string} directory
 */
const loadedDependencies = (directory) => {
  const required = globSync('{src,certs-tool}/**/*.js', { cwd: directory })
    .flatMap((path) => [...readFileSync(join(directory, path), 'utf8').matchAll(requiredName)])
    .map(([, name]) => name);
  const declared = Object.keys({ ...manifest.dependencies, ...manifest.optionalDependencies });
  return declared.filter((name) => required.includes(name) || sqliteBindings.includes(name));
};

/**
 * @param {LockedPackage} entry
 * @param {string} directory
 */
const copyLicenses = ({ name, path }, directory) => {
  const files = readdirSync(join(root, path)).filter((file) => /^(licen[cs]e|notice)/i.test(file));
  for (const file of files) cpSync(join(root, path, file), join(directory, 'licenses', name, file));
};

/**
 * Writes the programs, the manual and the examples. Resolves to the names of the dependencies that
 * are `loaded` from node_modules, and the lock file's entries of those `embedded` in the bundles.
 *
 * @param {string} directory
 * @returns {Promise<Dependencies>}
 */
export const buildCommonFiles = async (directory) => {
  await bundlePrograms(directory);
  // An example may have been installed in place.
  /** @type {import('node:fs').CopySyncOptions} */
  const options = { recursive: true, filter: (path) => !path.endsWith('node_modules') };
  for (const name of copiedPaths) cpSync(join(root, name), join(directory, name), options);
  const loaded = loadedDependencies(directory);
  const installed = withDependencies(loaded, () => false).map(({ name }) => name);
  const others = Object.keys(manifest.dependencies).filter((name) => !installed.includes(name));
  const embedded = withDependencies(others, () => false);
  for (const entry of embedded) copyLicenses(entry, directory);
  // A direct dependency also pins the version of another one's peer dependency.
  const pinned = Object.keys(manifest.dependencies).filter((name) => installed.includes(name));
  return { loaded: [...new Set([...loaded, ...pinned])], embedded };
};
