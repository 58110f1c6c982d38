// Input that costs by the object: chunks, TLS records, pipelined requests and WebSocket frames.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect, Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { WebSocket } from 'ws';
import { FrameBoundaries } from '#http/connections/frame-boundaries.ts';
import { socketLoginFramesMax } from '#http/limits.ts';
import { LoginLimiter } from '#security/auth/login-limiter.ts';
import { newUser } from '#test/e2e/support/token-users.ts';
import { until } from '#test/replication/transport/nodes.ts';
import { RawTls, recordType } from '#test/security/tls/raw-tls.ts';
import { framings, requestHead } from '../../../tools/fuzz/framing.ts';
import { openTls } from '../raw-client.ts';
import { openTestApiServer, testCertificate } from '../test-api-server.ts';

const ada = newUser('ada', { perms: ['all'] });
const token = ada.bearer.slice('Bearer '.length);

const open = async (t: TestContext, accountBytes = 4 * 2 ** 20) => {
  const tls = { ...testCertificate(), requestCert: true, rejectUnauthorized: false };
  const apiServer = { accountBytes, tls };
  const api = await openTestApiServer(t, { authFile: JSON.stringify([ada.entry]), apiServer });
  const { server } = api.apiServer;
  const accepted: Socket[] = [];
  server.on('secureConnection', (socket) => accepted.push(socket));
  const dial = async (bearer: string, localAddress = '127.0.0.1') => {
    const socket = connect({ host: '127.0.0.1', port: api.port, localAddress });
    const client = await openTls(t, api, { socket });
    assert.equal(await client.status(requestHead('GET /v2', bearer)), 200);
    return client;
  };
  const crowd = (bearer: string) =>
    Promise.all(Array.from({ length: 40 }, () => dial(bearer, '127.0.0.2')));
  const bytesRead = (): number => accepted.reduce((sum, socket) => sum + socket.bytesRead, 0);
  return { port: api.port, server, accepted, dial, crowd, bytesRead };
};

// Each input costs about a quarter of its budget or more, and a turn may exceed that by two reads.
for (const [who, bearer, framing, inputsMax] of [
  ['without a login', '', 'pipelined chunks', 4],
  ['of one user', token, 'pipelined requests', 7],
] as const) {
  test(`DOS-22 connections ${who} share one budget in a turn, and addresses take turns`, async (t) => {
    // All requests must fit. A connection that is closed for its memory is read, but costs nothing.
    const { server, dial, crowd, bytesRead } = await open(t, 64 * 2 ** 20);
    const [clients, other] = [await crowd(bearer), await dial(bearer)];
    const input = framings[framing](bearer, 0);
    const reached = new Set<Socket>();
    server.on('request', ({ socket }) => reached.add(socket));
    for (const { socket } of clients) socket.write(input);
    const status = other.status(requestHead('GET /readyz', ''));
    for (let before = bytesRead(); reached.size <= clients.length; before = bytesRead()) {
      await nextTurn();
      assert.ok(
        bytesRead() - before < inputsMax * input.length,
        `${bytesRead() - before} bytes in a turn`,
      );
    }
    assert.equal(await status, 200);
    const place = [...reached].findIndex(({ remoteAddress }) => remoteAddress === '127.0.0.1');
    assert.ok(place < 10, `${place} connections came first`);
  });
}

test('DOS-22 the tiny TLS records of a user are read in turns too', async (t) => {
  const { port, bytesRead } = await open(t);
  using client = RawTls.dial(port);
  await client.handshakeAsClient(undefined);
  client.send(recordType.data, Buffer.from(requestHead('GET /v2', token)));
  await client.receive(recordType.data);
  const total = bytesRead() + 20_000;
  client.send(recordType.data, Buffer.alloc(20_000, '\n'), 1);
  for (let before = bytesRead(); before < total; before = bytesRead()) {
    await nextTurn();
    assert.ok(bytesRead() - before < 8000, `${bytesRead() - before} records in a turn`);
  }
});

test('DOS-22 pipelined requests without a login share their memory, and the greediest address loses', async (t) => {
  const { server, accepted, dial, crowd } = await open(t);
  const [other, clients] = [await dial(''), await crowd('')];
  const parsed = new Map<Socket, number>();
  server.on('request', ({ socket }) => parsed.set(socket, (parsed.get(socket) ?? 0) + 1));
  for (const { socket } of [other, ...clients])
    socket.pause().write(requestHead('GET /console/console.js', '').repeat(60));
  await until('all have arrived', () =>
    accepted.every((one) => one.destroyed || parsed.get(one) === 60),
  );
  assert.ok(accepted.filter(({ destroyed }) => !destroyed).length < 10);
  assert.equal(accepted[0]?.destroyed, false);
});

test('uploads in small chunks arrive whole and in few buffers, however many a connection sends', async (t) => {
  const { server, dial } = await open(t);
  const client = await dial('');
  let buffers = 0;
  server.on('request', (request: IncomingMessage) => {
    queueMicrotask(() => {
      buffers = Math.max(buffers, Reflect.get(request, 'readableBuffer').length);
    });
  });
  const head = requestHead('POST /db/query', token, 'Transfer-Encoding: chunked\r\n');
  const texts: string[] = [];
  for (const sizes of [[1], [1], [1], [16], [1, 255, 256, 3, 2048, 5000]]) {
    const text = Array.from({ length: sizes.at(-1) === 1 ? 250 : 20_000 }, (_, at) => at).join('');
    let request = head;
    for (let rest = `["SELECT '${text}' AS a"]`, at = 0; rest !== ''; at++) {
      const chunk = rest.slice(0, sizes[at % sizes.length]);
      request += `${chunk.length.toString(16)}\r\n${chunk}\r\n`;
      rest = rest.slice(chunk.length);
    }
    texts.push(text);
    client.socket.write(`${request}0\r\n\r\n`);
  }
  client.socket.write(requestHead('GET /v2', token, 'Connection: close\r\n'));
  assert.deepEqual((await client.closed).match(/(?<=\[\[")\d+/g), texts);
  assert.ok(buffers > 0 && buffers < 50, `${buffers} buffers`);
});

test('DOS-22 a WebSocket gets few frames before its login, and none after its end', async (t) => {
  const { dial, accepted } = await open(t);
  const { mock } = t.mock.method(WebSocket.prototype, 'emit');
  const countOf = (event: string) =>
    mock.calls.filter((call) => call.arguments[0] === event).length;
  const anonymous = await dial('');
  anonymous.socket.write(framings.pongs('', 0), 'latin1');
  assert.match(await anonymous.closed, /Too much was sent before logging in/);
  assert.equal(countOf('pong'), socketLoginFramesMax + 1);

  (await dial('')).socket.write(framings.pings(token, 0), 'latin1');
  while (countOf('ping') < 100) await nextTurn();
  await once(accepted[1]?.destroy() ?? assert.fail(), 'close');
  const pings = countOf('ping');
  await until('ws has closed both', () => countOf('close') === 2);
  assert.equal(countOf('ping'), pings);
});

test('DOS-22 a short message does not keep its whole TLS record in memory', async (t) => {
  const { socket } = await (await open(t)).dial('');
  const { mock } = t.mock.method(Buffer.prototype, 'toString');
  const isRequest = (text: unknown) => String(text).startsWith('{"type":"request"');
  const parsed = () => mock.calls.find((call: { result: unknown }) => isRequest(call.result))?.this;
  socket.write(framings['small messages'](token, 0), 'latin1');
  await until('a request is parsed', () => parsed() !== undefined);
  const { buffer, length } = parsed() as Buffer;
  assert.equal(buffer.byteLength, length);
});

test('DOS-22 a login stops waiting when its connection closes', { timeout: 60_000 }, async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const limiter = new LoginLimiter(() => 0);
  const attempt = { source: 'a', user: 'ada', connection: new Socket() };
  assert.equal((await limiter.acquire(attempt)).kind, 'granted');
  const waiting = limiter.acquire(attempt);
  attempt.connection.destroy();
  assert.equal((await waiting).kind, 'refused');
});

test('the ends of frames are found wherever their input is cut', async () => {
  const headers = ['8180', '0105', '89fd', '81fe0100', '81ff0000000000010001'];
  const restBytes = [4, 5, 4 + 125, 4 + 256, 4 + 65_537];
  const frames = headers.map((hex, at) =>
    Buffer.concat([Buffer.from(hex, 'hex'), Buffer.alloc(restBytes[at] ?? 0, 0xff)]),
  );
  const property = fc.property(
    fc.shuffledSubarray(frames),
    fc.integer({ min: 1, max: 300 }),
    (sent, step) => {
      const input = Buffer.concat(sent);
      const boundaries = new FrameBoundaries();
      const lengths: number[] = [];
      for (let start = 0, offset = 0; offset < input.length;) {
        offset += boundaries.advance(input.subarray(offset, offset + step));
        if (!boundaries.isComplete) continue;
        lengths.push(offset - start);
        start = offset;
      }
      assert.deepEqual(
        lengths,
        sent.map(({ length }) => length),
      );
    },
  );
  await fc.assert(property, { seed: 1, examples: [[frames, 1]] });
});
