// Reads the dependency graph of package-lock.json.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from '../launcher/find-node.mjs';

/**
 * @typedef {object} LockedPackage an entry of package-lock.json
 * @property {string} name
 * @property {string} path
 * @property {string} version
 * @property {string} integrity
 * @property {string} [license]
 * @property {string | string[]} [os]
 * @property {string | string[]} [cpu]
 * @property {string | string[]} [libc]
 * @property {Record<string, string>} [dependencies]
 * @property {Record<string, string>} [optionalDependencies]
 * @property {Record<string, string>} [peerDependencies]
 * @property {Record<string, { optional?: boolean }>} [peerDependenciesMeta]
 */

/** @param {string} name */
const readJson = (name) => JSON.parse(readFileSync(join(root, name), 'utf8'));

/**
 * The repository's package.json.
 *
 * @type {{ name: string, version: string, dependencies: object, optionalDependencies: object }}
 */
export const manifest = readJson('package.json');

/** The names of the default binding, and of the aliases of earlier ones. */
export const sqliteBindings = Object.keys(manifest.dependencies).filter((name) =>
  name.startsWith('better-sqlite3'),
);

const { packages } = readJson('package-lock.json');

/**
 * The entry that Node.js would load for `name`, with its `name` and its `path` from the root.
 *
 * @param {string} name
 * @param {string} from the path of the package that asks for it
 * @returns {LockedPackage}
 */
export const lockedPackage = (name, from = '.') => {
  const path = join(from, 'node_modules', name);
  if (path in packages) return { name, path, ...packages[path] };
  if (from === '.') throw new Error(`${name} is not in package-lock.json`);
  return lockedPackage(name, dirname(from));
};

/**
 * Type declarations and C++ headers, which some packages list as dependencies.
 *
 * @param {string} name
 */
const isOnlyForCompilers = (name) => name.startsWith('@types/') || name === 'node-addon-api';

/**
 * The entries of these packages and of all that they need, sorted by path.
 *
 * @param {string[]} names
 * @param {(entry: LockedPackage) => boolean} wantsOptional is asked about each optional dependency
 */
export const withDependencies = (names, wantsOptional) => {
  /** @type {Map<string, LockedPackage>} */
  const found = new Map();
  /** @param {LockedPackage} entry */
  const visit = (entry) => {
    if (found.has(entry.path) || isOnlyForCompilers(entry.name)) return;
    found.set(entry.path, entry);
    /** @param {string} name */
    const resolve = (name) => lockedPackage(name, entry.path);
    const peers = Object.keys(entry.peerDependencies ?? {}).filter(
      (name) => !entry.peerDependenciesMeta?.[name]?.optional,
    );
    const required = [...Object.keys(entry.dependencies ?? {}), ...peers].map(resolve);
    const optional = Object.keys(entry.optionalDependencies ?? {}).map(resolve);
    for (const dependency of [...required, ...optional.filter(wantsOptional)]) visit(dependency);
  };
  for (const name of names) visit(lockedPackage(name));
  return [...found.values()].sort((a, b) => (a.path < b.path ? -1 : 1));
};
