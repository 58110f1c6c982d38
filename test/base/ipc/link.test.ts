// Links and IPC channels over real sockets: framing, batching, limits and disconnection.
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { Channel } from '#base/ipc/channel.ts';
import { Link } from '#base/ipc/link.ts';
import { watchLiveness } from '#base/ipc/liveness.ts';

/** A connected pair of real sockets, destroyed after the test. */
const socketPair = async (t: TestContext): Promise<[Socket, Socket]> => {
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const left = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [right] = (await once(server, 'connection')) as [Socket];
  t.after(() => {
    left.destroy();
    right.destroy();
    server.close();
  });
  return [left, right];
};

const collectFrames = (
  socket: Socket,
  frameBytesMax: number,
): { frames: string[]; closed: Promise<Error | undefined>; batches: () => number } => {
  const frames: string[] = [];
  let batches = 0;
  const closed = new Promise<Error | undefined>((resolve) => {
    new Link(socket, {
      frameBytesMax,
      onFrame: (payload) => frames.push(payload.toString()),
      onBatchEnd: () => {
        batches += 1;
      },
      onClose: resolve,
    });
  });
  return { frames, closed, batches: () => batches };
};

const ignore = { frameBytesMax: 1024, onFrame: () => undefined, onClose: () => undefined };

test('frames sent in one turn arrive in order and leave in one write', async (t) => {
  const [left, right] = await socketPair(t);
  const { frames, closed } = collectFrames(right, 1024);
  let writes = 0;
  const link = new Link(
    {
      write: (bytes: Buffer) => {
        writes += 1;
        return left.write(bytes);
      },
      writableLength: 0,
      on: left.on.bind(left),
      destroy: () => left.destroy(),
    },
    ignore,
  );
  for (let request = 1; request <= 100; request++) {
    link.send(Buffer.from(`a${request}`));
  }
  await new Promise((resolve) => setImmediate(resolve));
  left.end();
  assert.equal(await closed, undefined);
  assert.equal(writes, 1);
  assert.equal(frames.length, 100);
  assert.deepEqual(frames[41], 'a42');
});

test('a frame that arrives byte by byte is reassembled', async (t) => {
  const [left, right] = await socketPair(t);
  right.setNoDelay(true);
  left.setNoDelay(true);
  const { frames, closed } = collectFrames(right, 1024);
  const frame = Buffer.concat([Buffer.from([5, 0, 0, 0]), Buffer.from('hello')]);
  for (const byte of frame) {
    await new Promise((resolve) => left.write(Buffer.from([byte]), resolve));
  }
  left.end();
  await closed;
  assert.deepEqual(frames, ['hello']);
});

test('large and small frames are reassembled across any chunk boundary', async () => {
  const sizes = [0, 1, 70_000, 3, 0, 200];
  const texts = sizes.map((size, at) => String(at).repeat(size));
  const encoded = Buffer.concat(
    texts.map((text) => {
      const header = Buffer.alloc(4);
      header.writeUInt32LE(text.length);
      return Buffer.concat([header, Buffer.from(text)]);
    }),
  );
  for (const step of [1, 2, 3, 4, 5, 7, 11, 4096, 65_536, encoded.length]) {
    const stream = Object.assign(new EventEmitter(), {
      writableLength: 0,
      write: () => true,
      destroy: () => {},
    });
    const frames: string[] = [];
    let batches = 0;
    let batchedFrames = 0;
    new Link(stream, {
      frameBytesMax: 100_000,
      onFrame: (payload) => frames.push(payload.toString()),
      onBatchEnd: () => {
        batches += 1;
        assert.ok(frames.length > batchedFrames, 'a batch has a frame');
        batchedFrames = frames.length;
      },
      onClose: () => undefined,
    });
    for (let at = 0; at < encoded.length; at += step) {
      stream.emit('data', encoded.subarray(at, at + step));
    }
    assert.deepEqual(frames, texts, `cut every ${step} bytes`);
    assert.equal(batchedFrames, frames.length);
    assert.ok(batches > 0);
  }
});

test('an oversized length closes the link before the payload is read', async (t) => {
  const [left, right] = await socketPair(t);
  const { frames, closed } = collectFrames(right, 1024);
  left.write(Buffer.from([0xff, 0xff, 0xff, 0xff, 1, 1, 0, 0, 0]));
  assert.match(String((await closed)?.message), /4294967295 bytes exceeds 1024/);
  assert.equal(frames.length, 0);
});

const channelPair = async (t: TestContext): Promise<[Channel, Channel, Socket]> => {
  const [left, right] = await socketPair(t);
  const options = { frameBytesMax: 1024 * 1024, onClose: () => undefined };
  return [new Channel(left, options), new Channel(right, options), right];
};

test('replies reach their callers in any order', async (t) => {
  const [caller, server] = await channelPair(t);
  const waiting: (() => void)[] = [];
  const service = {
    double: (n: number) =>
      new Promise<number>((reply) => {
        waiting.push(() => reply(n * 2));
        if (waiting.length === 3) for (const respond of waiting.reverse()) respond();
      }),
  };
  server.serve(service);
  const { double } = caller.remote<typeof service>();
  assert.deepEqual(await Promise.all([1, 2, 3].map(double)), [2, 4, 6]);
});

test('calls and one-way messages start in the order in which they were sent', async (t) => {
  const [caller, server] = await channelPair(t);
  const seen: number[] = [];
  const service = { note: (n: number) => seen.push(n) };
  server.serve(service);
  const [calls, notify] = [caller.remote<typeof service>(), caller.notifier<typeof service>()];
  void calls.note(1);
  notify.note(2);
  await calls.note(3);
  assert.deepEqual(seen, [1, 2, 3]);
});

test('numbers and bytes arrive exactly, and undefined properties are omitted', async (t) => {
  const [caller, server] = await channelPair(t);
  const service = { echo: (value: unknown) => value };
  server.serve(service);
  const { echo } = caller.remote<typeof service>();
  const numbers = [Number.MAX_SAFE_INTEGER, 0.1, Number.POSITIVE_INFINITY, 2n ** 63n - 1n];
  for (const value of [undefined, null, numbers, { bytes: Buffer.alloc(300_000, 1) }, '😀']) {
    assert.deepEqual(await echo(value), value);
  }
  assert.deepEqual(await echo({ absent: undefined }), {});
});

test('text arrives exactly at any length, except that a lone surrogate is replaced', async (t) => {
  const [caller, server] = await channelPair(t);
  const service = { echo: (text: string) => text };
  server.serve(service);
  const { echo } = caller.remote<typeof service>();
  for (const padding of ['', 'x'.repeat(100), 'é'.repeat(70_000)]) {
    assert.equal(await echo(`\0${padding}\ufeff😀`), `\0${padding}\ufeff😀`);
    assert.equal(await echo(`${padding}\ud800`), `${padding}\ufffd`);
  }
});

test('objects keep their fields among many shapes, and after one that cannot be sent', async (t) => {
  const [caller, server] = await channelPair(t);
  const service = { echo: (value: unknown) => value };
  server.serve(service);
  const { echo } = caller.remote<typeof service>();
  assert.throws(() => echo({ count: 2n ** 70n }), RangeError);
  const shapes = Array.from({ length: 300 }, (_, at) => ({
    count: at,
    [`field${at % 100}`]: [{ [`inner${at % 7}`]: Buffer.from([at]) }, 64 + at],
  }));
  for (const values of [[{ count: 1n }], shapes, [shapes], shapes.toReversed()]) {
    assert.deepEqual(await Promise.all(values.map(echo)), values);
  }
});

test('a portable channel sends standard MessagePack maps', async (t) => {
  const [left, right] = await socketPair(t);
  const channel = new Channel(left, { ...ignore, isPortable: true });
  channel.notifier<{ m(value: object): void }>().m({ a: 100, b: undefined });
  const [bytes] = (await once(right, 'data')) as [Buffer];
  assert.equal(bytes.toString('latin1', 4), '\x82\xa6method\xa1m\xa7request\x81\xa1a\x64');
});

test('a call rejects with the CodedError of its handler, or if it has none', async (t) => {
  const [caller, server] = await channelPair(t);
  const details = { hint: 'Try again.', applied: 'unknown' } as const;
  const error = new CodedError('timeout', 'too slow', { ...details, cause: new Error('local') });
  const service = { now: () => assert.fail(error), later: () => Promise.reject(error) };
  server.serve(service);
  const calls = caller.remote<typeof service & { toString(): string }>();
  const expected = { name: 'CodedError', code: 'timeout', message: 'too slow', details };
  await assert.rejects(calls.now(), expected);
  await assert.rejects(calls.later(), expected);
  await assert.rejects(calls.toString(), { code: 'not_ready' });
});

test('running and later calls reject if the other side dies', async (t) => {
  const [caller, server, socket] = await channelPair(t);
  const service = { hang: () => new Promise(() => socket.destroy()) };
  server.serve(service);
  const { hang } = caller.remote<typeof service>();
  await assert.rejects(hang(), /has exited/);
  assert.equal(caller.closed, true);
  await assert.rejects(hang(), /has exited/);
});

test('a gathering link flushes when idle, when full or after 32 turns', async () => {
  /** Sends one frame per turn and returns the number of frames in each write. */
  const batchesOf = async (turns: number, frameBytes: number): Promise<readonly number[]> => {
    const batches: number[] = [];
    const write = (bytes: Buffer): boolean => batches.push(bytes.length / frameBytes) > 0;
    const stream = Object.assign(new EventEmitter(), { writableLength: 0, write, destroy() {} });
    const link = new Link(stream, { ...ignore, gathers: true });
    for (let turn = 0; turn < turns + 2; turn++) {
      if (turn < turns) link.send(Buffer.alloc(frameBytes - 4));
      await new Promise((resolve) => setImmediate(resolve));
    }
    return batches;
  };
  assert.deepEqual(await batchesOf(1, 100), [1]);
  assert.deepEqual(await batchesOf(10, 100), [10]);
  assert.deepEqual(await batchesOf(40, 100), [32, 8]);
  assert.deepEqual(await batchesOf(7, 8192), [3, 3, 1]);
});

test('a call on an already closed stream rejects', async (t) => {
  const [left] = await socketPair(t);
  await once(left.destroy(), 'close');
  const channel = new Channel(left, { frameBytesMax: 1024, onClose: () => undefined });
  await assert.rejects(channel.remote<{ ping(): void }>().ping(), /has exited/);
});

test('only an unresponsive child is reported, and only once', async (t) => {
  const [left, right] = await socketPair(t);
  const options = { frameBytesMax: 1024, onClose: () => undefined };
  const [node, child] = [new Channel(left, options), new Channel(right, options)];
  const service = { ping: () => undefined };
  child.serve(service);
  const { ping } = node.remote<typeof service>();
  t.mock.timers.enable({ apis: ['setInterval', 'setTimeout'] });
  const onSilent = t.mock.fn();
  // No process has this ID, so all time counts.
  watchLiveness(0, ping, 3000, onSilent);
  for (let poll = 0; poll < 10; poll += 1) {
    t.mock.timers.tick(1000);
    await ping();
    await new Promise((resolve) => setImmediate(resolve));
  }
  t.mock.timers.tick(1000);
  t.mock.timers.tick(3000);
  assert.equal(onSilent.mock.callCount(), 0);
  t.mock.timers.tick(1000);
  t.mock.timers.tick(1000);
  assert.equal(onSilent.mock.callCount(), 1);
});
