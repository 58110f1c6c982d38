// Which test files belong to which suite, their order and their timeouts. Paths are from the
// project's root.
import { hash } from 'node:crypto';
import { isFullSize } from '#test/support/full-size.ts';

/** Prefixes of paths below test/ that belong to the long suite, besides *.long.test.ts. */
const longTests = [
  'cluster/consistency/repair',
  'cluster/snapshot/install-crash',
  'conformance/rqlite-',
  'db/authorizer/hostile-schemas',
  'db/fuzz/',
  'db/invariance/',
  'db/load/load-crash',
  'db/storage/power-cut',
  'db/workers/',
  'db/writer/writer-kill',
  'e2e/',
  'http/malformed-requests',
  'replication/raft-log/power-cut',
  'sim/simulation',
];

export const isLong = (file: string): boolean =>
  file.endsWith('.long.test.ts') || longTests.some((prefix) => file.startsWith(`test/${prefix}`));

/**
 * How long each test of a file may take. This only has to end a hang, so it is at least ten times
 * what the slowest test needs: an overloaded machine must not fail a sound one.
 */
export const timeoutMinutesOf = (file: string): number => {
  if (isFullSize) return 300;
  return isLong(file) ? 30 : 10;
};

/** The fast suite and the simulator run however long they take. */
export const isRequired = (file: string): boolean => !isLong(file) || file.startsWith('test/sim/');

/**
 * The required files first. The order of the others depends on the commit, so that a machine which
 * is too slow for all of them does not always leave out the same ones.
 */
export const inOrderOf = (commit: string, files: readonly string[]): readonly string[] => {
  const keyOf = (file: string): string =>
    `${isRequired(file) ? 0 : 1}${hash('sha256', commit + file)}`;
  return files.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
};
