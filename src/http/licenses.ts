// The licenses of all runtime dependencies. tools/bundle.mjs replaces this module with its result.
import lock from '../../package-lock.json' with { type: 'json' };

interface LockedPackage {
  readonly license?: string;
  readonly dev?: boolean;
  readonly devOptional?: boolean;
}

const lines = Object.entries<LockedPackage>(lock.packages)
  .filter(([path, { dev, devOptional }]) => path !== '' && dev !== true && devOptional !== true)
  .map(([path, { license }]) => `${path.split('node_modules/').at(-1)}: ${license}\n`);

export const licenseText = `Stockade is released under the MIT license: see the file LICENSE. It includes these packages, whose full license texts are in the directories node_modules and licenses:

${[...new Set(lines)].sort().join('')}`;
