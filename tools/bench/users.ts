// Reads by many users at once. Those with equal rights share readers.
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bcryptCostMin } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import type { ClusterFile } from '#test/harness/up.ts';
import type { BenchCluster } from './clusters.ts';
import { read, type Workload } from './workloads.ts';

const clients = 50;

/** Adds users to a single node in `directory`, and returns the workloads that they send. */
export const addUsers = async (
  { post }: BenchCluster,
  directory: string,
): Promise<readonly Workload[]> => {
  const usersNamed = (prefix: string, rulesOf: (name: string) => object) =>
    Array.from({ length: clients }, (_, at) =>
      newUser(prefix + at, { perms: ['query'], ...rulesOf(prefix + at) }),
    );
  const equal = usersNamed('equal', () => ({}));
  const different = usersNamed('tenant', (name) => ({
    tables: { read: ['item', name], write: [] },
  }));
  const { auth }: ClusterFile = JSON.parse(readFileSync(join(directory, 'cluster.json'), 'utf8'));
  const password = hashPassword('the benchmark logs in with tokens', bcryptCostMin);
  const entries = [
    ...JSON.parse(readFileSync(auth, 'utf8')),
    ...[...equal, ...different].map(({ entry }) => ({ ...entry, password })),
  ];
  writeFileSync(`${auth}.new`, JSON.stringify(entries), { mode: 0o600 });
  renameSync(`${auth}.new`, auth);
  await post('/auth/reload');
  return Object.entries({
    '1 user': equal.slice(0, 1),
    '5 users': equal.slice(0, 5),
    '50 users with equal rights': equal,
    '50 users with different rights': different,
  }).map(([name, users]) => ({
    name,
    clients,
    requests: [read],
    tokens: users.map(({ bearer }) => bearer.slice('Bearer '.length)),
  }));
};
