// Users with a token and a plaintext password, whose entries in the auth file a test can change.
import assert from 'node:assert/strict';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { cryptoRandom } from '#base/io/random.ts';
import { newToken } from '#security/auth/credentials.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';

/** An entry of the auth file. */
export interface UserEntry {
  readonly username: string;
  readonly password: string;
  readonly tokens: readonly object[];
  readonly [rule: string]: unknown;
}

export interface TestUser {
  readonly entry: UserEntry;
  readonly bearer: string;
  readonly basic: string;
}

export const newUser = (username: string, rules: object): TestUser => {
  const { id, token, digest } = newToken(cryptoRandom);
  const password = 'a password of the tests';
  const tokens = [{ id, sha256: digest, expires: '2999-01-01T00:00:00Z' }];
  return {
    entry: { username, password, tokens, ...rules },
    bearer: `Bearer ${token}`,
    basic: `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`,
  };
};

/** The entry with tokens that expire after `ms`, rounded up to a second. */
export const expiringIn = (ms: number, entry: UserEntry): UserEntry => {
  const expires = new Date(Math.ceil((Date.now() + ms) / 1000) * 1000).toISOString();
  const tokens = entry.tokens.map((token) => ({ ...token, expires: expires.replace('.000', '') }));
  return { ...entry, tokens };
};

/** Runs for as long as it is allowed to. */
export const endless =
  'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';

/** Starts a cluster in which no statement reaches the server's time limits during a test. */
export const startPatientCluster = (nodes: number, settings = ''): Promise<Cluster> => {
  // An election would end the running statements too.
  const steady = nodes > 1 ? `raft: { electionMs: ${steadyElectionMs} }\n` : '';
  const patient = `compat: { plaintextPasswords: true }
db: { statementDeadlineMs: 600000, writeTimeoutMs: 600000, transactionBlockMs: 120000 }
`;
  return Cluster.startWith(steady + patient + settings, [], nodes);
};

/** Replaces all users but the administrator, and returns when every node has them. */
export const setUsers = async (cluster: Cluster, users: readonly UserEntry[]): Promise<void> => {
  const path = cluster.file.auth;
  const [admin] = JSON.parse(readFileSync(path, 'utf8')) as readonly unknown[];
  writeFileSync(`${path}.new`, JSON.stringify([admin, ...users]), { mode: 0o600 });
  renameSync(`${path}.new`, path);
  for (const at of cluster.file.nodes.keys()) {
    const { status, text } = await cluster.request(at, '/auth/reload', { method: 'POST' });
    assert.equal(status, 200, text);
  }
};

/** The users of the requests that a node is running, and their states. */
export const runningAt = async (cluster: Cluster, at: number) => {
  const { json } = await cluster.request(at, '/queries');
  return (json as { queries: readonly { id: string; user: string; state: string }[] }).queries;
};
