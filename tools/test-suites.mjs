// Which test files belong to which suite.
import { join } from 'node:path';
import { root } from './find-node.mjs';

/**
 * Prefixes of paths below test/ that belong to the long suite, besides files named *.long.test.ts.
 */
const longTests = [
  'conformance/rqlite-',
  'consistency/repair',
  'db/authorizer/hostile-schemas',
  'db/fuzz/',
  'db/invariance/',
  'db/load/load-crash',
  'db/storage/power-cut',
  'db/writer/writer-kill',
  'e2e/',
  'http/malformed-requests',
  'log/power-cut',
  'sim/simulation',
  'snapshot/install-crash',
  'workers/',
];

/**
 * These are only in the extended suite: clusters with third-party programs, and scenarios that
 * start many nodes. With them, CI would take two hours on two slow cores.
 */
const extendedTests = [
  'backup/store-faults',
  'conformance/rqlite-cluster',
  'e2e/admission/encrypted-ca',
  'e2e/admission/join-flood',
  'e2e/admission/offline-join',
  'e2e/api/collectors',
  'e2e/api/long-reads',
  'e2e/api/proxy-protocol',
  'e2e/auth/guessing',
  'e2e/backup/archive-outage',
  'e2e/backup/backup-credentials',
  'e2e/backup/backup-leaders',
  'e2e/backup/chinook',
  'e2e/backup/real-files',
  'e2e/bootstrap/',
  'e2e/faults/api-server-kill',
  'e2e/faults/clock-jumps',
  'e2e/faults/paused-under-load',
  'e2e/infrastructure/',
  'e2e/lifecycle/failed-start',
  'e2e/lifecycle/interrupted-reload',
  'e2e/membership/missed-promotion',
  'e2e/membership/mixed-engines',
  'e2e/membership/read-replica',
  'e2e/membership/rolling-restart',
  'e2e/membership/voters-lost',
  'e2e/recovery/disasters',
  'e2e/recovery/poison',
  'e2e/security/expired',
  'e2e/security/own-pki',
  'e2e/security/rotation',
  'e2e/sql/double-quoted',
  'e2e/sql/limit-settings',
  'e2e/sql/long-writes',
  'e2e/storage/damaged-page',
  'e2e/storage/disk-faults',
  'e2e/storage/maintenance',
];

/** These are in the long suite, and again in the extended one, where they do more. */
const scaledTests = [
  'e2e/faults/leader-kill',
  'e2e/faults/partitions',
  'e2e/security/controls',
  'e2e/security/renewal',
  'e2e/storage/snapshots',
  'sim/simulation',
];

const isIn = (prefixes, file) =>
  prefixes.some((prefix) => file.startsWith(join(root, 'test', prefix)));
const isLong = (file) => file.endsWith('.long.test.ts') || isIn(longTests, file);

/** By the flag that selects it, whether a suite has the file at an absolute path. */
export const suites = {
  '--fast': (file) => !isLong(file),
  '--long': (file) => isLong(file) && !isIn(extendedTests, file),
  '--extended': (file) => isIn([...extendedTests, ...scaledTests], file),
};
