// Pipelined requests over TLS.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { pipelinedRequestsMax } from '#http/limits.ts';
import { eventually } from '#test/harness/wait.ts';
import {
  basic,
  openTestApiServer,
  type TestApiServer,
  testPassword,
  testUsers,
} from '#test/http/test-api-server.ts';
import { getRequest, metricOf, openTls, queryRequest } from '../raw-client.ts';

const headOf = (line: string, user = 'admin'): string =>
  `${line} HTTP/1.1\r\nHost: a\r\nAuthorization: ${basic(user, testPassword)}\r\n`;

const requestOf = (sql: string, extra = ''): string => {
  const body = JSON.stringify([sql]);
  return `${headOf('POST /db/request')}${extra}Content-Length: ${body.length}\r\n\r\n${body}`;
};

const openConnection = ({ port, certificate }: TestApiServer) =>
  connect({ host: '127.0.0.1', port, ca: certificate.ca });

const run = (apiServer: TestApiServer, sql: string) =>
  apiServer.send('POST', '/db/request', { user: 'admin', body: JSON.stringify([sql]) });

const inFlight = async ({ apiServer }: TestApiServer, count: number): Promise<boolean> =>
  apiServer
    .samples()
    .some(({ name, value }) => name === 'stockade_http_requests_in_flight' && value === count);

test('a cached pipelined write does not overtake one that needs authorization', async (t) => {
  const apiServer = await openTestApiServer(t);
  await run(apiServer, 'CREATE TABLE t(a)');
  const known = "INSERT INTO t VALUES('known')";
  await run(apiServer, known);
  const socket = openConnection(apiServer);
  const last = requestOf('SELECT group_concat(a) FROM t', 'Connection: close\r\n');
  socket.write(requestOf("INSERT INTO t SELECT 'new'") + requestOf(known) + last);
  assert.match((await socket.toArray()).join(''), /\[\["known,new,known"\]\]/);
});

test('pipelined requests are dropped and released when their connection closes', async (t) => {
  const apiServer = await openTestApiServer(t, { captures: true });
  await run(apiServer, 'CREATE TABLE t(a)');
  const socket = openConnection(apiServer);
  t.after(() => socket.destroy());
  // A change stream never ends.
  socket.resume().write(`${headOf('GET /db/changes')}\r\n${requestOf('INSERT INTO t VALUES(1)')}`);
  await eventually('the stream is open', () => inFlight(apiServer, 1));
  socket.destroy();
  await eventually('no request is in flight', () => inFlight(apiServer, 0));
  assert.match((await run(apiServer, 'SELECT count(*) FROM t')).text, /\[\[0\]\]/);
  assert.deepEqual(apiServer.faults, []);
});

test('a request queued behind a stream does not run with permissions revoked meanwhile', async (t) => {
  const apiServer = await openTestApiServer(t, { captures: true });
  await run(apiServer, 'CREATE TABLE t(a)');
  const allow = (perms: readonly string[]): void => {
    apiServer.writeAuthFile(
      JSON.stringify([...testUsers, { ...testUsers[0], username: 'eve', perms }]),
    );
    apiServer.apiServer.revokeAccess(apiServer.auth.reload());
  };
  allow(['changes', 'execute']);
  const socket = openConnection(apiServer).on('error', () => undefined);
  t.after(() => socket.destroy());
  const body = '["INSERT INTO t VALUES(1)"]';
  const write = `${headOf('POST /db/execute', 'eve')}Content-Length: ${body.length}\r\n\r\n${body}`;
  let output = '';
  socket.on('data', (bytes: Buffer) => {
    output += bytes.toString();
  });
  socket.write(`${headOf('GET /db/changes', 'eve')}\r\n${write}`);
  await eventually(
    'the stream is open',
    async () => output !== '' && (await inFlight(apiServer, 1)),
  );
  allow(['query']);
  await eventually('the request is denied', async () => output.includes('HTTP/1.1 403'));
  assert.match((await run(apiServer, 'SELECT count(*) FROM t')).text, /\[\[0\]\]/);
});

test('DOS-08 requests up to the pipelining limit are served in order, and a flood is not parsed', async (t) => {
  const apiServer = await openTestApiServer(t);
  let parsed = 0;
  apiServer.apiServer.server.on('request', () => {
    parsed += 1;
  });
  const flood = await openTls(t, apiServer);
  assert.equal(await flood.status(getRequest('/readyz').repeat(300)), 0);
  assert.equal(parsed, pipelinedRequestsMax + 1);
  assert.equal(metricOf(apiServer, 'http_requests_total'), 0);

  const numbers = Array.from({ length: pipelinedRequestsMax }, (_, at) => String(at));
  const { socket, closed } = await openTls(t, apiServer);
  socket.end(numbers.map((number) => queryRequest(`SELECT ${number}`)).join(''));
  assert.deepEqual((await closed).match(/(?<=\[\[)\d+/g), numbers);
});

test('DOS-08 pipelined requests count against their user until their connection closes', async (t) => {
  const apiServer = await openTestApiServer(t, {
    captures: true,
    apiServer: { accountBytes: 2 ** 21 },
  });
  const waiting = getRequest('/readyz', `X: ${'x'.repeat(63_000)}\r\n`).repeat(20);
  const parsed = new Map<Socket, number>();
  apiServer.apiServer.server.on('request', ({ socket }) =>
    parsed.set(socket, (parsed.get(socket) ?? 0) + 1),
  );
  /** Returns the server's socket, once it has parsed all requests or is closed. */
  const pipeline = async (): Promise<Socket> => {
    const client = await openTls(t, apiServer);
    assert.equal(await client.status(`${headOf('GET /db/changes')}\r\n`), 200);
    const socket = [...parsed.keys()].at(-1) ?? assert.fail();
    client.socket.write(waiting);
    await eventually(
      'they have arrived',
      async () => socket.destroyed || parsed.get(socket) === 21,
    );
    return socket;
  };
  const [first, second] = [await pipeline(), await pipeline()];
  assert.deepEqual([first.destroyed, second.destroyed], [false, true]);
  await once(first.destroy(), 'close');
  assert.equal((await pipeline()).destroyed, false);
});
