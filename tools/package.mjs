// Builds the npm package. Programs are bundled as JavaScript, because Node.js does not run
// TypeScript inside node_modules.
//
//   npm run package                     writes build/stockadedb-VERSION.tgz
//   npm run package -- --directory DIR  writes only the package directory
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bundled, bundlePrograms } from './bundle.mjs';
import { root } from './find-node.mjs';

const tools = ['stockade.mjs', 'stockade-certs.mjs', 'run-program.mjs', 'find-node.mjs'];
const copiedPaths = ['README.md', 'SECURITY.md', 'CHANGELOG.md', 'LICENSE', 'docs', 'config'];

const manifestOf = ({ name, version, description, license, type, engines, bin, ...rest }) => {
  const { optionalDependencies } = rest;
  // Users need not install what is bundled, nor run the install script of msgpackr's native module.
  const dependencies = Object.fromEntries(
    Object.entries(rest.dependencies).filter(([dependency]) => !bundled.includes(dependency)),
  );
  return {
    name,
    version,
    description,
    license,
    type,
    engines,
    bin,
    dependencies,
    optionalDependencies,
  };
};

const buildPackage = async (directory) => {
  rmSync(directory, { recursive: true, force: true });
  await bundlePrograms(directory);
  mkdirSync(join(directory, 'tools'));
  for (const name of tools) {
    const text = readFileSync(join(root, 'tools', name), 'utf8');
    writeFileSync(join(directory, 'tools', name), text, { mode: 0o755 });
  }
  // An example may have been installed in place.
  const options = { recursive: true, filter: (path) => !path.endsWith('node_modules') };
  for (const name of copiedPaths) cpSync(join(root, name), join(directory, name), options);
  for (const name of bundled) {
    const source = join(root, 'node_modules', name);
    for (const file of readdirSync(source).filter((each) => /^license/i.test(each)))
      cpSync(join(source, file), join(directory, 'licenses', name, file));
  }
  const manifest = manifestOf(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')));
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
};

const optionIndex = process.argv.indexOf('--directory');
const requestedDirectory = optionIndex < 0 ? undefined : process.argv[optionIndex + 1];
const directory = requestedDirectory ?? join(root, 'build', 'package');
await buildPackage(directory);
if (requestedDirectory === undefined) {
  const result = spawnSync('npm', ['pack', directory, '--pack-destination', dirname(directory)], {
    cwd: root,
    stdio: 'inherit',
  });
  process.exitCode = result.status ?? 1;
}
