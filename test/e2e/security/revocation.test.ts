// Tries every kind of credential against every way to revoke one. Each way has a user of its own,
// who holds all kinds. The tests build on each other.
import assert from 'node:assert/strict';
import { type ChildProcess, execFile } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { SignJWT } from 'jose';
import type { ClientOptions } from 'ws';
import { userNameFrom } from '#base/identity/names.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { AuthorityDirectory } from '#certs-tool/ca/directory.ts';
import { withLocalNode } from '#cli/cluster/admin-client.ts';
import { deniedMax } from '#protocol/cluster-record-codec.ts';
import { bcryptCostMin, newToken } from '#security/auth/credentials.ts';
import { hashPassword } from '#security/auth/hash-password.ts';
import { signerFrom } from '#security/auth/jwt/signer.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killAndWait, startNode } from '#test/e2e/support/run-node.ts';
import { Cluster, keysOff, steadyElectionMs, waitUntilReady } from '#test/harness/cluster.ts';
import { RunningCommand, stockade } from '#test/harness/command.ts';
import { type RequestOptions, sendRequest } from '#test/harness/request.ts';
import { retryUntilReady } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';
import { execute } from '#test/http/hrana/client.ts';
import { openStream, SocketClient } from '#test/http/hrana/socket-client.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';
import { certsProgram } from '#test/support/programs.ts';

const kinds = ['password', 'token', 'jwt', 'ours', 'renewed', 'company'] as const;
type Kind = (typeof kinds)[number];
const certificates = ['ours', 'renewed', 'company'] as const;

/** The TLS options and the headers with which a client presents a credential. */
interface Credential {
  readonly tls?: { readonly cert: string; readonly key: string };
  readonly headers?: Readonly<Record<string, string>>;
}

// No transaction ends by itself during a test, nor by an election.
const settings = `raft: { electionMs: ${steadyElectionMs} }
db: { transactionIdleMs: 120000, transactionTotalMs: 120000, transactionBlockMs: 120000 }
http.certificateUser: cn
cdc.enabled: true
`;
const cluster = await Cluster.withoutNodes(3, keysOff + settings);
const company = opensslPki(dirname(cluster.directory));
const authority = AuthorityDirectory.open(cluster.file.authority);
const ca = readFileSync(cluster.file.ca);
const password = 'a password of the tests';
const passwordHash = hashPassword(password, bcryptCostMin);
const nodes: ChildProcess[] = [];
const [leader, follower] = [0, 1];

const nodeAt = (at: number) => cluster.file.nodes[at] ?? assert.fail();
const start = (at: number, program?: string): void => {
  nodes[at] = startNode({ after: () => undefined }, nodeAt(at).config, 'ignore', program);
};
const stop = (at: number, signal: NodeJS.Signals) =>
  killAndWait(nodes[at] ?? assert.fail(), signal);

/** Runs a command at a follower, and returns all that it printed. */
const run = async (...args: string[]): Promise<string> => {
  const { code, stdout, stderr } = await stockade([...args, '--config', nodeAt(follower).config]);
  assert.equal(code, 0, stderr);
  return stdout + stderr;
};

const fileWith = (text: string): string => {
  const path = join(cluster.directory, 'argument');
  writeFileSync(path, text);
  return path;
};

const issueOurs = (name: string) => {
  const holder = { kind: 'user', name: userNameFrom(name) } as const;
  const { certificate, key } = authority.issueWithKey(holder, { hosts: [] });
  return { tls: { cert: certificate, key } };
};

const issueCompany = (name: string) => ({
  tls: company.issue(`/CN=${name}`, ['extendedKeyUsage=clientAuth']),
});

const createUser = async (name: string) => {
  const { id, token, digest } = newToken(cryptoRandom);
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const signerEntry = { public_key: publicKey.export({ format: 'jwk' }).x ?? '' };
  const signer = signerFrom(signerEntry);
  assert.ok(typeof signer !== 'string');
  const jwt = await new SignJWT({}).setProtectedHeader({ alg: 'EdDSA' }).sign(privateKey);
  return {
    name,
    tokenId: id,
    signerId: signer.id,
    entry: {
      username: name,
      password: passwordHash,
      perms: ['query', 'execute', 'transaction', 'changes'],
      tokens: [{ id, sha256: digest, expires: '2999-01-01T00:00:00Z' }],
      signers: [signerEntry],
    },
    password: { headers: { authorization: `Basic ${btoa(`${name}:${password}`)}` } },
    token: { headers: { authorization: `Bearer ${token}` } },
    jwt: { headers: { authorization: `Bearer ${jwt}` } },
    ours: issueOurs(name),
    renewed: issueOurs(name),
    company: issueCompany(name),
  };
};

type User = Awaited<ReturnType<typeof createUser>>;

const applyUsers = async (change: (users: { username: string }[]) => object[]): Promise<string> => {
  const text = await withLocalNode(nodeAt(leader).data, (node) => node.getUsers());
  return run('user', 'apply', fileWith(JSON.stringify(change(JSON.parse(text ?? '')))));
};

const addAgain = (name: string) =>
  run('user', 'add', name, '--no-password', '--perms', 'query,execute,transaction');

interface Way {
  /** The first of them holds a transaction and a change stream. */
  readonly locksOut: readonly Kind[];
  /** Returns the output of the command. */
  readonly revoke: (user: User) => Promise<string>;
  /** How the command admits what it leaves, if it cannot know the user's credentials. */
  readonly admits?: RegExp;
}

const ways: Readonly<Record<string, Way>> = {
  passwd: {
    locksOut: ['password'],
    revoke: ({ name }) => run('user', 'passwd', name, '--no-password'),
  },
  'token-revoke': {
    locksOut: ['token'],
    revoke: ({ tokenId }) => run('user', 'token', 'revoke', tokenId),
  },
  'signer-revoke': {
    locksOut: ['jwt'],
    revoke: ({ signerId }) => run('user', 'signer', 'revoke', signerId),
  },
  'deny-user': { locksOut: certificates, revoke: ({ name }) => run('deny', '--user', name) },
  'deny-renewed': {
    locksOut: ['renewed'],
    revoke: ({ renewed }) => run('deny', '--certificate', fileWith(renewed.tls.cert)),
  },
  'deny-company': {
    locksOut: ['company'],
    revoke: (user) => run('deny', '--certificate', fileWith(user.company.tls.cert)),
  },
  'deny-serial': {
    locksOut: ['ours'],
    revoke: ({ ours }) => run('deny', '--serial', new X509Certificate(ours.tls.cert).serialNumber),
    admits: /its holder may have others, .* a password or a token/,
  },
  'certs-revoke': {
    locksOut: [],
    revoke: async ({ name }) => {
      const args = [certsProgram, 'revoke', `user:${name}`, '--authority', cluster.file.authority];
      return (await promisify(execFile)(process.execPath, args)).stderr;
    },
    admits: /does not block access.*stockade deny --user certs-revoke/,
  },
  remove: {
    locksOut: kinds.toReversed(),
    revoke: async ({ name }) => (await run('user', 'remove', name)) + (await addAgain(name)),
  },
  apply: {
    locksOut: kinds,
    revoke: async ({ name }) =>
      (await applyUsers((all) => all.filter(({ username }) => username !== name))) +
      (await addAgain(name)),
  },
};

/** How a command says that a credential still works. */
const mentionOf = (user: User, kind: Kind): string => {
  if (kind === 'password') return `stockade user passwd ${user.name}`;
  if (kind === 'token') return `stockade user token revoke ${user.tokenId}`;
  if (kind === 'jwt') return `stockade user signer revoke ${user.signerId}`;
  return `stockade deny --user ${user.name}`;
};

let clientCount = 0;

/** An HTTPS connection and a WebSocket. An address of their own avoids the login limits. */
class Client {
  readonly #agent: Agent;
  #socket: SocketClient | undefined;
  readonly #options: ClientOptions;
  readonly #port: number;
  readonly #headers: Readonly<Record<string, string>>;

  constructor(at: number, { tls, headers = {} }: Credential) {
    clientCount += 1;
    const localAddress = `127.1.${Math.floor(clientCount / 250)}.${(clientCount % 250) + 1}`;
    this.#port = cluster.portBase + 10 * at;
    this.#headers = headers;
    // After a close, the agent offers its TLS session for resumption.
    this.#agent = new Agent({ ca, ...tls, localAddress, keepAlive: true });
    this.#options = { ca, ...tls, localAddress };
  }

  get socketClosed(): Promise<string> | undefined {
    return this.#socket?.closed;
  }

  send(path: string, options: RequestOptions = {}) {
    const send = () =>
      sendRequest(this.#agent, this.#port, path, { ...options, headers: this.#headers });
    // The node may just have closed the connection.
    return retryUntilReady(() => send().catch(send));
  }

  /** Tries a local read, a request for the leader, libSQL over HTTP and libSQL's WebSocket. */
  async assertAccess(isGranted: boolean, what: string): Promise<void> {
    const pipeline = JSON.stringify({ requests: [execute('SELECT 1'), { type: 'close' }] });
    const statuses = [
      (await this.send('/db/query?level=none&q=SELECT+1')).status,
      (await this.send('/db/request', { body: '["SELECT 1"]' })).status,
      (await this.send('/v2/pipeline', { body: pipeline })).status,
    ];
    for (const status of statuses)
      assert.ok((isGranted ? [200] : [401, 429]).includes(status), `${what}: ${statuses.join()}`);
    const [scheme, token = null] = this.#headers['authorization']?.split(' ') ?? [];
    // A WebSocket takes no password.
    if (scheme === 'Basic') return;
    if (this.#socket === undefined) {
      this.#socket = new SocketClient(this.#port, this.#options);
      await this.#socket.hello(token);
      await this.#socket.send(0, openStream);
    }
    const [result] = await this.#socket.send(0, execute('SELECT 1'));
    assert.equal(result?.error === undefined, isGranted, `${what}: ${JSON.stringify(result)}`);
  }

  /** Opens the change stream, on a connection of its own. */
  async subscribe(): Promise<{ readonly ended: Promise<unknown> }> {
    const options = { agent: this.#agent, headers: this.#headers };
    const [response] = await once(
      get(`https://127.0.0.1:${this.#port}/db/changes`, options),
      'response',
    );
    assert.equal(response.statusCode, 200);
    response.on('error', () => undefined).resume();
    return { ended: new Promise((resolve) => response.once('close', resolve)) };
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
    this.#socket?.socket.terminate();
  }
}

const logsIn = async (at: number, credential: Credential): Promise<boolean> => {
  using client = new Client(at, credential);
  return (await client.send('/whoami')).status === 200;
};

const users = new Map<string, User>();
for (const name of Object.keys(ways)) users.set(name, await createUser(name));

const placesAndKinds = [leader, follower].flatMap((at) => kinds.map((kind) => ({ at, kind })));

const assertNewConnections = async (user: User, { locksOut }: Way): Promise<void> => {
  for (const { at, kind } of placesAndKinds) {
    using client = new Client(at, user[kind]);
    await client.assertAccess(!locksOut.includes(kind), `${user.name}: ${kind} at node ${at}`);
  }
};

before(async () => {
  for (const at of [0, 1, 2]) {
    appendFileSync(
      join(dirname(nodeAt(at).config), 'certs', 'client-ca.crt'),
      company.intermediate,
    );
    start(at);
  }
  for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);
  await cluster.transferTo(leader);
  await cluster.execute(leader, ['CREATE TABLE t (a)']);
  await applyUsers((all) => [...all, ...Array.from(users.values(), ({ entry }) => entry)]);
});
after(async () => {
  await Promise.all(nodes.map((node) => killAndWait(node, 'SIGKILL')));
  await cluster.remove();
});

for (const [name, way] of Object.entries(ways)) {
  test(`REV-01 REV-02 REV-03 REV-05 ${name} locks out each credential, or says that it does not`, async () => {
    const user = users.get(name) ?? assert.fail();
    using stack = new DisposableStack();
    const open = placesAndKinds.map(({ at, kind }) => ({
      at,
      kind,
      client: stack.use(new Client(at, user[kind])),
    }));
    for (const { client, kind } of open) await client.assertAccess(true, kind);
    const holder = open.find(({ at, kind }) => at === follower && kind === way.locksOut[0]);
    const hasTransaction = async (): Promise<boolean> =>
      (await cluster.request((await cluster.waitForLeader()).at, '/queries')).text.includes(
        `"${name}"`,
      );
    const subscription = await holder?.client.subscribe();
    if (holder !== undefined) {
      const begun = await holder.client.send('/db/transaction', { method: 'POST' });
      const { id } = begun.json as { id: string };
      await holder.client.send(`/db/transaction/${id}`, { body: '["INSERT INTO t VALUES (1)"]' });
      assert.ok(await hasTransaction(), begun.text);
    }

    const output = await way.revoke(user);
    assert.doesNotMatch(output, /warning/);
    assert.ok(!(await hasTransaction()), 'the transaction has ended');
    await assertNewConnections(user, way);
    await subscription?.ended;
    for (const { at, kind, client } of open) {
      const isLockedOut = way.locksOut.includes(kind);
      if (isLockedOut) await client.socketClosed;
      else if (way.admits !== undefined) assert.match(output, way.admits);
      else assert.ok(output.includes(mentionOf(user, kind)), `${kind} is missing in: ${output}`);
      await client.assertAccess(!isLockedOut, `${kind} at node ${at}`);
    }
  });
}

test('REV-05 a node that was killed enforces every revocation, even before it has a leader', async () => {
  await Promise.all([0, 1, 2].map((at) => stop(at, 'SIGKILL')));
  start(follower);
  await eventually('the node listens', () =>
    cluster.request(follower, '/whoami').catch(() => undefined),
  );
  for (const [name, { locksOut }] of Object.entries(ways)) {
    const user = users.get(name) ?? assert.fail();
    for (const kind of kinds)
      assert.equal(
        await logsIn(follower, user[kind]),
        !locksOut.includes(kind),
        `${name}: ${kind}`,
      );
  }
  for (const at of [0, 2]) start(at);
  for (const at of [0, 1, 2]) await waitUntilReady(cluster, at);
  await cluster.transferTo(leader);
  for (const [name, way] of Object.entries(ways))
    await assertNewConnections(users.get(name) ?? assert.fail(), way);
  assert.deepEqual(await cluster.query(leader, 'SELECT * FROM t'), []);
});

test('REV-05 a replacement works at once, until the next denial of its user', async () => {
  const name = 'deny-user';
  const denial = { deny: [{ name: `user:${name}`, serial: '', issuer: '' }], lift: [], reason: '' };
  for (let round = 0; round < 3; round++) {
    const earlier = [issueCompany(name), issueOurs(name)];
    // As the command does, but without the time that a process takes to start and to exit.
    await withLocalNode(nodeAt(follower).data, async (node) => {
      await node.deny(denial);
      await node.confirmDenials();
    });
    const later = [issueOurs(name), issueCompany(name)];
    for (const credential of earlier) assert.equal(await logsIn(2, credential), false);
    for (const credential of later) assert.equal(await logsIn(2, credential), true);
  }
  const output = await run('deny', '--user', name);
  assert.match(output, /^the certificates of user:deny-user from before 20\S+Z are denied/);
  assert.match(output, /backdates to before the cutoff is refused.*renewals of a thief at its CA/s);
  await run('deny', '--lift', '--user', name);
  assert.ok(await logsIn(follower, users.get(name)?.ours ?? assert.fail()));
});

test('REV-05 the CA does not certify a denied key again, but a new one', async () => {
  const renew = (...args: string[]) =>
    promisify(execFile)(process.execPath, [
      certsProgram,
      'renew',
      ...args,
      '--authority',
      authority.path,
    ]);
  const path = join(cluster.directory, 'former.crt');
  await run('user', 'add', 'former', '--perms', 'query', '--generate');
  // After its removal no user has this name, but the CA still knows it.
  for (const command of [
    ['user', 'remove', 'former'],
    ['deny', '--user', 'former'],
    ['deny', '--certificate', path],
  ]) {
    const { cert, key } = issueOurs('former').tls;
    writeFileSync(path, cert);
    writeFileSync(path.replace(/crt$/, 'key'), key, { mode: 0o600 });
    await run(...command);
    await assert.rejects(renew(path, '--reuse-key'), { code: 5, stderr: /user:former was denied/ });
    await renew(path);
  }
});

test('REV-05 denying a mistyped name fails', async () => {
  const args = ['deny', '--user', 'deny-usr', '--config', nodeAt(follower).config];
  for (const attempt of ['first', 'repeated']) {
    const { code, stderr } = await stockade(args);
    assert.equal(code, 1, attempt);
    assert.match(stderr, /there is no user deny-usr.*Did you mean deny-user/s);
  }
});

test(
  'REV-05 the commands name a member that is down, and work with the previous release',
  requiresCommit(previousRelease),
  async () => {
    const { name, ours } = users.get('passwd') ?? assert.fail();
    await stop(2, 'SIGINT');
    assert.match(await run('deny', '--user', name), /not confirmed by n3:/);
    const old = programOfCommit(previousRelease);
    start(2, old);
    await waitUntilReady(cluster, 2);
    await cluster.transferTo(2);
    const removal = await run('user', 'remove', 'token-revoke');
    assert.match(removal, /of token-revoke from before \S+ are denied/);
    assert.doesNotMatch(removal + (await run('deny', '--user', name)), /not confirmed|not yet/);
    for (const at of [0, 1, 2]) assert.equal(await logsIn(at, ours), false);

    // During an upgrade, the command and the node can be of different releases.
    for (const [at, program] of [
      [0, old],
      [2, undefined],
    ] as const) {
      const args = ['deny', '--user', name, '--config', nodeAt(at).config];
      const command = new RunningCommand(args, { program });
      assert.equal(await command.waitForExit(), 0, command.stderr);
    }
    await stop(2, 'SIGINT');
    start(2);
    await waitUntilReady(cluster, 2);
  },
);

test('REV-08 in a full list, a removal says that it revokes nothing, and a denial names what it drops', async () => {
  await withLocalNode(nodeAt(leader).data, async (node) => {
    const length = deniedMax - (await node.denyContext()).denied.length;
    const deny = Array.from({ length }, (_, n) => ({ name: '', serial: `F${n}`, issuer: '' }));
    await node.deny({ deny, lift: [], reason: '' });
  });
  assert.match(
    await run('user', 'remove', 'deny-serial'),
    /of deny-serial are not revoked, because the deny list is full/,
  );
  assert.match(
    await run('deny', '--user', 'deny-serial'),
    /the entry of the removed user:\S+ was dropped/,
  );
});
