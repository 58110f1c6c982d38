// The JavaScript client's package, which applications install as a dependency.
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';

const sources = join(root, 'clients', 'javascript');

/**
 * Compiles the client in `directory`, and packs it. Returns the path of the file in `output`.
 *
 * @param {string} directory
 * @param {string} output
 */
export const packClient = (directory, output) => {
  const tsc = join(root, 'node_modules', '.bin', 'tsc');
  const dist = join(directory, 'dist');
  execFileSync(tsc, ['--project', sources, '--outDir', dist], { stdio: ['ignore', 2, 2] });
  cpSync(join(root, 'LICENSE'), join(directory, 'LICENSE'));
  cpSync(join(sources, 'README.md'), join(directory, 'README.md'));
  const { private: _, ...manifest } = JSON.parse(
    readFileSync(join(sources, 'package.json'), 'utf8'),
  );
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  execFileSync('npm', ['pack', directory, '--loglevel=error', '--pack-destination', output]);
  return join(output, `${manifest.name}-${manifest.version}.tgz`);
};
