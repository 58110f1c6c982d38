// A fresh single-node server for replaying recordings. It prints its address as one line of JSON
// and serves until standard input closes.
//
//   node test/http/conformance-server-main.ts CONFIGURATIONS.JSON CONFIGURATION
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { openAuth } from '#auth/auth.ts';
import { hashPassword } from '#auth/hash-password.ts';
import { queueDefaults } from '#config/queue-config.ts';
import { createApiServer } from '#http/api-server.ts';
import { resultBytesMax, rowsMax } from '#limits.ts';
import { LocalBackend } from './local-backend.ts';
import { readConsoleFile, testCertificate } from './test-api-server.ts';

interface RecordedUser {
  readonly username: string;
  readonly password: string;
  readonly perms: readonly string[];
}

interface Configuration {
  readonly flags?: readonly string[];
  readonly authFile?: readonly RecordedUser[];
  readonly leaderless?: boolean;
}

const [file = '', name = ''] = process.argv.slice(2);
const configurations = JSON.parse(readFileSync(file, 'utf8')) as Record<string, Configuration>;
const configuration = configurations[name];
if (configuration === undefined) throw new Error(`no configuration ${name} in ${file}`);

const defaultUser: RecordedUser = {
  username: 'admin',
  password: 'recorded responses',
  perms: ['all'],
};
const users = (configuration.authFile ?? [defaultUser]).map((user) => ({
  ...user,
  password: user.username === '*' ? '' : hashPassword(user.password, 10),
}));

const directory = mkdtempSync(join(tmpdir(), 'stockade-conformance-'));
const auth = openAuth({
  readText: () => JSON.stringify(users),
  plaintextPasswords: false,
  anonymousPermissions: ['ready', 'query', 'status', 'all'],
  wallMs: () => Date.now(),
  nowMs: () => performance.now(),
  processKey: randomBytes(32).toString('hex'),
});
const backend = new LocalBackend(directory, {
  foreignKeys: configuration.flags?.includes('-fk') === true,
});
const { cert, key, ca } = testCertificate();

// The API server needs its advertised address before it listens, so choose the port first.
const server = await startOn(await freePort());

/** A port that was free a moment ago. */
async function freePort(): Promise<number> {
  const probe = await startOn(0);
  await probe.apiServer.close(0);
  return probe.port;
}

async function startOn(requestedPort: number) {
  const apiServer = await createApiServer({
    tls: { cert, key, minVersion: 'TLSv1.3' },
    auth,
    backend,
    version: '10.0.0',
    readConsoleFile,
    advertisedAddress: `127.0.0.1:${requestedPort}`,
    peerAddress: '127.0.0.1:4002',
    hosts: undefined,
    requestIdPrefix: 'conformance',
    nowMs: () => performance.now(),
    reads: { rowsMax, bytesMax: resultBytesMax, deadlineMs: 30_000 },
    queue: queueDefaults,
    firstSequence: 1_700_000_000_000_000_001n,
    onQueueFailure: () => {},
    audit: { refuse: true, record: (_event, done) => setImmediate(done, true) },
    onDenied: () => {},
    onFault: (requestId, error) => {
      process.stderr.write(
        `${requestId}: ${error instanceof Error ? error.stack : String(error)}\n`,
      );
    },
  });
  const port = await apiServer.listen({ kind: 'address', host: '127.0.0.1', port: requestedPort });
  return { apiServer, port };
}

const apiUrl = `https://127.0.0.1:${server.port}`;
const peerAddress = '127.0.0.1:4002';
backend.viewOverrides =
  configuration.leaderless === true
    ? { name: '1', role: 'follower', leader: undefined, ready: false }
    : { name: '1', leader: { name: '1', apiUrl, peerAddress } };
backend.nodeStatus = {
  store: {
    node_id: '1',
    leader: { node_id: '1', addr: peerAddress },
    nodes: [{ id: '1', addr: peerAddress, suffrage: 'voter' }],
    raft: {
      state: configuration.leaderless === true ? 'Follower' : 'Leader',
      num_peers: 0,
      voter: true,
    },
    ready: true,
  },
  node: {},
  build: { version: '10.0.0' },
};
backend.cluster = [
  {
    name: '1',
    apiUrl,
    peerAddress,
    version: '10.0.0',
    voter: true,
    reachable: true,
    leader: configuration.leaderless !== true,
    seconds: 0.0001,
    error: '',
  },
];

const user =
  configuration.authFile === undefined
    ? { name: defaultUser.username, password: defaultUser.password }
    : undefined;
process.stdout.write(`${JSON.stringify({ bases: [apiUrl], ca, user })}\n`);

const shutDown = async (): Promise<void> => {
  await server.apiServer.close(0);
  await auth.close();
  backend.close();
  rmSync(directory, { recursive: true, force: true });
  process.exit(0);
};
process.stdin.on('end', () => void shutDown());
process.stdin.resume();
process.on('SIGTERM', () => void shutDown());
