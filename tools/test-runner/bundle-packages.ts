// Bundles the packages that many tests import, for preload.mjs. Together they have over a thousand
// modules, which take longer to load than most test files take to run. The programs that tests
// start still load the installed packages.
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../launcher/find-node.mjs';

const specifiers = [
  '@fastify/swagger',
  'ajv',
  'ajv/dist/2020.js',
  'fast-json-stringify',
  'fastify',
  'typebox',
];

/** CommonJS packages load the modules of Node.js with `require`, which an ES module lacks. */
const banner = "const require = process.getBuiltinModule('module').createRequire(import.meta.url);";

/** Lists the exports by name, because `export *` would lose those of a CommonJS package. */
const entryPointOf = async (specifier: string): Promise<string> => {
  const names = Object.keys(await import(specifier)).filter((name) => name !== 'module.exports');
  return `export { ${names.join()} } from '${specifier}';`;
};

const bundleInto = async (directory: string): Promise<void> => {
  mkdirSync(directory, { recursive: true });
  const entryPoints: string[] = [];
  for (const specifier of specifiers) {
    const path = join(directory, `${specifier.replaceAll('/', '+')}.mjs`);
    writeFileSync(path, await entryPointOf(specifier));
    entryPoints.push(path);
  }
  const { build } = await import('esbuild');
  await build({
    entryPoints,
    outdir: directory,
    outExtension: { '.js': '.mjs' },
    allowOverwrite: true,
    bundle: true,
    // Without shared chunks, each bundle would have its own classes, and `instanceof` would fail.
    splitting: true,
    platform: 'node',
    format: 'esm',
    banner: { js: banner },
  });
};

/** Resolves to a directory with SPECIFIER.mjs for each package, where `+` stands for a slash. */
export const bundlePackages = async (): Promise<string> => {
  const inputs = [join(root, 'package-lock.json'), import.meta.filename];
  const stamp = hash('sha256', Buffer.concat(inputs.map((path) => readFileSync(path))));
  const directory = join(root, 'build', 'test-packages', stamp.slice(0, 16));
  if (existsSync(directory)) return directory;
  const temporary = `${directory}.${process.pid}.tmp`;
  try {
    await bundleInto(temporary);
    renameSync(temporary, directory);
  } catch (error) {
    // If it exists, another run was faster.
    if (!existsSync(directory)) throw error;
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
  return directory;
};
