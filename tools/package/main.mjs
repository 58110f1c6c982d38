// Builds what a release consists of: the npm package for developers, and archives for servers.
//
//   npm run package                     writes build/stockadedb-VERSION.tgz and build/archives
//   npm run package -- --only npm       one of npm, x64 and arm64; may be repeated
//   npm run package -- --output DIR     writes to DIR instead of build
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../launcher/find-node.mjs';
import { fail } from '../launcher/platform.mjs';
import { buildCommonFiles } from './common-files.mjs';
import { packNpmPackage } from './npm-package.mjs';
import { packServerArchive } from './server-archive.mjs';

/** @type {('npm' | 'x64' | 'arm64')[]} */
const targets = ['npm', 'x64', 'arm64'];

const { values: options } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: targets },
    output: { type: 'string', default: join(root, 'build') },
  },
});
const selected = options.only.map(
  (name) =>
    targets.find((target) => target === name) ??
    fail(`--only must be one of ${targets.join(', ')}.`),
);

const output = resolve(options.output);
mkdirSync(output, { recursive: true });
const staging = mkdtempSync(join(output, 'staging-'));
try {
  process.stderr.write('bundling the programs ...\n');
  const common = join(staging, 'common');
  const dependencies = await buildCommonFiles(common);
  for (const target of selected) {
    process.stderr.write(`packing for ${target} ...\n`);
    const directory = join(staging, target, 'files');
    cpSync(common, directory, { recursive: true });
    const file =
      target === 'npm'
        ? packNpmPackage(directory, dependencies, output)
        : packServerArchive(directory, dependencies, target, join(output, 'archives'));
    process.stdout.write(`${file}\n`);
  }
} finally {
  rmSync(staging, { recursive: true, force: true });
}
