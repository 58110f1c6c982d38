// The files that every confined process needs in order to run: Node.js, the program and libraries.
import { readdirSync, realpathSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { operatorExtensions } from '#base/io/extension-list.ts';
import { coverageDirectory, type Support } from './plan.ts';
import type { Grants } from './restrict.ts';

/** Not granted as a whole: in a clone of the repository, it also holds the nodes' data. */
const root = resolve(fileURLToPath(new URL('../../..', import.meta.url)));

const libraryDirectories = ['/lib', '/lib64', '/usr/lib', '/usr/lib64', '/nix/store'];

/**
 * What a server may execute: a shell sets the resource limits of its children. Whole directories,
 * because an update of the system replaces the shell and the dynamic linker while it runs.
 */
export const serverPrograms = ['/bin', '/usr/bin', '/usr/local/bin', ...libraryDirectories];

// biome-ignore format: one group of paths per paragraph
const systemPaths = [
  // Libraries, and the data of Node.js and SpatiaLite as distributions package them.
  ...libraryDirectories, '/usr/local/lib', '/usr/local/lib64',
  '/etc/ld.so.cache', '/usr/share/nodejs', '/usr/share/icu', '/usr/share/proj',
  '/usr/local/share/proj', '/usr/share/zoneinfo', '/etc/localtime',
  // Node.js does not start if OpenSSL's configuration exists but cannot be read.
  '/etc/ssl/openssl.cnf', '/etc/pki/tls/openssl.cnf', '/etc/pki/tls/openssl.d',
  '/etc/crypto-policies', '/usr/share/crypto-policies', '/usr/local/ssl/openssl.cnf',
  // Its own statistics, and the memory and cores that it may use.
  '/proc/self', '/proc/meminfo', '/sys/fs/cgroup', '/sys/devices/system/cpu', '/dev/urandom',
];

const ancestorsOf = (path: string): readonly string[] =>
  dirname(path) === path ? [path] : [path, ...ancestorsOf(dirname(path))];

/** Some package managers install links to packages in another node_modules. */
const linkedDirectories = (modules: string): readonly string[] => {
  try {
    const entries = readdirSync(modules, { withFileTypes: true });
    const links = entries.filter((entry) => entry.isSymbolicLink());
    return links.flatMap(({ name }) => enclosingModules(join(modules, name)));
  } catch {
    return [];
  }
};

const enclosingModules = (link: string): readonly string[] => {
  try {
    return /^.*?\/node_modules(?=\/)/.exec(realpathSync.native(link)) ?? [];
  } catch {
    return [];
  }
};

const findProgramPaths = (): readonly string[] => {
  const modules = ancestorsOf(root).map((directory) => join(directory, 'node_modules'));
  const built = ['build/code-cache', 'build/programs'];
  const own = ['src', 'package.json', 'package-lock.json', ...built].map((name) =>
    join(root, name),
  );
  return [...new Set([...own, ...modules, ...modules.flatMap(linkedDirectories)])];
};

let programPaths: readonly string[] | undefined;

/** What any confined process may use. */
export const runtimeGrants = ({ libraries }: Support): Omit<Grants, 'clear'> => {
  programPaths ??= findProgramPaths();
  const extensions = operatorExtensions().map(({ path }) => path);
  const coverage = coverageDirectory();
  const linkers = ['/lib64/ld-linux-x86-64.so.2', '/lib/ld-linux-aarch64.so.1'];
  return {
    read: [...systemPaths, ...programPaths, ...extensions, ...libraries],
    execute: [
      process.execPath,
      ...linkers,
      ...libraries.filter((path) => /\/ld-[^/]*$/.test(path)),
    ],
    write: ['/dev/null', ...(coverage ? [coverage] : [])],
  };
};
