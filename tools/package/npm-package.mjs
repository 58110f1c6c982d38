// The npm package, which applications install as a development dependency.
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';
import { runtimePackages } from '../launcher/platform.mjs';
import { lockedPackage, manifest, sqliteBindings } from './locked-packages.mjs';

/** @import { Dependencies } from './common-files.mjs' */

const launcherFiles = ['launcher', 'stockade-certs.mjs', 'stockade.mjs'];

/**
 * @param {object} object
 * @param {string[]} keys
 */
const pick = (object, keys) =>
  Object.fromEntries(Object.entries(object).filter(([key]) => keys.includes(key)));

/** @param {string[]} loaded */
const packageManifest = (loaded) => ({
  ...pick(manifest, ['name', 'version', 'description', 'license', 'type', 'engines', 'bin']),
  dependencies: pick(manifest.dependencies, loaded),
  optionalDependencies: pick(manifest.optionalDependencies, loaded),
  bundleDependencies: sqliteBindings,
  // find-node.mjs reads these, and says why they are not dependencies.
  runtimes: Object.values(runtimePackages).map((name) =>
    pick(lockedPackage(name), ['name', 'version', 'integrity']),
  ),
});

/**
 * @param {string} directory
 * @param {object} fields
 */
const writeManifest = (directory, fields) =>
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(fields, null, 2)}\n`);

/**
 * Includes the binaries of better-sqlite3 without its sources. If `npm ci` finds a binding.gyp, it
 * runs node-gyp, which fails without Python and make, although there is nothing to compile.
 *
 * @param {string} directory
 * @param {string} binding
 */
const bundleSqlite = (directory, binding) => {
  const { path } = lockedPackage(binding);
  const binaries = Object.keys(runtimePackages).map((platform) => `prebuilds/${platform}.node`);
  for (const name of ['LICENSE', 'lib', ...binaries]) {
    cpSync(join(root, path, name), join(directory, path, name), { recursive: true });
  }
  const fields = JSON.parse(readFileSync(join(root, path, 'package.json'), 'utf8'));
  // Its only dependency is a set of C++ headers.
  writeManifest(join(directory, path), { ...fields, dependencies: {} });
};

/**
 * Completes and packs a copy of the common files. Returns the path of the file in `output`.
 *
 * @param {string} directory
 * @param {Dependencies} dependencies
 * @param {string} output
 */
export const packNpmPackage = (directory, { loaded }, output) => {
  for (const name of launcherFiles) {
    cpSync(join(root, 'tools', name), join(directory, 'tools', name), { recursive: true });
  }
  for (const binding of sqliteBindings) bundleSqlite(directory, binding);
  writeManifest(directory, packageManifest(loaded));
  execFileSync('npm', ['pack', directory, '--loglevel=error', '--pack-destination', output]);
  return join(output, `${manifest.name}-${manifest.version}.tgz`);
};
