// The software bill of materials of an archive, in CycloneDX 1.5. `npm sbom` cannot make it: it
// knows neither which packages an archive has, nor that one of them is Node.js.
import { manifest } from './locked-packages.mjs';

/** @import { LockedPackage } from './locked-packages.mjs' */

/** @param {LockedPackage} entry */
const componentOf = ({ name, version, license, integrity }) => ({
  type: 'library',
  name,
  version,
  purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
  // Not `id` or `expression`, because some packages declare what is not valid SPDX.
  licenses: [{ license: { name: license } }],
  hashes: [
    {
      alg: 'SHA-512',
      content: Buffer.from(integrity.replace('sha512-', ''), 'base64').toString('hex'),
    },
  ],
});

/**
 * Returns JSON text, given entries of the lock file. Hashes are those of the registry's files.
 *
 * @param {LockedPackage} runtime
 * @param {LockedPackage[]} packages
 */
export const formatSbom = (runtime, packages) => {
  const byUrl = new Map(packages.map(componentOf).map((component) => [component.purl, component]));
  // Scanners find the advisories of Node.js under this name.
  const cpe = `cpe:2.3:a:nodejs:node.js:${runtime.version}:*:*:*:*:*:*:*`;
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', name: 'stockade', version: manifest.version } },
    components: [{ ...componentOf(runtime), type: 'platform', cpe }, ...byUrl.values()],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
};
