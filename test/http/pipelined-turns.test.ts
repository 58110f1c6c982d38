// Requests that are sent on one connection without waiting for answers, byte by byte over TLS.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { eventually } from '../e2e/cluster.ts';
import { basic, openTestFront, type TestFront, testPassword } from './test-front.ts';

const headOf = (line: string): string =>
  `${line} HTTP/1.1\r\nHost: a\r\nAuthorization: ${basic('admin', testPassword)}\r\n`;

const requestOf = (sql: string, more = ''): string => {
  const body = JSON.stringify([sql]);
  return `${headOf('POST /db/request')}${more}Content-Length: ${body.length}\r\n\r\n${body}`;
};

const connected = ({ port, certificate }: TestFront) =>
  connect({ host: '127.0.0.1', port, ca: certificate.ca });

const run = (front: TestFront, sql: string) =>
  front.send('POST', '/db/request', { user: 'admin', body: JSON.stringify([sql]) });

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
  const inFlight = async (count: number): Promise<boolean> =>
    front.front
      .samples()
      .some(({ name, value }) => name === 'stockade_http_requests_in_flight' && value === count);
  const socket = connected(front);
  t.after(() => socket.destroy());
  // A stream of changes has no end.
  socket.resume().write(`${headOf('GET /db/changes')}\r\n${requestOf('INSERT INTO t VALUES(1)')}`);
  await eventually('both requests', () => inFlight(2));
  socket.destroy();
  await eventually('no request', () => inFlight(0));
  assert.match((await run(front, 'SELECT count(*) FROM t')).text, /\[\[0\]\]/);
  assert.deepEqual(front.faults, []);
});
