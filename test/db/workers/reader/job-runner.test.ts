// The order of a reader's jobs, over a real socket whose peer temporarily stops reading.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { Channel } from '#base/ipc/channel.ts';
import { JobRunner } from '#db/workers/reader/job-runner.ts';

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
  const service = { large: () => Buffer.alloc(largeBytes), quick: () => 0, long: () => 0 };
  reader.serve(service, {
    schedule: ({ method, run }) => {
      const work = (): void => {
        done.push(method);
        run();
      };
      runner.enqueue(() => method !== 'long', work);
    },
  });
  const calls = apiServer.remote<typeof service>();
  const responses = [calls.large(), calls.quick(), calls.long(), calls.quick()];
  socket.pause();
  while (done.length < 2) await new Promise((resolve) => setImmediate(resolve));
  for (let turn = 0; turn < 100; turn++) await new Promise((resolve) => setImmediate(resolve));
  assert.deepEqual(done, ['large', 'quick', 'end']);
  socket.resume();
  await Promise.all(responses);
  assert.deepEqual(done, ['large', 'quick', 'end', 'long', 'quick', 'end']);
});
