// The PROXY protocol: its parser, and which address counts for allow_from, limits and the audit.
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { Duplex } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { parseProxyHeader } from '#http/connections/proxy-protocol.ts';
import {
  basic,
  openTestApiServer,
  type TestApiServer,
  testUsers,
} from '#test/http/test-api-server.ts';
import { credentialsOf, getRequest, metricOf, openTls, type RawClient } from '../raw-client.ts';

const v1 = (text: string): Buffer => Buffer.from(`PROXY ${text}\r\n`);
const v2 = (hex: string): Buffer =>
  Buffer.from(`0d0a0d0a000d0a515549540a${hex.replaceAll(' ', '')}`, 'hex');
const headerFrom = (address: string): Buffer => v1(`TCP4 ${address} 10.0.0.1 50000 4001`);

const ipv6 = '20010db8000000000000000000000007';
const valid = [
  [headerFrom('192.0.2.7'), '192.0.2.7'],
  [v1('TCP6 2001:DB8:0::7 ::1 1 65535'), '2001:db8::7'],
  [v1('UNKNOWN'), undefined],
  [v2('21 11 000c c0000207 0a000001 c350 0fa1'), '192.0.2.7'],
  [v2('21 11 0010 c0000207 0a000001 c350 0fa1 04000100'), '192.0.2.7'],
  [v2(`21 21 0024 ${ipv6} ${ipv6} c350 0fa1`), '2001:db8::7'],
  [v2('20 00 0000'), undefined],
  [v2('20 11 000c c0000207 0a000001 c350 0fa1'), undefined],
] as const;

const openBehindProxy = (t: TestContext, proxy = '127.0.0.0/8'): Promise<TestApiServer> =>
  openTestApiServer(t, {
    authNowMs: () => 0,
    authFile: JSON.stringify([
      ...testUsers,
      { ...testUsers[0], username: 'remote', allow_from: ['192.0.2.0/24', '2001:db8::/32'] },
      { ...testUsers[0], username: 'local', allow_from: ['127.0.0.1'] },
    ]),
    apiServer: { proxies: [proxy], connectionsUnauthenticatedMax: 4 },
  });

/** Sends the header in the same segment as the ClientHello, as proxies usually do. */
const openVia = (t: TestContext, apiServer: TestApiServer, header: Buffer): Promise<RawClient> => {
  const tcp = connect(apiServer.port, '127.0.0.1');
  t.after(() => tcp.destroy());
  const prefix = [header];
  const socket = new Duplex({
    read: () => {},
    write: (chunk: Buffer, _encoding, done) => {
      tcp.write(Buffer.concat([...prefix.splice(0), chunk]), () => done());
    },
  });
  tcp.on('data', (chunk) => socket.push(chunk));
  tcp.on('error', () => {}).on('close', () => socket.destroy());
  return openTls(t, apiServer, { socket });
};

const requestAs = (user: string): string => getRequest('/whoami', credentialsOf(user));

test('a valid header is parsed, and each of its prefixes is incomplete', () => {
  for (const [header, address] of valid) {
    const parsed = parseProxyHeader(Buffer.concat([header, Buffer.from('more\r\n')]));
    assert.deepEqual(parsed, { kind: 'complete', length: header.length, address });
    for (let length = 0; length < header.length; length++) {
      assert.equal(parseProxyHeader(header.subarray(0, length)).kind, 'incomplete');
    }
  }
});

test('PROXY-02 malformed and oversized headers are invalid', () => {
  for (const header of [
    headerFrom('192.0.2.256'),
    headerFrom('192.0.2.07'),
    headerFrom('::1'),
    headerFrom('example.com'),
    v1('TCP4 192.0.2.7 10.0.0.1 65536 1'),
    v1('TCP4 192.0.2.7'),
    v1(`UNKNOWN ${'x'.repeat(100)}`),
    v2('11 11 0000'),
    v2('22 11 0000'),
    v2('21 11 ffff'),
    v2('21 11 0004 c0000207'),
    v2('21 12 000c c0000207 0a000001 c350 0fa1'),
  ]) {
    assert.equal(parseProxyHeader(header).kind, 'invalid', header.toString('hex'));
  }
});

test("PROXY-03 allow_from and the logs use the client's address, not the proxy's", async (t) => {
  const apiServer = await openBehindProxy(t);
  for (const [header, address] of valid) {
    const client = await openVia(t, apiServer, header);
    assert.equal(await client.status(requestAs(address === undefined ? 'local' : 'remote')), 200);
  }
  const logins = apiServer.audited
    .filter(({ event }) => event === 'login')
    .map(({ address }) => address);
  assert.deepEqual(new Set(logins), new Set(['192.0.2.7', '2001:db8::7', '127.0.0.1']));
  const outsider = await openVia(t, apiServer, headerFrom('198.51.100.1'));
  assert.equal(await outsider.status(requestAs('remote')), 401);
  assert.equal(await outsider.status(requestAs('local')), 401);
  assert.equal(apiServer.denials.at(-1)?.address, '198.51.100.1');
});

test("PROXY-03 one client's flood does not evict another client of the same proxy", async (t) => {
  const apiServer = await openBehindProxy(t);
  const user = await openVia(t, apiServer, headerFrom('192.0.2.7'));
  assert.equal(await user.status(getRequest('/readyz')), 200);
  for (let count = 0; count < 10; count++) {
    await (await openVia(t, apiServer, headerFrom('198.51.100.1'))).status(getRequest('/readyz'));
  }
  assert.equal(await user.status(requestAs('remote')), 200);
});

test("PROXY-03 one client's failed logins do not throttle another client of the proxy", async (t) => {
  const apiServer = await openBehindProxy(t);
  const guesser = await openVia(t, apiServer, headerFrom('198.51.100.1'));
  const statuses: number[] = [];
  for (let count = 0; count < 6; count++) {
    const header = `Authorization: ${basic('admin', `wrong ${count}`)}\r\n`;
    statuses.push(await guesser.status(getRequest('/whoami', header)));
  }
  assert.deepEqual(statuses, [401, 401, 401, 401, 401, 429]);
  assert.equal(
    await (await openVia(t, apiServer, headerFrom('192.0.2.7'))).status(requestAs('admin')),
    200,
  );
});

test('a header may arrive byte by byte', async (t) => {
  const apiServer = await openBehindProxy(t);
  const socket = connect({ port: apiServer.port, host: '127.0.0.1', noDelay: true });
  for (const byte of headerFrom('192.0.2.7')) {
    await new Promise((resolve) => socket.write(Buffer.of(byte), () => setImmediate(resolve)));
  }
  assert.equal(await (await openTls(t, apiServer, { socket })).status(requestAs('remote')), 200);
});

test('PROXY-01 a header from an unlisted address closes the connection', async (t) => {
  const apiServer = await openBehindProxy(t, '10.0.0.0/8');
  assert.equal(
    await (await openVia(t, apiServer, headerFrom('192.0.2.7'))).status(requestAs('remote')),
    0,
  );
  assert.equal(await (await openTls(t, apiServer)).status(requestAs('local')), 200);
});

test('PROXY-02 a listed proxy must send exactly one header', async (t) => {
  const apiServer = await openBehindProxy(t);
  assert.equal(await (await openTls(t, apiServer)).status(requestAs('local')), 0);
  const forged = Buffer.concat([headerFrom('198.51.100.1'), headerFrom('192.0.2.7')]);
  assert.equal(await (await openVia(t, apiServer, forged)).status(requestAs('remote')), 0);
  assert.equal(metricOf(apiServer, 'connections_refused_total', 'proxy'), 2);
});
