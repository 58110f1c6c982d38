// A client that is refused during an upload receives the error, and the rest of its body is
// discarded for a bounded time.
import assert from 'node:assert/strict';
import { IncomingMessage } from 'node:http';
import { Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect, type TLSSocket } from 'node:tls';
import {
  unreadBodyMsMax,
  unreadBurstBytes,
  unreadBytesPerMs,
  unreadRefillBytesPerMs,
} from '#http/limits.ts';
import { BodyDiscarder } from '#http/plugins/bodies.ts';
import { eventually } from '#test/harness/wait.ts';
import { basic, openTestApiServer, testPassword } from '#test/http/test-api-server.ts';

/** A client that announced an oversized body and was refused before sending it. */
const openRefusedUpload = async (
  t: TestContext,
  bytes: number,
): Promise<{ readonly socket: TLSSocket; readonly sinceMs: number }> => {
  const apiServer = await openTestApiServer(t, { apiServer: { bodyBytesMax: 1024 * 1024 } });
  const socket = connect({ host: '127.0.0.1', port: apiServer.port, ca: apiServer.certificate.ca });
  t.after(() => socket.destroy());
  let output = '';
  socket.on('data', (chunk: Buffer) => {
    output += chunk.toString();
  });
  const sinceMs = performance.now();
  socket.write(
    `POST /db/execute HTTP/1.1\r\nHost: a\r\nAuthorization: ${basic('admin', testPassword)}\r\n` +
      `Content-Length: ${bytes}\r\n\r\n`,
  );
  await eventually('it is refused', async () => output.includes('body_too_large'));
  return { socket, sinceMs };
};

test('the rest of a refused body is read, so that no reset overtakes the response', async (t) => {
  const body = Buffer.alloc(3 * 1024 * 1024, 0x20);
  for (;;) {
    const { socket, sinceMs } = await openRefusedUpload(t, body.length);
    const fault = await new Promise<Error | null | undefined>((resolve) => {
      socket.on('error', resolve);
      socket.write(body, resolve);
    });
    // If this process was paused past the time limit, the attempt is inconclusive.
    if (fault && performance.now() - sinceMs >= unreadBodyMsMax) continue;
    assert.equal(fault ?? undefined, undefined);
    return;
  }
});

test('DOS-04 a client that keeps sending is disconnected', async (t) => {
  const { socket } = await openRefusedUpload(t, 999_999_999);
  socket.on('error', () => undefined);
  await eventually('it is disconnected', async () => {
    if (!socket.destroyed) socket.write(' ');
    return socket.destroyed;
  });
});

test('BIG-01 discarding a body yields to the event loop between chunks', async () => {
  const message = new IncomingMessage(new Socket());
  for (let chunk = 0; chunk < 10; chunk++) message.push(Buffer.alloc(unreadBytesPerMs));
  message.complete = true;
  message.push(null);
  const discarded = new Promise<void>((resolve) =>
    new BodyDiscarder(() => 0).discard(message, 'eve', resolve),
  );
  await new Promise((resolve) => setImmediate(resolve));
  assert.ok(message.readableLength >= 7 * unreadBytesPerMs);
  await discarded;
});

test('after a flood, the bodies of that user are discarded slowly for a while', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  let now = 0;
  const discarder = new BodyDiscarder(() => now);
  const pauseMsAfter = (bytes: number, user = 'eve'): number => {
    const message = new IncomingMessage(new Socket());
    discarder.discard(message, user, () => undefined);
    message.emit('data', Buffer.allocUnsafe(bytes));
    let ms = 0;
    for (; message.isPaused(); ms++) t.mock.timers.tick(1);
    message.emit('close');
    return ms;
  };
  assert.equal(pauseMsAfter(unreadBurstBytes), 1);
  assert.equal(pauseMsAfter(unreadBytesPerMs), unreadBytesPerMs / unreadRefillBytesPerMs);
  assert.equal(pauseMsAfter(unreadBytesPerMs, 'ada'), 1);
  now += 1000;
  assert.equal(pauseMsAfter(unreadBytesPerMs), 1);
});
