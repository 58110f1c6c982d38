// Builds what a release consists of: the clients for JavaScript and Python, the npm package for
// developers, and archives for servers.
//
//   npm run package                     writes two .tgz files and a wheel to build, and archives
//   npm run package -- --only npm       one of client, python, npm, x64 and arm64; may be repeated
//   npm run package -- --output DIR     writes to DIR instead of build
import { cpSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../launcher/find-node.mjs';
import { fail } from '../launcher/platform.mjs';
import { packClient } from './client-package.mjs';
import { buildCommonFiles } from './common-files.mjs';
import { packNpmPackage } from './npm-package.mjs';
import { packWheel } from './python-wheel.mjs';
import { packServerArchive } from './server-archive.mjs';

/** @type {('client' | 'python' | 'npm' | 'x64' | 'arm64')[]} */
const targets = ['client', 'python', 'npm', 'x64', 'arm64'];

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

/** @param {('npm' | 'x64' | 'arm64')[]} servers */
const packServers = async (servers) => {
  process.stderr.write('bundling the programs ...\n');
  const common = join(staging, 'common');
  const dependencies = await buildCommonFiles(common);
  for (const target of servers) {
    process.stderr.write(`packing for ${target} ...\n`);
    const directory = join(staging, target, 'files');
    cpSync(common, directory, { recursive: true });
    const file =
      target === 'npm'
        ? packNpmPackage(directory, dependencies, output)
        : packServerArchive(directory, dependencies, target, join(output, 'archives'));
    process.stdout.write(`${file}\n`);
  }
};

try {
  if (selected.includes('client'))
    process.stdout.write(`${await packClient(join(staging, 'client'), output)}\n`);
  if (selected.includes('python')) process.stdout.write(`${packWheel(output)}\n`);
  const servers = selected.filter((target) => target !== 'client' && target !== 'python');
  if (servers.length > 0) await packServers(servers);
} finally {
  rmSync(staging, { recursive: true, force: true });
}
