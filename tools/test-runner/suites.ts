// Which test files belong to which suite, their order and their timeouts. Files are named by
// their path from the project's root, and the lists hold prefixes of paths below test/.
import { hash } from 'node:crypto';
import { isFullSize } from '#test/support/full-size.ts';
import type { Times } from './kept-times.ts';
import { slowTests } from './slow-tests.ts';

/** The only file of the fast suite that starts a cluster. */
const smokeTest = 'test/e2e/smoke.test.ts';

/** Fault, fuzz and multi-node tests, besides *.long.test.ts. CI may lack the time for some. */
const systemTests = [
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
  'sim/cluster/',
  'sim/simulation',
];

/** Tests that assert on deadlines or on who leads. A node that gets no CPU loses its leadership. */
const timeSensitiveTests = [
  'clients/javascript/failover',
  'clients/javascript/socket',
  'clients/javascript/writer',
  'clients/python/failover',
  'clients/python/module',
  'clients/python/previous-release',
  'e2e/admission/admission-attacks',
  'e2e/api/forwarding',
  'e2e/api/long-reads',
  'e2e/api/mixed-forwarding',
  'e2e/auth/access',
  'e2e/backup/archive-outage',
  'e2e/backup/backup-leaders',
  'e2e/backup/drill',
  'e2e/backup/first-snapshot',
  'e2e/backup/large-database',
  'e2e/backup/load',
  'e2e/backup/real-files',
  'e2e/backup/silent-leader',
  'e2e/bootstrap/first-election',
  'e2e/cost/',
  'e2e/faults/',
  'e2e/infrastructure/alerts',
  'e2e/infrastructure/load-balancers',
  'e2e/lifecycle/drain',
  'e2e/membership/',
  'e2e/recovery/flipped-bit',
  'e2e/recovery/missing-files',
  'e2e/recovery/poison',
  'e2e/recovery/quarantine',
  'e2e/recovery/stale-directory',
  'e2e/security/deny',
  'e2e/security/handshake-floods',
  'e2e/security/revocation',
  'e2e/smoke',
  'e2e/sql/bulk-steps',
  'e2e/sql/cascading-drop',
  'e2e/sql/cascading-replace',
  'e2e/sql/extensions',
  'e2e/sql/failed-statements',
  'e2e/sql/failed-transaction',
  'e2e/sql/long-writes',
  'e2e/sql/open-transactions',
  'e2e/sql/transactions',
  'e2e/storage/damaged-page',
  'e2e/storage/disk-faults',
  'e2e/storage/disk-full',
  'e2e/storage/purge-results',
  'orms/orms',
];

/** They show that our clients apply each write exactly once, and report its true outcome. */
const exactlyOnceTests = [
  'cli/shell/cases',
  'clients/javascript/cases',
  'clients/javascript/failover',
  'clients/javascript/forgotten',
  'clients/javascript/true-errors',
  'clients/python/cases',
  'clients/python/failover',
  'console/cases',
  'e2e/faults/cut-commits',
  'e2e/faults/repeats',
  'http/hrana/repeatable',
];

/** For the test that finds entries whose files are gone. */
export const listedPrefixes = [
  ...slowTests,
  ...systemTests,
  ...timeSensitiveTests,
  ...exactlyOnceTests,
];

const isIn = (prefixes: readonly string[], file: string): boolean =>
  prefixes.some((prefix) => file.startsWith(`test/${prefix}`));

export const isSystemTest = (file: string): boolean =>
  file !== smokeTest && (file.endsWith('.long.test.ts') || isIn(systemTests, file));

export const suiteOf = (file: string): 'fast' | 'long' =>
  isSystemTest(file) || isIn(slowTests, file) ? 'long' : 'fast';

export const isTimeSensitive = (file: string): boolean => isIn(timeSensitiveTests, file);

/**
 * How long each test of a file may take. This only has to end a hang, so it is at least ten times
 * what the slowest test needs: an overloaded machine must not fail a sound one.
 */
export const timeoutMinutesOf = (file: string): number => {
  if (isFullSize) return 300;
  return isSystemTest(file) ? 30 : 10;
};

/** These files run however long they take. */
export const isRequired = (file: string): boolean =>
  !isSystemTest(file) || file.startsWith('test/sim/') || isIn(exactlyOnceTests, file);

/** In the time of one costly file, many such files can run. */
const cheapCpuSecondsMax = 20;

/** 0 for a required file, 1 for one that is known to be cheap, and otherwise 2. */
export const tierOf = (file: string, times: Times): number => {
  if (isRequired(file)) return 0;
  return (times[file] ?? Infinity) <= cheapCpuSecondsMax ? 1 : 2;
};

/**
 * Tier by tier. In each, the time-sensitive files stay together, because few files may run beside
 * them. Except among the required files, `seed` decides whether they come first, and shuffles each
 * group, so that no file is always left out. A new file does not change the order of the others.
 */
export const inOrderOf = (
  seed: string,
  files: readonly string[],
  times: Times,
): readonly string[] => {
  const keyOf = (file: string): string => {
    const tier = tierOf(file, times);
    const salt = tier === 0 ? '' : seed;
    return tier + hash('sha256', salt + isTimeSensitive(file)) + hash('sha256', salt + file);
  };
  return files
    .map((file) => ({ file, key: keyOf(file) }))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ file }) => file);
};
