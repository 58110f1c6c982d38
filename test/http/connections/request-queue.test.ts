// Requests that are sent on one connection without waiting for answers, byte by byte over TLS.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { pipelinedRequestsMax } from '#http/limits.ts';
import {
  basic,
  openTestFront,
  type TestFront,
  testPassword,
  testUsers,
} from '#test/http/test-api-server.ts';
import { eventually } from '../../e2e/cluster.ts';
import { getRequest, metricOf, openTls, queryRequest } from '../raw-client.ts';

const headOf = (line: string, user = 'admin'): string =>
  `${line} HTTP/1.1\r\nHost: a\r\nAuthorization: ${basic(user, testPassword)}\r\n`;

const requestOf = (sql: string, more = ''): string => {
  const body = JSON.stringify([sql]);
  return `${headOf('POST /db/request')}${more}Content-Length: ${body.length}\r\n\r\n${body}`;
};

const connected = ({ port, certificate }: TestFront) =>
  connect({ host: '127.0.0.1', port, ca: certificate.ca });

const run = (front: TestFront, sql: string) =>
  front.send('POST', '/db/request', { user: 'admin', body: JSON.stringify([sql]) });

const inFlight = async ({ front }: TestFront, count: number): Promise<boolean> =>
  front
    .samples()
    .some(({ name, value }) => name === 'stockade_http_requests_in_flight' && value === count);

test('a pipelined write whose text is known overtakes none that has to be judged first', async (t) => {
  const front = await openTestFront(t);
  await run(front, 'CREATE TABLE t(a)');
  const known = "INSERT INTO t VALUES('known')";
  await run(front, known);
  const socket = connected(front);
  const last = requestOf('SELECT group_concat(a) FROM t', 'Connection: close\r\n');
  socket.write(requestOf("INSERT INTO t SELECT 'new'") + requestOf(known) + last);
  assert.match((await socket.toArray()).join(''), /\[\["known,new,known"\]\]/);
});

test('pipelined requests that still wait when their connection ends are not run, and hold nothing', async (t) => {
  const front = await openTestFront(t, { captures: true });
  await run(front, 'CREATE TABLE t(a)');
  const socket = connected(front);
  t.after(() => socket.destroy());
  // A stream of changes has no end.
  socket.resume().write(`${headOf('GET /db/changes')}\r\n${requestOf('INSERT INTO t VALUES(1)')}`);
  await eventually('the stream', () => inFlight(front, 1));
  socket.destroy();
  await eventually('no request', () => inFlight(front, 0));
  assert.match((await run(front, 'SELECT count(*) FROM t')).text, /\[\[0\]\]/);
  assert.deepEqual(front.faults, []);
});

test('a request that waits behind a stream is not run with rights that were taken away meanwhile', async (t) => {
  const front = await openTestFront(t, { captures: true });
  await run(front, 'CREATE TABLE t(a)');
  const allow = (perms: readonly string[]): void => {
    front.writeAuthFile(
      JSON.stringify([...testUsers, { ...testUsers[0], username: 'eve', perms }]),
    );
    front.front.cutOff(front.auth.reload());
  };
  allow(['changes', 'execute']);
  const socket = connected(front).on('error', () => undefined);
  t.after(() => socket.destroy());
  const body = '["INSERT INTO t VALUES(1)"]';
  const write = `${headOf('POST /db/execute', 'eve')}Content-Length: ${body.length}\r\n\r\n${body}`;
  let said = '';
  socket.on('data', (bytes: Buffer) => {
    said += bytes.toString();
  });
  socket.write(`${headOf('GET /db/changes', 'eve')}\r\n${write}`);
  await eventually('the stream', async () => said !== '' && (await inFlight(front, 1)));
  allow(['query']);
  await eventually('the denial', async () => said.includes('HTTP/1.1 403'));
  assert.match((await run(front, 'SELECT count(*) FROM t')).text, /\[\[0\]\]/);
});

test('DOS-08 requests up to the pipelining limit are served in order, and a flood is not parsed', async (t) => {
  const front = await openTestFront(t);
  let parsed = 0;
  front.front.server.on('request', () => {
    parsed += 1;
  });
  const flood = await openTls(t, front);
  assert.equal(await flood.status(getRequest('/readyz').repeat(300)), 0);
  assert.equal(parsed, pipelinedRequestsMax + 1);
  assert.equal(metricOf(front, 'http_requests_total'), 0);

  const numbers = Array.from({ length: pipelinedRequestsMax }, (_, at) => String(at));
  const { socket, closed } = await openTls(t, front);
  socket.end(numbers.map((number) => queryRequest(`SELECT ${number}`)).join(''));
  assert.deepEqual((await closed).match(/(?<=\[\[)\d+/g), numbers);
});
