// The JavaScript client's package, which applications install as a dependency.
import { execFileSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';

const sources = join(root, 'clients', 'javascript');

/** The compiler's options for each directory in `dist`. Jest loads only CommonJS by default. */
const formats = {
  esm: [],
  cjs: '--module commonjs --moduleResolution bundler --verbatimModuleSyntax false'.split(' '),
};

/**
 * Compiles the client in `directory`, and packs it. Returns the path of the file in `output`.
 *
 * @param {string} directory
 * @param {string} output
 */
export const packClient = (directory, output) => {
  const tsc = join(root, 'node_modules', '.bin', 'tsc');
  for (const [name, options] of Object.entries(formats)) {
    const args = ['--project', sources, '--outDir', join(directory, 'dist', name), ...options];
    execFileSync(tsc, args, { stdio: ['ignore', 2, 2] });
  }
  writeFileSync(join(directory, 'dist', 'cjs', 'package.json'), '{ "type": "commonjs" }\n');
  cpSync(join(root, 'LICENSE'), join(directory, 'LICENSE'));
  cpSync(join(sources, 'README.md'), join(directory, 'README.md'));
  const { private: _, ...manifest } = JSON.parse(
    readFileSync(join(sources, 'package.json'), 'utf8'),
  );
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  execFileSync('npm', ['pack', directory, '--loglevel=error', '--pack-destination', output]);
  return join(output, `${manifest.name}-${manifest.version}.tgz`);
};
