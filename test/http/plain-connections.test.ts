// Connections that are served without Node's HTTP, and the moment in which Node takes them over.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect as connectTcp, createServer } from 'node:net';
import { test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import { answerBytesPerSecondMin, connectionCheckMs } from '#http/front-limits.ts';
import { Lulls } from '#http/lulls.ts';
import type { Sample } from '#http/metrics/exposition.ts';
import { fixedHeaders } from '#http/plain/fixed-headers.ts';
import { PlainConnections } from '#http/plain/plain-connections.ts';
import { headersTimeoutMs, keepAliveTimeoutMs, requestTimeoutMs } from '#limits.ts';
import { basic, openTestFront, type TestFront, testPassword } from './test-front.ts';

const credentials = `Authorization: ${basic('admin', testPassword)}\r\n`;

const query = (text: string, more = ''): string => {
  const body = JSON.stringify([text]);
  return `POST /db/query HTTP/1.1\r\nHost: a\r\n${credentials}${more}Content-Length: ${body.length}\r\n\r\n${body}`;
};

interface Talk {
  readonly socket: TLSSocket;
  /** What has been received up to `count` answers, or the end of the connection. */
  readonly answers: (count: number) => Promise<string>;
}

const talk = async ({ port, certificate }: TestFront): Promise<Talk> => {
  const socket = connect({ host: '127.0.0.1', port, ca: certificate.ca });
  let text = '';
  let closed = false;
  socket.on('data', (chunk: Buffer) => {
    text += chunk.toString();
  });
  socket.on('error', () => socket.destroy());
  socket.on('close', () => {
    closed = true;
  });
  await once(socket, 'secureConnect');
  const answers = async (count: number): Promise<string> => {
    while (!closed && text.split('HTTP/1.1 ').length <= count) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    // The last one may still be on its way.
    while (!closed && !/\}$/.test(text)) await new Promise((resolve) => setImmediate(resolve));
    return text;
  };
  return { socket, answers };
};

const valuesIn = (text: string): string[] =>
  [...text.matchAll(/"values":\[\[("?\w+"?)\]\]/g)].map(([, value = '']) => value);

test('a head and its body may come apart, and byte by byte', async (context) => {
  const front = await openTestFront(context);
  const { socket, answers } = await talk(front);
  const text = query('SELECT 7');
  const split = text.indexOf('["');
  socket.write(text.slice(0, split));
  for (const byte of text.slice(split)) {
    await new Promise((resolve) => socket.write(byte, resolve));
  }
  assert.deepEqual(valuesIn(await answers(1)), ['7']);
  socket.write(text);
  assert.deepEqual(valuesIn(await answers(2)), ['7', '7']);
  socket.destroy();
});

test('requests that come before the answer to the first are answered in order', async (context) => {
  const front = await openTestFront(context);
  const { socket, answers } = await talk(front);
  socket.write(query('SELECT 1'));
  await answers(1);
  socket.write(query('SELECT 2') + query('SELECT 3'));
  socket.write(query('SELECT 4'));
  assert.deepEqual(valuesIn(await answers(4)), ['1', '2', '3', '4']);
  const other = await talk(front);
  other.socket.write(query('SELECT 5'));
  other.socket.write(query('SELECT 6'));
  await new Promise((resolve) => setImmediate(resolve));
  other.socket.write(query('SELECT 7'));
  assert.deepEqual(valuesIn(await other.answers(3)), ['5', '6', '7']);
  socket.destroy();
  other.socket.destroy();
});

test('another route, and data again, on the same connection', async (context) => {
  const front = await openTestFront(context);
  const { socket, answers } = await talk(front);
  socket.write(query('SELECT 1'));
  await answers(1);
  socket.write(`GET /whoami HTTP/1.1\r\nHost: a\r\n${credentials}\r\n`);
  assert.match(await answers(2), /"admin"/);
  socket.write(query('SELECT 2'));
  assert.deepEqual(valuesIn(await answers(3)), ['1', '2']);
  socket.destroy();
});

const headersOf = (text: string): string[] =>
  text
    .slice(0, text.indexOf('\r\n\r\n'))
    .replace(/^(Date|X-Request-Id): .*$/gim, '$1')
    .split('\r\n')
    .toSorted();

test('answers have the same headers, whoever has read the request', async (context) => {
  const front = await openTestFront(context);
  for (const text of ['SELECT 1', 'ATTACH x']) {
    const plain = await talk(front);
    plain.socket.write(query(text));
    const byNode = await talk(front);
    byNode.socket.write(query(text, 'TE: trailers\r\n'));
    assert.deepEqual(headersOf(await plain.answers(1)), headersOf(await byNode.answers(1)));
    plain.socket.destroy();
    byNode.socket.destroy();
  }
});

test('a client that asks once is told, and shown, that the connection ends', async (context) => {
  const front = await openTestFront(context);
  const last = 'Connection: close\r\n';
  const plain = await talk(front);
  plain.socket.write(query('SELECT 1', last));
  const byNode = await talk(front);
  byNode.socket.write(query('SELECT 1', `${last}TE: trailers\r\n`));
  await Promise.all([once(plain.socket, 'end'), once(byNode.socket, 'end')]);
  const answer = await plain.answers(1);
  assert.deepEqual(valuesIn(answer), ['1']);
  assert.match(answer, /^Connection: close\r$/m);
  assert.deepEqual(headersOf(answer), headersOf(await byNode.answers(1)));
});

test('DOS-02 connections on which nothing, or half a request, comes are closed in time', async (context) => {
  let aheadMs = 0;
  const front = await openTestFront(context, {
    front: { nowMs: () => performance.now() + aheadMs },
  });
  const silent = await talk(front);
  const half = await talk(front);
  const used = await talk(front);
  half.socket.write(query('SELECT 1').slice(0, -3));
  used.socket.write(query('SELECT 1'));
  await used.answers(1);
  aheadMs = Math.max(headersTimeoutMs, keepAliveTimeoutMs);
  const [told] = await Promise.all([silent.answers(1), once(used.socket, 'close')]);
  assert.match(told, /^HTTP\/1\.1 408 /);
  aheadMs += requestTimeoutMs;
  assert.match(await half.answers(1), /^HTTP\/1\.1 408 /);
});

test('a connection may be used for as long as its last answer said', async (context) => {
  let nowMs = 0;
  const front = await openTestFront(context, { front: { nowMs: () => nowMs } });
  const used = await talk(front);
  const idle = await talk(front);
  idle.socket.write(query('SELECT 1'));
  await idle.answers(1);
  nowMs = keepAliveTimeoutMs / 2;
  used.socket.write(query('SELECT 1'));
  assert.match(await used.answers(1), /Keep-Alive: timeout=10,/);
  nowMs += keepAliveTimeoutMs;
  // It is looked at after the other one, whose next request is on its way.
  await once(idle.socket, 'close');
  used.socket.write(query('SELECT 2'));
  assert.deepEqual(valuesIn(await used.answers(2)), ['1', '2']);
  used.socket.destroy();
});

test('a request that came while the process stood still is answered, however long that was', async (context) => {
  let nowMs = 0;
  const front = await openTestFront(context, { front: { nowMs: () => nowMs } });
  const { socket, answers } = await talk(front);
  socket.write(query('SELECT 1'));
  await answers(1);
  socket.write(query('SELECT 2'));
  // It has left. Nothing is read before idle connections are due to be looked at.
  nowMs = 2 * keepAliveTimeoutMs;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, connectionCheckMs);
  assert.deepEqual(valuesIn(await answers(2)), ['1', '2']);
  socket.destroy();
});

test('DOS-09 an answer that is taken slowly, but not too slowly, comes whole', async (context) => {
  let aheadMs = 0;
  const front = await openTestFront(context, {
    front: { nowMs: () => performance.now() + aheadMs },
  });
  const slow = await talk(front);
  slow.socket.write(query('SELECT 1'));
  await slow.answers(1);
  const idle = await talk(front);
  idle.socket.write(query('SELECT 1'));
  await idle.answers(1);
  // More than the kernel holds for a connection.
  const bytes = 14 * 1024 * 1024;
  slow.socket.pause();
  slow.socket.write(query(`SELECT hex(zeroblob(${bytes / 2}))`));
  // The clock goes on when the answer has begun to leave, not before.
  const isUnderWay = ({ name, value }: Sample): boolean =>
    name === 'stockade_http_requests_in_flight' && value > 0;
  while (front.backend.calls.read < 3 || front.front.samples().some(isUnderWay)) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  aheadMs = (3 / 4) * (bytes / answerBytesPerSecondMin) * 1000;
  // It is looked at after the slow one.
  await once(idle.socket, 'close');
  let taken = 0;
  slow.socket.on('data', (chunk: Buffer) => {
    taken += chunk.length;
    if (taken > bytes) slow.socket.destroy();
  });
  slow.socket.resume();
  await once(slow.socket, 'close');
  assert.ok(taken > bytes, `${taken} bytes`);
});

test('the last request that a connection may bring is told so', async (context) => {
  const plain = new PlainConnections({
    nowMs: () => performance.now(),
    answerMsMax: 10_000,
    requestsMax: 2,
    lulls: new Lulls(() => 0),
    refuseSlow: (socket) => socket.destroy(),
  });
  const headers = fixedHeaders(['Content-Length', '2']);
  plain.serveWith((_request, answer, body) => {
    answer.send(200, headers, [], [body]);
    return true;
  });
  const server = createServer((socket) => plain.arrived(socket, () => socket.destroy()));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => server.close());
  const socket = connectTcp((server.address() as AddressInfo).port, '127.0.0.1');
  const request = 'POST /a HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab';
  socket.write(request);
  const [first] = (await once(socket, 'data')) as [Buffer];
  assert.match(first.toString(), /Connection: keep-alive\r\nKeep-Alive: timeout=10, max=2\r\n/);
  socket.write(request);
  const [second] = (await once(socket, 'data')) as [Buffer];
  assert.match(second.toString(), /Connection: close\r\n\r\nab$/);
  await once(socket, 'close');
});

test('who closes its half of the connection behind a request is answered, then closed', async (context) => {
  const front = await openTestFront(context);
  // The first one waits for a hash, the second does not.
  for (const value of ['7', '8']) {
    const { socket, answers } = await talk(front);
    socket.end(query(`SELECT ${value}`));
    assert.deepEqual(valuesIn(await answers(2)), [value]);
  }
});
