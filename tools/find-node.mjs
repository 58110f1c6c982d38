// Finds a supported Node.js: the current one, or else the runtime that the lock file pins as an
// optional dependency. This file must run on old versions and import only built-in modules.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The oldest major version of Node.js that runs Stockade's sources and better-sqlite3 13. */
export const nodeMajorMin = 24;

/** The project's root directory: the one that holds package.json. */
export const root = dirname(dirname(fileURLToPath(import.meta.url)));

const majorOf = (version) => Number.parseInt(version.replace(/^v/, ''), 10);

/** Searches our node_modules and, when installed as a dependency, the enclosing one. */
const pinnedNode = () => {
  const platform = process.platform === 'win32' ? 'win' : process.platform;
  const name = `node-${platform}-${process.arch}`;
  const binary = process.platform === 'win32' ? 'node.exe' : 'node';
  const own = join(root, 'node_modules', name, 'bin', binary);
  return existsSync(own) ? own : join(dirname(root), name, 'bin', binary);
};

/** The path of a supported Node.js, or undefined if none is installed. */
export const findNode = () => {
  if (majorOf(process.version) >= nodeMajorMin) return process.execPath;
  const pinned = pinnedNode();
  if (!existsSync(pinned)) return undefined;
  const version = execFileSync(pinned, ['--version'], { encoding: 'utf8' }).trim();
  return majorOf(version) >= nodeMajorMin ? pinned : undefined;
};
