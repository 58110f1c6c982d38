// The npm package, which applications install as a development dependency.
import { execFileSync } from 'node:child_process';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../find-node.mjs';
import { runtimePackages } from '../platform.mjs';
import { lockedPackage, manifest } from './locked-packages.mjs';

const launcherFiles = [
  'fetch-package.mjs',
  'find-node.mjs',
  'platform.mjs',
  'run-program.mjs',
  'stockade-certs.mjs',
  'stockade.mjs',
];

const pick = (object, keys) =>
  Object.fromEntries(Object.entries(object).filter(([key]) => keys.includes(key)));

const packageManifest = (loaded) => ({
  ...pick(manifest, ['name', 'version', 'description', 'license', 'type', 'engines', 'bin']),
  dependencies: pick(manifest.dependencies, loaded),
  optionalDependencies: pick(manifest.optionalDependencies, loaded),
  // find-node.mjs reads these, and says why they are not dependencies.
  runtimes: Object.values(runtimePackages).map((name) =>
    pick(lockedPackage(name), ['name', 'version', 'integrity']),
  ),
});

/** Completes and packs a copy of the common files. Returns the path of the file in `output`. */
export const packNpmPackage = (directory, { loaded }, output) => {
  for (const name of launcherFiles) {
    cpSync(join(root, 'tools', name), join(directory, 'tools', name));
  }
  const text = JSON.stringify(packageManifest(loaded), null, 2);
  writeFileSync(join(directory, 'package.json'), `${text}\n`);
  execFileSync('npm', ['pack', directory, '--loglevel=error', '--pack-destination', output]);
  return join(output, `${manifest.name}-${manifest.version}.tgz`);
};
