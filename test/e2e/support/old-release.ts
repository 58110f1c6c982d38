// Obtains the program of an earlier release, for the tests of upgrades.
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';

/** The Node.js for a program. One from `programOfCommit` gets the runtime that its commit pins. */
export const runtimeOf = (program: string): string => {
  const pinned = join(program, '../../../../node_modules', `node-linux-${process.arch}/bin/node`);
  return existsSync(pinned) ? pinned : process.execPath;
};

/**
 * Builds a commit in an empty directory, with its own dependencies, and returns its program. The
 * path of a bundled `main.js` is returned as it is.
 */
export const programOfCommit = (commit: string, directory: string): string => {
  if (commit.endsWith('/main.js')) return commit;
  const archive = join(directory, 'source.tar');
  const repository = join(import.meta.dirname, '../../..');
  execFileSync('git', ['archive', '--output', archive, commit], { cwd: repository });
  const options = { cwd: directory, stdio: 'inherit' } as const;
  execFileSync('tar', ['-xf', archive], options);
  execFileSync(process.execPath, ['tools/run.mjs', 'tools/bundle.mjs', 'old'], options);
  return join(directory, 'old/src/cli/main.js');
};
