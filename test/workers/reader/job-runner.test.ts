// The order of a reader's jobs, over a real socket whose peer temporarily stops reading.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { bytesCodec, Channel, emptyCodec, type Method } from '#ipc/channel.ts';
import { JobRunner } from '#workers/reader/job-runner.ts';

const large: Method<undefined, Uint8Array> = { kind: 1, request: emptyCodec, reply: bytesCodec };
const quick: Method<undefined, undefined> = { kind: 2, request: emptyCodec, reply: emptyCodec };
const long: Method<undefined, undefined> = { kind: 3, request: emptyCodec, reply: emptyCodec };

/** Larger than the kernel's socket buffer. */
const largeBytes = 32 * 1024 * 1024;

test('a possibly slow job starts only after an earlier large reply is sent, and order is preserved', async (t) => {
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [other] = (await once(server, 'connection')) as [Socket];
  t.after(() => {
    socket.destroy();
    other.destroy();
    server.close();
  });
  const options = { frameBytesMax: 2 * largeBytes, onClose: () => undefined };
  const apiServer = new Channel(socket, options);
  const reader: Channel = new Channel(other, { ...options, onBatchEnd: () => runner.run() });
  const done: string[] = [];
  const runner = new JobRunner(reader, (work) => {
    work();
    done.push('end');
  });
  const serve = <Reply>(method: Method<undefined, Reply>, name: string, response: Reply): void => {
    reader.serve(method, (_request, reply) => {
      const work = (): void => {
        done.push(name);
        reply(response);
      };
      runner.enqueue(() => name !== 'long', work);
    });
  };
  serve(large, 'large', Buffer.alloc(largeBytes));
  serve(quick, 'quick', undefined);
  serve(long, 'long', undefined);
  const responses = [
    apiServer.request(large, undefined),
    apiServer.request(quick, undefined),
    apiServer.request(long, undefined),
    apiServer.request(quick, undefined),
  ];
  socket.pause();
  while (done.length < 2) await new Promise((resolve) => setImmediate(resolve));
  for (let turn = 0; turn < 100; turn++) await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(done, ['large', 'quick', 'end']);
  socket.resume();
  await Promise.all(responses);
  assert.deepEqual(done, ['large', 'quick', 'end', 'long', 'quick', 'end']);
});
