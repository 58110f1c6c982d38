// Builds earlier commits, for the tests of upgrades and for benchmarks.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The commit from which the tests upgrade: that of 2.0.0. */
export const previousRelease = 'd47e34369f2514c417c20c3190653228cde04608';

/** The commit of 1.7.0, the last release whose new clusters had foreign keys off. */
export const releaseWithKeysOff = 'c62c1b8255f9a1457974c240c6607966c1befc38';

/** The commit of 1.7.0, the last release that continued a request's transaction after a failure. */
export const releaseThatContinues = 'c62c1b8255f9a1457974c240c6607966c1befc38';

/** The commit of 2.0.0, the oldest release that is accepted as a peer. */
export const oldestPeerRelease = 'd47e34369f2514c417c20c3190653228cde04608';

/** The commit of 1.5.0, the last release in which a DROP TABLE could delete child rows. */
export const releaseWithCascadingDrop = 'db35597674a6ed733cbeb8c9b4308b6d9c84325f';

/** The commit of 1.5.0, the last release that sent a new cluster's backup through the log. */
export const releaseWithoutFirstSnapshot = 'db35597674a6ed733cbeb8c9b4308b6d9c84325f';

/** The commit of 1.7.0, the last release that is refused as a peer. */
export const refusedRelease = 'c62c1b8255f9a1457974c240c6607966c1befc38';

/** The commit of 1.6.0, the last release in which a change of the schema ran ON UPDATE actions. */
export const releaseWithUpdateActions = '5d3ff61bad488deb170cd85aa2d117a48d37065c';

/** The commit of 1.4.0, the last release that did not record who sent a snapshot. */
export const releaseWithoutWitnesses = '8ae284a499746cf45ffcd4d15f670d58c9b90f57';

const root = join(import.meta.dirname, '../../..');

/** The Node.js for a program. One from `programOfCommit` gets the runtime that its commit pins. */
export const runtimeOf = (program: string): string => {
  const pinned = join(program, '../../../../node_modules', `node-linux-${process.arch}/bin/node`);
  return existsSync(pinned) ? pinned : process.execPath;
};

/** The hash of a commit or tag. Undefined if it is missing, as in a shallow clone or an archive. */
export const findCommit = (commit: string): string | undefined => {
  const parameters = ['rev-parse', '--verify', `${commit}^{commit}`];
  const { status, stdout } = spawnSync('git', parameters, { cwd: root, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : undefined;
};

export const describeMissingCommit = (commit: string): string =>
  `git does not find the commit ${commit}: use a full clone, or run \`git fetch --unshallow\``;

/**
 * `complete` is written last, so that an interrupted build is repeated instead of used. The old
 * development tools would add half to the cost, so the bundler uses the esbuild of this checkout.
 */
const buildScript = `
  directory=$1 commit=$2 node=$3
  if [ -e "$directory/complete" ]; then exit; fi
  rm -rf "$directory"
  mkdir "$directory"
  git archive "$commit" | tar -x -C "$directory"
  cd "$directory"
  npm ci --omit=dev --no-audit --loglevel=error >&2
  "$node" tools/bundle.mjs old
  touch complete`;

/**
 * Returns the directory of a commit's bundled programs. The first call builds them in
 * build/commits with that commit's dependencies, and calls in other processes wait for it.
 *
 * @throws if the commit is missing, or cannot be installed or built
 */
export const buildOfCommit = (commit: string): string => {
  const hash = findCommit(commit);
  if (hash === undefined) throw new Error(describeMissingCommit(commit));
  const builds = join(root, 'build', 'commits');
  mkdirSync(builds, { recursive: true });
  const directory = join(builds, hash.slice(0, 8));
  const build = ['sh', '-ec', buildScript, 'sh', directory, hash, process.execPath];
  execFileSync('flock', [`${directory}.lock`, ...build], { cwd: root, stdio: 'inherit' });
  return join(directory, 'old');
};

/** The sources and dependencies from which {@link buildOfCommit} builds. */
export const checkoutOfCommit = (commit: string): string => dirname(buildOfCommit(commit));

/** The main file of `stockade` in {@link buildOfCommit}. */
export const programOfCommit = (commit: string): string =>
  join(buildOfCommit(commit), 'src/cli/main.js');
