// Nothing that is sent before a login ends a process, or takes more than its share. The ports run
// in this process, so an uncaught exception or an abort fails the file.
import assert from 'node:assert/strict';
import {
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  X509Certificate,
} from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect } from 'node:tls';
import { messageOf } from '#base/errors.ts';
import { nodeNameFrom } from '#base/identity/names.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { callsToExpired } from '#cluster/renewal/expired-node.ts';
import { openNodePort } from '#replication/transport/node-port.ts';
import { keyPinOf } from '#security/tls/certificate.ts';
import { decodePem } from '#security/tls/pem.ts';
import { verifiedChain } from '#security/tls/presented-certificates.ts';
import { dialTls } from '#security/tls/secure-context.ts';
import { joinFetchOptions, joinServerOptions, peerDialOptions } from '#security/tls/tls-options.ts';
import { isPinnedAuthority } from '#security/tls/unverified-certificate.ts';
import { getRequest, openTls } from '#test/http/raw-client.ts';
import { openTestApiServer } from '#test/http/test-api-server.ts';
import { materialOf, openNode, peerCa, until } from '#test/replication/transport/nodes.ts';
import { presenting } from '#test/security/tls/costly-handshakes.ts';
import {
  type DerNode,
  derNode,
  encodeTree,
  field,
  nodeAt,
  parseTree,
  withKey,
} from '#test/security/tls/der-tree.ts';
import { daysFromNow, issueHostile } from '#test/security/tls/hostile-certificates.ts';
import { plainRecord, type RawIdentity, RawTls, recordType } from '#test/security/tls/raw-tls.ts';
import { openApi, ports } from './ports.ts';

const host = '127.0.0.1';
const material = materialOf('n1');
const n2 = nodeNameFrom('n2');
const anonymous = presenting(undefined);
const ecKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
const pssKey = generateKeyPairSync('rsa-pss', {
  modulusLength: 1024,
  hashAlgorithm: 'sha256',
}).privateKey;
const expired = issueHostile({
  authority: peerCa,
  notBefore: daysFromNow(-2),
  notAfter: daysFromNow(-1),
});

/** It names the peer CA as its issuer and has expired, like that of a node that awaits renewal. */
const forged = (edit: (certificate: DerNode) => unknown, key: KeyObject = ecKey): RawIdentity => {
  const certificate = withKey(decodePem(expired.certificate), key);
  edit(certificate);
  return { chain: [encodeTree(certificate)], key };
};
const attributeOf = (certificate: DerNode, name = field.subject) =>
  nodeAt(certificate, 0, name, 0, 0).children;
const longOid = derNode(6, Buffer.concat([Buffer.of(42), Buffer.alloc(698, 0x81), Buffer.of(1)]));

/** Converting each of these throws or aborts in some release of Node.js 24. */
const malformed = {
  'an empty parameter of the signature': forged((one) =>
    nodeAt(one, 1).children.push(derNode(0x20)),
  ),
  'an RSA-PSS key with trailer 2': forged(
    (one) => nodeAt(one, 0, field.publicKey, 0, 1).children.push(derNode(0xa3, Buffer.of(2, 1, 2))),
    pssKey,
  ),
  'an OID of 700 bytes': forged((one) => attributeOf(one).splice(0, 1, longOid)),
  'a bit string as a name': forged((one) =>
    attributeOf(one).splice(1, 1, derNode(3, Buffer.of(0, 1))),
  ),
};

/** Resolves with the port of a server that does `serve` with each connection. */
const listen = async (
  t: TestContext,
  serve: (server: RawTls) => Promise<unknown>,
): Promise<number> => {
  const server = createServer((socket) => {
    t.after(() => socket.destroy());
    serve(new RawTls(socket)).catch(() => socket.destroy());
  });
  t.after(() => server.close());
  await once(server.listen(0, host), 'listening');
  return (server.address() as AddressInfo).port;
};

const reasonOfDialing = async (port: number): Promise<string> => {
  const node = await openNode('n1');
  node.transport.setPeers(new Map([[n2, `${host}:${port}`]]));
  await until('the link is reported', () => node.links.length > 0);
  await node.transport.close();
  return node.links[0] ?? '';
};

const reasonOfRenewing = (port: number): Promise<string> => {
  const addresses = () => new Map([[n2, `${host}:${port}`]]);
  const calls = callsToExpired(
    { addresses, record: () => undefined, denial: () => undefined },
    () => material,
  );
  return calls.call(n2, peerCalls.certificates, {}, 60_000).then(JSON.stringify, messageOf);
};

/** Each shows that the handshake was completed, and that nothing threw after it. */
const outcomes = {
  API: /^HTTP\/1\.1 401 /,
  peer: /CERT_SIGNATURE_FAILURE|UNABLE_TO_|KEY_TOO_SMALL|UNSPECIFIED/,
  join: /a frame of \d+ bytes/,
};

for (const name of ['API', 'peer', 'join'] as const) {
  test(`DOS-21 the ${name} port does not convert a malformed certificate`, async (t) => {
    const { port, refused } = await ports[name](t);
    for (const [shape, identity] of Object.entries(malformed)) {
      using client = RawTls.dial(port);
      await client.handshakeAsClient(identity);
      client.send(recordType.data, Buffer.from(getRequest('/readyz')));
      const response = await client.receive(recordType.data).then(String, () => undefined);
      await until('there is an outcome', () => response !== undefined || refused.length > 0);
      assert.match(response ?? refused.splice(0).join(), outcomes[name], shape);
    }
  });

  test(`DOS-19 the ${name} port ends a handshake that comes in records of one byte`, async (t) => {
    const { port, refused } = await ports[name](t);
    using client = RawTls.dial(port);
    const helloOf4000Bytes = Buffer.concat([Buffer.of(1, 0, 0x0f, 0xa0), Buffer.alloc(2000)]);
    client.send(recordType.handshake, helloOf4000Bytes, 1);
    await until('it is refused', () => refused.length > 0);
    assert.match(refused.join(), /sent too much/);
  });
}

test('DOS-21 a node that dials or renews a member does not convert a forged certificate', async (t) => {
  for (const [shape, identity] of Object.entries({ ...malformed, 'well-formed': forged(String) })) {
    const port = await listen(t, (server) => server.handshakeAsServer(identity));
    assert.match(await reasonOfDialing(port), outcomes.peer, shape);
    assert.match(await reasonOfRenewing(port), /not from the peer CA/, shape);
  }
});

test('DOS-21 only the call that renews a member accepts its expired certificate', async (t) => {
  const identity = { chain: [decodePem(expired.certificate)], key: createPrivateKey(expired.key) };
  let requests = 0;
  const port = await listen(t, async (server) => {
    await server.handshakeAsServer(identity);
    await server.receive(recordType.data);
    requests += 1;
    server.socket.destroy();
  });
  assert.match(await reasonOfDialing(port), /CERT_HAS_EXPIRED/);
  await reasonOfRenewing(port);
  assert.equal(requests, 1);
});

test('DOS-21 a malformed issuer that is added to a valid certificate is not converted', async (t) => {
  const issuer = parseTree(decodePem(material.ca));
  attributeOf(issuer, field.issuer).splice(0, 1, longOid);
  const chain = [decodePem(material.certificate), encodeTree(issuer)];
  const key = createPrivateKey(material.key);
  const port = await listen(t, (server) => server.handshakeAsServer({ chain, key }));
  const socket = dialTls({ ...peerDialOptions(material), host, port });
  await once(socket, 'secureConnect');
  assert.deepEqual(
    verifiedChain(socket).map(({ raw }) => raw),
    [material.certificate, material.ca].map(decodePem),
  );
  socket.destroy();
});

test('DOS-21 a joining node takes no altered certificate that has the key of its CA', () => {
  const der = decodePem(material.ca);
  const pin = keyPinOf(new X509Certificate(material.ca));
  assert.ok(isPinnedAuthority(der, pin));
  assert.ok(!isPinnedAuthority(Buffer.concat([der, Buffer.of(0x30, 0)]), pin));
  for (const [at, byte] of der.entries()) {
    assert.ok(!isPinnedAuthority(Buffer.from(der.with(at, byte ^ 1)), pin), `byte ${at}`);
  }
});

test('DOS-21 an exception at any stage of an accepted connection closes only that one', async (t) => {
  let failingStage = '';
  const pass = <Value>(stage: string, value: Value): Value => {
    if (stage === failingStage) throw new Error(stage);
    return value;
  };
  const refused: string[] = [];
  const listener = await openNodePort({
    host,
    port: 0,
    setting: 'join.listen',
    priorityNames: () => pass('first bytes', []),
    material: () => pass('start', material),
    tlsOptionsOf: joinServerOptions,
    onSecure: (socket) =>
      pass('handshake', socket).on('data', () => socket.end(pass('data', 'ok'))),
    onRefused: (_from, reason) => refused.push(reason),
  });
  t.after(() => listener.close());
  const exchange = async (): Promise<string> => {
    using client = RawTls.dial(listener.port);
    await client.handshakeAsClient(undefined);
    client.send(recordType.data, Buffer.from('request'));
    return String(await client.receive(recordType.data));
  };
  for (failingStage of ['first bytes', 'start', 'handshake', 'data']) {
    await assert.rejects(exchange());
    assert.deepEqual(refused.splice(0), [`internal error: ${failingStage}`]);
  }
  failingStage = '';
  assert.equal(await exchange(), 'ok');
});

test('DOS-21 an exception on a dialed connection that is not verified becomes its error', async (t) => {
  const { port } = await ports.join(t);
  for (const event of ['secureConnect', 'data']) {
    const socket = dialTls({ ...joinFetchOptions(), host, port }).on(event, () =>
      assert.fail(event),
    );
    const [error] = await once(socket, 'error');
    assert.equal(error.message, `internal error: ${event}`);
  }
});

test('DOS-19 a dialed server cannot prolong a handshake with zeros or tiny records', async (t) => {
  const zeros = plainRecord(recordType.handshake, Buffer.alloc(16_384));
  const sendsZeros = await listen(t, async ({ socket }) =>
    socket.write(Buffer.concat(Array(128).fill(zeros))),
  );
  assert.match(await reasonOfDialing(sendsZeros), /unexpected message/);
  const longHello = Buffer.concat([Buffer.of(2, 0, 0x40, 0), Buffer.alloc(2000)]);
  const trickles = await listen(t, async (server) =>
    server.send(recordType.handshake, longHello, 1),
  );
  assert.match(await reasonOfDialing(trickles), /sent too much/);
});

test('DOS-19 after its handshake, a joining node is still limited in bytes and in records', {
  timeout: 100_000,
}, async (t) => {
  const { port } = await ports.join(t);
  const unfinishedRequest = Buffer.alloc(1000);
  unfinishedRequest.writeUInt32LE(2000);
  // Only the limit can now close the connections before the test's timeout.
  t.mock.timers.enable({ apis: ['setInterval'] });
  using trickling = RawTls.dial(port);
  await trickling.handshakeAsClient(forged(String));
  trickling.send(recordType.data, unfinishedRequest, 1);
  await assert.rejects(trickling.receive(recordType.data));

  using flooding = new RawTls(connectTcp({ host, port, allowHalfOpen: true }));
  await flooding.handshakeAsClient(undefined);
  await until('the flood is ended', () => {
    if (flooding.socket.writableLength === 0) flooding.send(recordType.data, Buffer.alloc(16_000));
    return flooding.socket.destroyed;
  });
});

test('DOS-19 until a login, API connections full of tiny records are read in turns, and not closed', async (t) => {
  const { port, server } = await openApi(t);
  const accepted: Socket[] = [];
  server.on('connection', (socket: Socket) => accepted.push(socket));
  const bytesRead = (): number => accepted.reduce((sum, socket) => sum + socket.bytesRead, 0);
  const request = Buffer.from(getRequest('/readyz'));
  const clients = Array.from({ length: 4 }, () => RawTls.dial(port));
  for (const client of clients) {
    t.after(() => client.socket.destroy());
    await client.handshakeAsClient(undefined);
  }
  let answered = 0;
  server.on('request', () => answered++);
  for (const client of clients) {
    client.send(recordType.data, Buffer.alloc(200_000, '\n'), 64);
    client.send(recordType.data, request);
  }
  for (let before = bytesRead(); answered < clients.length; before = bytesRead()) {
    await nextTurn();
    const bytes = bytesRead() - before;
    assert.ok(bytes <= clients.length * 32 * 1024, `${bytes} bytes were read in one turn`);
  }
  for (const client of clients)
    assert.match(String(await client.receive(recordType.data)), /^HTTP\/1\.1 200 /);
});

test('DOS-21 an exception in a listener of the HTTP server closes only its connection', async (t) => {
  const api = await openTestApiServer(t);
  for (const [event, text] of Object.entries({ request: getRequest('/'), clientError: '\0' })) {
    api.apiServer.server.prependOnceListener(event, () => assert.fail(event));
    assert.equal(await (await openTls(t, api)).status(text), 0);
  }
  assert.equal((await api.send('GET', '/readyz')).status, 200);
});

test('DOS-19 what follows the end of TLS input is not buffered', async (t) => {
  const { port, server } = await openApi(t);
  const accepted = Promise.all([once(server, 'connection'), once(server, 'secureConnection')]);
  using client = RawTls.dial(port);
  await client.handshakeAsClient(undefined);
  const [[tcpSocket], [tlsSocket]] = await accepted;
  // Responses that are not read keep the connection open.
  client.send(recordType.data, Buffer.from(getRequest('/console/console.js').repeat(30)));
  client.send(recordType.alert, Buffer.of(1, 0));
  await once(tlsSocket, 'end');
  client.socket.write(Buffer.alloc(16 * 2 ** 20));
  for (let turn = 0; turn < 200; turn++) await nextTurn();
  assert.ok(tcpSocket.bytesRead < 2 ** 20, `it has read ${tcpSocket.bytesRead} bytes`);
});

test('DOS-19 nor is it buffered while earlier input has not been consumed', async (t) => {
  const port = await listen(t, async (server) => {
    await server.handshakeAsServer(forged(String));
    server.send(recordType.data, Buffer.of(1));
    server.send(recordType.alert, Buffer.of(1, 0));
    server.socket.write(Buffer.alloc(16 * 2 ** 20));
  });
  const tcpSocket = connectTcp(port, host);
  const socket = dialTls({ ...joinFetchOptions(), socket: tcpSocket });
  t.after(() => socket.destroy());
  await until('the data has arrived', () => socket.readableLength > 0);
  for (let turn = 0; turn < 200; turn++) await nextTurn();
  assert.ok(tcpSocket.bytesRead < 2 ** 20, `it has read ${tcpSocket.bytesRead} bytes`);
});

test('DOS-16 the stalled handshakes of one address do not take the turns of another', async (t) => {
  const { port, server } = await openApi(t);
  t.mock.timers.enable({ apis: ['setInterval'] });
  const stalled: Socket[] = [];
  server.on('connection', (socket: Socket) => stalled.push(socket));
  for (let count = 0; count < 400; count++) {
    const socket = connectTcp({ host, port, localAddress: '127.0.0.2' }).on('error', String);
    t.after(() => socket.destroy());
    socket.write('\x16');
  }
  await until(
    'all are in their handshake',
    () => stalled.filter((one) => one.isPaused()).length === 400,
  );
  const turns = stalled.map((one) => t.mock.method(Reflect.get(one, '_handle'), 'readStart').mock);
  const client = connect({ ...anonymous, port }).on('error', String);
  t.after(() => client.destroy());
  await once(server, 'secureConnection');
  const served = turns.filter((one) => one.callCount() > 0).length;
  assert.ok(served < 200, `${served} stalled handshakes came first`);
});

test('DOS-16 the refused requests of one address do not take the turns of another', async (t) => {
  const api = await openTestApiServer(t);
  const socketFrom = (localAddress: string) => ({
    socket: connectTcp({ host, port: api.port, localAddress }),
  });
  const flood = await Promise.all(
    Array.from({ length: 40 }, () => openTls(t, api, socketFrom('127.0.0.2'))),
  );
  const clients = [...flood, await openTls(t, api)];
  const requestAll = () =>
    Promise.all(clients.map((client) => client.status(getRequest('/status'))));
  await requestAll();
  const order: unknown[] = [];
  api.apiServer.server.on('request', ({ socket }, response) => {
    response.once('finish', () => order.push(socket.remoteAddress));
  });
  assert.deepEqual(new Set(await requestAll()), new Set([401]));
  assert.ok(order.slice(0, 8).includes(host), order.join());
});

test('DOS-17 unread files of the console take no memory from users', async (t) => {
  const api = await openTestApiServer(t, { apiServer: { accountBytes: 2 * 2 ** 20 } });
  const accepted: Socket[] = [];
  api.apiServer.server.on('secureConnection', (socket) => accepted.push(socket));
  for (let count = 0; count < 4; count++) {
    const { socket } = await openTls(t, api);
    socket.pause().write(getRequest('/console/console.js').repeat(30));
  }
  await until('the responses are stuck', () =>
    accepted.every((one) => one.bytesWritten > 2 ** 21 && one.writableLength > 0),
  );
  const body = JSON.stringify(['SELECT 1'.padEnd(500_000)]);
  assert.equal((await api.send('POST', '/db/query', { user: 'admin', body })).status, 200);
});
