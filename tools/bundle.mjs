// Bundles each program into one script, which starts faster than hundreds of modules. Dependencies
// stay external, so that users can update a vulnerable one.
//
//   node tools/bundle.mjs DIRECTORY    builds the programs there
//   node tools/bundle.mjs              prints the directory of a build of the current sources
import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { root } from './launcher/find-node.mjs';

/** @typedef {{ path: string, contents: Uint8Array }} OutputFile */

/**
 * `main.ts`, `writer-main.ts`, `log-thread.ts`; not `start-thread.ts`.
 *
 * @param {string} path
 */
const isProgram = (path) => /(^|\/)(?!start-)([a-z-]+-)?(main|thread)\.ts$/.test(path);

const directories = ['src', 'certs-tool'];

/** Paths from the project's root. */
const sources = directories.flatMap((directory) =>
  readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' }).map((name) =>
    join(directory, name),
  ),
);
const programs = sources.filter(isProgram);

const { version, dependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));

/** Only the used parts of these are bundled. All of them would cost a process 4, 3 and 20 MiB. */
const large = ['msgpackr', 'protobufjs', 'typebox'];
/** esbuild's CommonJS output cannot import the default export of an external ES module. */
const withDefaultExport = ['string-width'];
/** Node.js takes longer to load this one's many ES modules than they take to run. */
const withManyModules = ['@exodus/bytes'];
const bundled = [...large, ...withDefaultExport, ...withManyModules];
const external = Object.keys(dependencies).filter((name) => !bundled.includes(name));

/**
 * Rewrites paths that are relative to a source file (child programs, console files) to be relative
 * to the root of the build, with `.js` as the extension of programs.
 *
 * @type {import('esbuild').Plugin}
 */
const rewritePaths = {
  name: 'rewrite-paths',
  setup: (build) => {
    build.onLoad({ filter: /\.ts$/, namespace: 'file' }, ({ path }) => {
      const relativePath = relative(root, path).replace(/\.ts$/, '.js');
      const contents = readFileSync(path, 'utf8')
        .replaceAll('import.meta.url', `new URL(${JSON.stringify(relativePath)}, buildUrl)`)
        .replaceAll('import.meta.dirname', '__dirname')
        .replaceAll(/\.ts(['`])/g, '.js$1');
      return { contents, loader: 'ts' };
    });
  },
};

/**
 * The list of licenses is computed from package-lock.json, which is not shipped.
 *
 * @type {import('esbuild').Plugin}
 */
const inlineLicenses = {
  name: 'inline-licenses',
  setup: (build) => {
    build.onLoad({ filter: /[\\/]http[\\/]licenses\.ts$/ }, async () => {
      const { licenseText } = await import('#http/licenses.ts');
      return { contents: `export const licenseText = ${JSON.stringify(licenseText)};` };
    });
  },
};

/** @param {OutputFile} file */
const isUpToDate = ({ path, contents }) => existsSync(path) && readFileSync(path).equals(contents);

/**
 * Leaves an identical file untouched, because another process may be reading it.
 *
 * @param {OutputFile} file
 */
const write = ({ path, contents }) => {
  if (isUpToDate({ path, contents })) return;
  mkdirSync(dirname(path), { recursive: true });
  const temporary = `${path}.${process.pid}.tmp`;
  writeFileSync(temporary, contents);
  renameSync(temporary, path);
};

/** @param {string} toRoot the path from the program's directory to the root of the build */
const bannerFor = (toRoot) => `'use strict';
const buildUrl = new URL('${toRoot}/', require('node:url').pathToFileURL(__filename));
`;

/**
 * One run for all programs, so that each module is parsed only once.
 *
 * @param {string} target
 */
const bundleScripts = async (target) => {
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: programs.map((program) => join(root, program)),
    outbase: root,
    outdir: target,
    bundle: true,
    external,
    platform: 'node',
    target: 'node26',
    format: 'cjs',
    // Packages that load on demand use require(), like all others.
    supported: { 'dynamic-import': false },
    logLevel: 'warning',
    write: false,
    plugins: [inlineLicenses, rewritePaths],
  });
  for (const { path, text } of outputFiles) {
    write({ path, contents: Buffer.from(bannerFor(relative(dirname(path), target)) + text) });
  }
};

/**
 * One script and one style sheet for browsers, which include their packages and fonts.
 *
 * @param {string} target
 */
const bundleConsole = async (target) => {
  const directory = join('src', 'console');
  const names = ['index.html', 'icon.svg', 'console.tsx', 'console.css'];
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: names.map((name) => join(root, directory, name)),
    outdir: join(target, directory),
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2023',
    loader: { '.html': 'copy', '.svg': 'copy', '.woff2': 'dataurl' },
    logLevel: 'warning',
    write: false,
  });
  for (const file of outputFiles) write(file);
};

/**
 * Writes all programs and their assets below `target`.
 *
 * @param {string} target
 */
export const bundlePrograms = async (target) => {
  await Promise.all([bundleConsole(target), bundleScripts(target)]);
  // Force CommonJS regardless of the enclosing package, to avoid the cost of the ESM loader.
  const manifest = Buffer.from(`${JSON.stringify({ version, type: 'commonjs' })}\n`);
  for (const name of directories)
    write({ path: join(target, name, 'package.json'), contents: manifest });
};

/** Changes whenever a file that affects the bundles is added, removed or modified. */
const sourcesStamp = () => {
  const hash = createHash('sha256');
  const build = ['package.json', 'package-lock.json', 'tools/bundle.mjs'];
  // Sorted, because the launcher may run on a Node.js that lists files in another order.
  for (const path of [...sources.toSorted(), ...build]) {
    const status = statSync(join(root, path), { throwIfNoEntry: false });
    hash.update(`${path} ${status?.size} ${status?.ctimeMs}\n`);
  }
  return hash.digest('hex').slice(0, 16);
};

const stamp = sourcesStamp();
const builds = join(root, 'build', 'programs');

/** @param {number} pid */
const isRunning = (pid) => {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code === 'EPERM';
  }
};

/** Deletes each build whose users have all exited. */
const removeUnusedBuilds = () => {
  for (const build of readdirSync(builds)) {
    const users = join(builds, build, 'users');
    const pids = existsSync(users) ? readdirSync(users) : [];
    const exited = pids.filter((pid) => !isRunning(Number(pid)));
    for (const pid of exited) rmSync(join(users, pid), { force: true });
    if (exited.length === pids.length && build !== stamp) {
      rmSync(join(builds, build), { recursive: true, force: true });
    }
  }
};

/**
 * Keeps the directory for a build of the current sources until the process `pid` exits. A build is
 * never changed: a node starts processes all its life, and they must all run the same code.
 *
 * @param {number} pid
 */
export const claimBuild = (pid) => {
  const directory = join(builds, stamp);
  mkdirSync(join(directory, 'users'), { recursive: true });
  writeFileSync(join(directory, 'users', String(pid)), '');
  removeUnusedBuilds();
  return { directory, isComplete: existsSync(join(directory, 'complete')) };
};

/** Returns the directory of a build of the current sources, as claimed by {@link claimBuild}. */
export const currentPrograms = async (pid = process.pid) => {
  const { directory, isComplete } = claimBuild(pid);
  if (!isComplete) {
    await bundlePrograms(directory);
    writeFileSync(join(directory, 'complete'), '');
  }
  return directory;
};

if (process.argv[1] === import.meta.filename) {
  if (process.argv[2] === undefined) process.stdout.write(await currentPrograms(process.ppid));
  else await bundlePrograms(process.argv[2]);
}
