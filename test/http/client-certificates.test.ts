// Client certificates as identity: real certificates of the client CA over real TLS.
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent, get } from 'node:https';
import { connect as connectTcp } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import type { UserField } from '#base/identity/certificate-uri.ts';
import { userNameFrom } from '#base/identity/names.ts';
import type { ClientCertificateOptions } from '#http/client-certificates.ts';
import { certificateIdOf, DeniedClients } from '#security/tls/deny-list.ts';
import { identifyUser } from '#security/tls/peer-identity.ts';
import { httpsServerOptions } from '#security/tls/tls-options.ts';
import { eventually } from '#test/harness/wait.ts';
import { opensslPki } from '#test/security/tls/openssl-pki.ts';
import { createAuthority, issueUser } from '#test/security/tls/test-pki.ts';
import { CallClient } from './hrana/call-client.ts';
import {
  basic,
  openTestApiServer,
  recordProposals,
  type TestApiServer,
  testAuthority,
  testCertificate,
  testCluster,
  testPassword,
} from './test-api-server.ts';

interface Identity {
  readonly cert: string;
  readonly key: string;
}

const identityOf = (name: string, authority = testAuthority): Identity => {
  const { certificate, key } = issueUser({
    authority,
    cluster: testCluster,
    name: userNameFrom(name),
  });
  return { cert: certificate, key };
};

const oldAuthority = createAuthority({
  cluster: testCluster,
  kind: 'client',
  generation: 2,
  now: new Date(Date.now() - 100 * 86_400_000),
});

const setUp = (
  context: TestContext,
  wallMs = () => Date.now(),
  denied: ClientCertificateOptions['denied'] = () => false,
): Promise<TestApiServer> => {
  const { cert, key } = testCertificate();
  const ca = [testCertificate().ca, oldAuthority.certificate];
  return openTestApiServer(context, {
    apiServer: {
      tls: { cert, key, ca, minVersion: 'TLSv1.3', requestCert: true, rejectUnauthorized: false },
      certificates: { identify: (socket) => identifyUser(socket, testCluster), wallMs, denied },
    },
  });
};

test('a certificate authenticates a user with the permissions from the auth file', async (context) => {
  const { send } = await setUp(context);
  const identity = identityOf('only-query');
  const whoami = await send('GET', '/whoami', { identity });
  assert.equal(whoami.text, '{"user":"only-query","permissions":["query"]}');
  assert.equal((await send('GET', '/db/query?q=SELECT+1', { identity })).status, 200);
  const write = await send('POST', '/db/execute', { identity, body: '["SELECT 1"]' });
  assert.equal(write.status, 403);
});

test('AUD-11 a forwarded write records the serial of its certificate', async (context) => {
  const [follower, leader] = [await setUp(context), await openTestApiServer(context)];
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const commands = recordProposals(leader.backend);
  const identity = identityOf('only-execute');
  await follower.send('POST', '/db/execute', { identity, body: '["CREATE TABLE t(a)"]' });
  assert.equal(
    commands[0]?.credentialId?.toUpperCase(),
    new X509Certificate(identity.cert).serialNumber,
  );
});

test('REV-05 the leader refuses a denied certificate that a lagging follower still accepts', async (context) => {
  let denied = new DeniedClients([]);
  const follower = await setUp(context);
  const leader = await setUp(context, undefined, (certificate, user) =>
    denied.has(certificate, user),
  );
  follower.backend.viewOverrides = { role: 'follower' };
  follower.backend.leaderApiServer = leader.apiServer.serveForwarded;
  const identity = identityOf('only-execute');
  const body = '["CREATE TABLE IF NOT EXISTS t(a)"]';
  const entry = { name: '', serial: '', issuer: '', deniedMs: Date.now(), reason: '' };
  const id = certificateIdOf(new X509Certificate(identity.cert));
  for (const [fields, status] of [
    [{ name: 'user:only-execute' }, 403],
    [{ name: 'user:only-execute', deniedMs: Date.now() - 200_000 }, 200],
    [{ name: 'user:admin' }, 200],
    [id, 403],
    [{ ...id, issuer: '00' }, 200],
  ] as const) {
    denied = new DeniedClients([{ ...entry, ...fields }]);
    const response = await follower.send('POST', '/db/execute', { identity, body });
    assert.equal(response.status, status, JSON.stringify(fields));
  }
});

test('a certificate of an unlisted user is refused', async (context) => {
  const { send, denials } = await setUp(context);
  assert.equal((await send('GET', '/whoami', { identity: identityOf('outsider') })).status, 401);
  assert.deepEqual(
    denials.map(({ user }) => user),
    ['outsider'],
  );
});

test('a certificate from another CA is refused even with a correct password', async (context) => {
  const { send } = await setUp(context);
  const foreign = createAuthority({ kind: 'client', cluster: testCluster });
  const identity = identityOf('admin', foreign);
  assert.equal((await send('GET', '/whoami', { identity })).status, 401);
  assert.equal((await send('GET', '/whoami', { identity, user: 'admin' })).status, 401);
});

test('a password works without a certificate, and takes precedence over one', async (context) => {
  const { send } = await setUp(context);
  assert.equal((await send('GET', '/whoami', { user: 'admin' })).status, 200);
  const both = await send('GET', '/whoami', { user: 'nothing', identity: identityOf('admin') });
  assert.match(both.text, /"user":"nothing"/);
  const wrong = { user: 'admin', password: 'wrong', identity: identityOf('admin') };
  assert.equal((await send('GET', '/whoami', wrong)).status, 401);
});

test('REV-01 a certificate that expires on an open connection stops authenticating', async (context) => {
  let wallMs = Date.now();
  const { send } = await setUp(context, () => wallMs);
  const identity = identityOf('admin');
  assert.equal((await send('GET', '/whoami', { identity })).status, 200);
  wallMs += 10 * 365 * 86_400_000;
  assert.equal((await send('GET', '/whoami', { identity })).status, 401);
});

test('a change of the CAs cuts a socket, and refuses no call of a certificate that is still valid', async (context) => {
  const { apiServer, port, certificate } = await setUp(context);
  const open = async (): Promise<CallClient> => {
    const client = new CallClient(port, { ca: certificate.ca, ...identityOf('admin') });
    context.after(() => client.socket.terminate());
    assert.equal(await client.opened, 'open');
    return client;
  };
  const call = ({ post }: CallClient) => post('{"requests":[]}', { 'idempotency-key': 'a' });
  const client = await open();
  apiServer.sweepCertificates(true);
  assert.match((await call(client)).text, /"closed"/);
  assert.equal(await client.closed, '1006');
  assert.match((await call(await open())).text, /"results"/);
});

const dayMs = 86_400_000;

const agedIdentityOf = (name: string, days: number) => {
  const now = new Date(Date.now() - days * dayMs);
  const { certificate: cert, key } = issueUser({
    authority: oldAuthority,
    cluster: testCluster,
    name: userNameFrom(name),
    now,
    validDays: 30,
  });
  return { cert, key, serial: certificateIdOf(new X509Certificate(cert)).serial };
};

test('the refusal of an expired certificate says so, and the audit log names it', async (context) => {
  const { send, audited, denials, apiServer } = await setUp(context);
  const names = ['only-query', 'stranger'];
  const identities = names.map((name) => agedIdentityOf(name, 31));
  for (const identity of identities) {
    const { status, text } = await send('GET', '/whoami', { identity });
    assert.equal(status, 401);
    assert.match(text, /certificate.* has expired/);
  }
  assert.deepEqual(
    audited.map(({ event, user, token, detail }) => [event, user, token, detail]),
    [
      ['denied', 'only-query', identities[0]?.serial, 'client certificate: expired'],
      ['denied', undefined, identities[1]?.serial, 'client certificate: expired'],
    ],
  );
  assert.equal(denials[0]?.reason, 'client certificate: expired');
  // Nothing has shown that they are genuine.
  assert.deepEqual(apiServer.expiringCertificates(), []);
});

test('a certificate is reported while it is used near or after its end', async (context) => {
  let [wallMs, isDenied] = [Date.now(), false];
  const { send, apiServer } = await setUp(
    context,
    () => wallMs,
    () => isDenied,
  );
  const reports = () => apiServer.expiringCertificates().join('; ');
  await send('GET', '/whoami', { identity: agedIdentityOf('admin', 23) });
  assert.equal(reports(), '');
  const identity = agedIdentityOf('only-query', 29);
  await send('GET', '/whoami', { identity });
  assert.match(
    reports(),
    RegExp(`^client certificate ${identity.serial} of only-query .* expires`),
  );
  // The first certificate reaches its last fifth on an open connection.
  wallMs += 1.5 * dayMs;
  assert.doesNotMatch(reports(), /of admin/);
  apiServer.sweepCertificates();
  assert.match(reports(), /of admin is in use and expires/);
  wallMs += 1.5 * dayMs;
  assert.match(reports(), /of only-query is in use and expired/);
  isDenied = true;
  assert.equal(reports(), '');
  isDenied = false;
  wallMs += dayMs;
  assert.equal(reports(), '');
});

test('certificates are ignored unless enabled', async (context) => {
  const { send } = await openTestApiServer(context);
  assert.equal((await send('GET', '/whoami', { identity: identityOf('admin') })).status, 401);
});

test('REV-01 REV-02 a denied certificate is refused even with a password, and its connection is closed', async (context) => {
  let denied = false;
  const { apiServer, port, certificate } = await setUp(context, undefined, () => denied);
  const identity = identityOf('admin');
  const agent = new Agent({ ca: certificate.ca, ...identity, keepAlive: true });
  context.after(() => agent.destroy());
  const requestStatus = (): Promise<number> =>
    new Promise((resolve, reject) => {
      const outgoing = get(
        { agent, host: '127.0.0.1', servername: 'localhost', port, path: '/whoami' },
        (response) => response.resume().on('end', () => resolve(response.statusCode ?? 0)),
      );
      outgoing.on('error', reject);
    });
  assert.equal(await requestStatus(), 200);
  apiServer.sweepCertificates();
  assert.equal(await requestStatus(), 200, 'a sweep keeps valid connections');
  const [idle] = Object.values(agent.freeSockets).flat();
  assert.ok(idle !== undefined);
  denied = true;
  const closed = new Promise((resolve) => idle.once('close', resolve));
  apiServer.sweepCertificates();
  await closed;
  assert.equal(await requestStatus(), 401);
  // One closed connection and one refused request.
  const refused = apiServer
    .samples()
    .filter(({ name }) => name === 'stockade_connections_refused_total');
  assert.deepEqual(
    refused.map(({ labels, value }) => [labels['port'], labels['reason'], value]),
    [['api', 'certificate', 2]],
  );
});

test("a company's certificate names a user only through the configured field", async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-pki-'));
  context.after(() => rmSync(directory, { recursive: true }));
  const { root, issue } = opensslPki(directory);
  const { cert, key } = testCertificate();
  let field: UserField | undefined;
  let denied = false;
  const { send } = await openTestApiServer(context, {
    apiServer: {
      tls: httpsServerOptions({ certificate: cert, key, clientCa: root }, true),
      certificates: {
        identify: (socket) => identifyUser(socket, testCluster, field),
        wallMs: Date.now,
        denied: () => denied,
      },
    },
  });
  const identify = (subject: string, ...extensions: string[]) =>
    send('GET', '/whoami', { identity: issue(subject, extensions) });
  const identity = issue('/CN=admin', ['extendedKeyUsage=clientAuth']);
  assert.equal((await send('GET', '/whoami', { identity })).status, 401);
  assert.equal((await send('GET', '/whoami', { identity, user: 'admin' })).status, 200);
  await assert.rejects(send('GET', '/whoami', { user: 'admin' }));
  await assert.rejects(send('GET', '/whoami', { identity: identityOf('admin') }));
  field = 'cn';
  assert.match((await identify('/O=Shop/CN=only-query')).text, /"user":"only-query"/);
  assert.equal((await identify('/CN=admin/CN=other')).status, 401);
  const node = `subjectAltName=URI:spiffe://${testCluster}/node/admin`;
  assert.equal((await identify('/CN=admin', node, 'extendedKeyUsage=clientAuth')).status, 401);
  field = 'dns';
  assert.match(
    (await identify('/CN=admin', 'subjectAltName=DNS:nothing')).text,
    /"user":"nothing"/,
  );
  denied = true;
  assert.equal((await send('GET', '/whoami', { identity, user: 'admin' })).status, 401);
});

/** Sends one request on a connection, and returns the status of the response. */
const statusOn = async (socket: TLSSocket, headers = ''): Promise<number> => {
  socket.write(`GET /whoami HTTP/1.1\r\nHost: localhost\r\n${headers}\r\n`);
  const [response] = await once(socket, 'data');
  return Number(String(response).split(' ')[1]);
};

/** A TCP connection that sends its ClientHello, and the rest of the handshake after `resume`. */
const pausedAfterHello = (port: number) => {
  const tcp = connectTcp({ host: '127.0.0.1', port });
  const resumed = Promise.withResolvers<void>();
  let isHello = true;
  const stream = new Duplex({
    read: () => undefined,
    write: (chunk, _encoding, done) => {
      if (isHello) tcp.write(chunk, done);
      else void resumed.promise.then(() => tcp.write(chunk, done));
      isHello = false;
    },
  });
  tcp.on('data', (chunk) => stream.push(chunk)).on('close', () => stream.destroy());
  return { stream, serverHello: once(tcp, 'data'), resume: resumed.resolve };
};

for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
  test(`REV-03 ROLL-07 a replaced CA logs in at no stage of a ${maxVersion} connection`, async (context) => {
    const { cert, key, ca } = testCertificate();
    const tlsFor = (clientCa: string) => httpsServerOptions({ certificate: cert, key, clientCa });
    const { apiServer, port } = await openTestApiServer(context, {
      apiServer: {
        tls: tlsFor(ca),
        certificates: { identify: (socket) => identifyUser(socket, testCluster), wallMs: Date.now },
      },
    });
    const open = (options: ConnectionOptions): TLSSocket => {
      const address = { host: '127.0.0.1', servername: 'localhost', port };
      const socket = connect({ ...address, ca, maxVersion, ...options });
      context.after(() => socket.destroy());
      return socket.on('error', () => undefined);
    };
    const establish = async (options: ConnectionOptions): Promise<TLSSocket> => {
      const socket = open(options);
      await once(apiServer.server, 'secureConnection');
      return socket;
    };
    const old = identityOf('admin');
    const used = await establish(old);
    assert.equal(await statusOn(used), 200);
    const session = used.getSession();
    const silent = await establish(old);
    const withoutCertificate = await establish({});
    const paused = pausedAfterHello(port);
    const inHandshake = open({ ...old, socket: paused.stream });
    await paused.serverHello;

    const next = createAuthority({ kind: 'client', cluster: testCluster, generation: 2 });
    apiServer.server.setSecureContext(tlsFor(next.certificate));
    apiServer.sweepCertificates(true);
    paused.resume();

    const refused = [silent, inHandshake, open({ ...old, session })];
    assert.deepEqual(await Promise.all(refused.map((socket) => statusOn(socket))), [401, 401, 401]);
    apiServer.sweepCertificates();
    await eventually('the connections are closed', () =>
      Promise.resolve([used, silent, inHandshake].every((socket) => socket.destroyed)),
    );
    const password = `Authorization: ${basic('admin', testPassword)}\r\n`;
    assert.equal(await statusOn(withoutCertificate, password), 200);
    assert.equal(await statusOn(open(identityOf('admin', next))), 200);
  });
}
