// Downloads one locked package with npm, which knows the user's registry, proxy and cache.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';

/**
 * @param {string} program
 * @param {string[]} parameters
 */
const run = (program, parameters) =>
  execFileSync(program, parameters, { stdio: ['ignore', 'pipe', 'inherit'], encoding: 'utf8' });

/**
 * Unpacks a package as the directory `target`, unless that exists. The directory appears complete
 * or not at all, so several processes may do this at once.
 *
 * @param {{ name: string, version: string, integrity: string }} locked as in package-lock.json
 * @param {string} target
 * @param {string[]} files the paths to unpack, or none for all
 * @throws if npm or tar fails, or the download does not have the locked checksum
 */
export const fetchPackage = ({ name, version, integrity }, target, files = []) => {
  if (existsSync(target)) return;
  mkdirSync(dirname(target), { recursive: true });
  const temporary = mkdtempSync(`${target}.download-`);
  try {
    const options = ['--loglevel=error', '--json=false', `--pack-destination=${temporary}`];
    const file = join(temporary, run('npm', ['pack', `${name}@${version}`, ...options]).trim());
    if (
      `sha512-${createHash('sha512').update(readFileSync(file)).digest('base64')}` !== integrity
    ) {
      throw new Error(`the download of ${name}@${version} does not have the locked checksum`);
    }
    const members = files.map((path) => `package/${path}`);
    run('tar', ['-xzf', file, '--no-same-owner', '-C', temporary, ...members]);
    renameSync(join(temporary, 'package'), target);
  } catch (error) {
    // If it exists, another process was faster.
    if (!existsSync(target)) throw error;
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
};
