// The archive for Linux servers: the programs, the pinned Node.js and the locked packages that they
// load. It needs no Node.js, npm or network where it is unpacked.
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { fetchPackage } from '../launcher/fetch-package.mjs';
import { root } from '../launcher/find-node.mjs';
import { runtimePackages } from '../launcher/platform.mjs';
import { runtimeOptions } from '../launcher/run-program.mjs';
import { lockedPackage, manifest, withDependencies } from './locked-packages.mjs';
import { formatSbom } from './sbom.mjs';
import { templateUnitOf } from './template-unit.mjs';

/** @import { Dependencies } from './common-files.mjs' */
/** @import { LockedPackage } from './locked-packages.mjs' */
/** @typedef {'x64' | 'arm64'} Cpu */

/** File names use the architecture names of Debian and of container images. */
const architectureNames = { x64: 'amd64', arm64: 'arm64' };

const commands = {
  stockade: 'src/cli/main.js',
  'stockade-certs': 'certs-tool/main.js',
  'stockade-kubernetes': 'src/cli/kubernetes/kubernetes-main.js',
};

/**
 * Does what run-program.mjs does, without a second start of Node.js.
 *
 * @param {string} program
 */
const commandScript = (program) => `#!/bin/sh
# Replaces itself with the program. Links are resolved first, so that a running node keeps its
# version when /opt/stockade is switched to another.
set -e
script=$(readlink -f -- "$0")
root=\${script%/bin/*}
# These two keep a node small.
export MALLOC_ARENA_MAX="\${MALLOC_ARENA_MAX:-1}"
if [ "$1" = run ]; then heap=--max-semi-space-size=4; else heap=; fi
exec "$root/runtime/bin/node" ${runtimeOptions.join(' ')} $heap "$root/${program}" "$@"
`;

/**
 * The installed copy, which the tests have used. Those of other platforms are downloaded.
 *
 * @param {LockedPackage} entry
 */
const sourceOf = (entry) => {
  const installed = join(root, entry.path);
  if (existsSync(installed)) return installed;
  const downloaded = join(root, 'build', 'downloads', `${entry.name}-${entry.version}`);
  fetchPackage(entry, downloaded);
  return downloaded;
};

/**
 * Patterns of `PACKAGE/FILE` for what no server reads.
 *
 * @param {Cpu} cpu
 */
const unusedFiles = (cpu) => [
  // A nested package has its own entry in the lock file.
  /\/node_modules$/,
  /\.(d\.[cm]?ts|map|c|cc|cpp|h|hh|hpp)$/,
  /^(@[^/]+\/)?[^@/][^/]*\/(\.github|benchmarks?|docs?|examples?|tests?|dist-types)$/,
  new RegExp(`^better-sqlite3/(deps$|src$|prebuilds/(?!linux-${cpu}\\.))`),
  /^@koromix\/[^/]+\/musl_/,
];

/**
 * @param {LockedPackage} entry
 * @param {string} directory
 * @param {Cpu} cpu
 */
const copyPackage = (entry, directory, cpu) => {
  const source = sourceOf(entry);
  const unused = unusedFiles(cpu);
  /** @param {string} path */
  const isUsed = (path) => {
    const name = join(entry.name, relative(source, path));
    return !unused.some((pattern) => pattern.test(name));
  };
  cpSync(source, join(directory, entry.path), { recursive: true, filter: isUsed });
};

/**
 * @param {string | string[] | undefined} allowed the field `os` or `cpu` of a package
 * @param {string} value
 */
const allows = (allowed, value) => [allowed ?? value].flat().includes(value);

/**
 * @param {string} directory
 * @param {Dependencies} dependencies
 * @param {Cpu} cpu
 */
const addServerFiles = (directory, { loaded, embedded }, cpu) => {
  const runtime = lockedPackage(runtimePackages[`linux-${cpu}`]);
  for (const file of ['bin/node', 'LICENSE']) {
    cpSync(join(sourceOf(runtime), file), join(directory, 'runtime', file));
  }
  /** @param {LockedPackage} entry */
  const fitsPlatform = (entry) => allows(entry.os, 'linux') && allows(entry.cpu, cpu);
  const packages = withDependencies(loaded, fitsPlatform);
  for (const entry of packages) copyPackage(entry, directory, cpu);
  writeFileSync(join(directory, 'sbom.cdx.json'), formatSbom(runtime, [...packages, ...embedded]));

  mkdirSync(join(directory, 'bin'));
  for (const [name, program] of Object.entries(commands)) {
    writeFileSync(join(directory, 'bin', name), commandScript(program), { mode: 0o755 });
  }
  const unit = readFileSync(join(directory, 'config', 'stockade.service'), 'utf8');
  writeFileSync(join(directory, 'config', 'stockade@.service'), templateUnitOf(unit));
};

/** The paths that units and scripts have used up to 1.2, when servers installed the npm package. */
const formerPaths = {
  'node_modules/.bin/node': 'runtime/bin/node',
  'node_modules/.bin/stockade': 'bin/stockade',
  'node_modules/.bin/stockade-certs': 'bin/stockade-certs',
  'node_modules/stockadedb/src': 'src',
};

/** @param {string} directory */
const linkFormerPaths = (directory) => {
  for (const [link, target] of Object.entries(formerPaths)) {
    mkdirSync(join(directory, dirname(link)), { recursive: true });
    symlinkSync(relative(dirname(link), target), join(directory, link));
  }
};

/**
 * Root restores owners and modes when it unpacks, so they must not be those of the builder.
 *
 * @param {string} directory
 * @param {string} file
 */
const writeTarFile = (directory, file) => {
  execFileSync('chmod', ['-R', 'u=rwX,go=rX', directory]);
  const owner = ['--owner=0', '--group=0', '--numeric-owner'];
  execFileSync('tar', ['-czf', file, ...owner, '-C', dirname(directory), basename(directory)]);
};

/**
 * Completes and packs a copy of the common files. Writes the archive, its checksum and its SBOM to
 * `output`, and returns the path of the archive.
 *
 * @param {string} commonFiles
 * @param {Dependencies} dependencies
 * @param {Cpu} cpu
 * @param {string} output
 */
export const packServerArchive = (commonFiles, dependencies, cpu, output) => {
  const release = `stockade-${manifest.version}`;
  const directory = join(dirname(commonFiles), release);
  renameSync(commonFiles, directory);
  addServerFiles(directory, dependencies, cpu);
  linkFormerPaths(directory);

  const platform = `linux-${architectureNames[cpu]}`;
  mkdirSync(output, { recursive: true });
  // The Containerfile takes whichever version it finds.
  for (const old of globSync(`stockade-*-${platform}.*`, { cwd: output }))
    rmSync(join(output, old));
  const file = join(output, `${release}-${platform}.tar.gz`);
  writeTarFile(directory, file);
  writeFileSync(`${file}.sha256`, `${hash('sha256', readFileSync(file))}  ${basename(file)}\n`);
  cpSync(join(directory, 'sbom.cdx.json'), join(output, `${release}-${platform}.cdx.json`));
  return file;
};
