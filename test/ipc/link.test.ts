// Links and IPC channels over real sockets: framing, batching, limits and disconnection.
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import {
  bytesCodec,
  Channel,
  type ChannelEvent,
  emptyCodec,
  jsonCodec,
  type Method,
} from '#ipc/channel.ts';
import { Link } from '#ipc/link.ts';
import { watchLiveness } from '#ipc/liveness.ts';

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

interface Received {
  readonly kind: number;
  readonly request: number;
  readonly text: string;
}

const collectFrames = (
  socket: Socket,
  frameBytesMax: number,
): { frames: Received[]; closed: Promise<Error | undefined>; batches: () => number } => {
  const frames: Received[] = [];
  let batches = 0;
  const closed = new Promise<Error | undefined>((resolve) => {
    new Link(socket, {
      frameBytesMax,
      onFrame: ({ kind, request, payload }) => {
        frames.push({ kind, request, text: payload.toString() });
      },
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
    link.send(7, request, Buffer.from('a'), Buffer.from(String(request)));
  }
  await new Promise((resolve) => setImmediate(resolve));
  left.end();
  assert.equal(await closed, undefined);
  assert.equal(writes, 1);
  assert.equal(frames.length, 100);
  assert.deepEqual(frames[41], { kind: 7, request: 42, text: 'a42' });
});

test('a frame that arrives byte by byte is reassembled', async (t) => {
  const [left, right] = await socketPair(t);
  right.setNoDelay(true);
  left.setNoDelay(true);
  const { frames, closed } = collectFrames(right, 1024);
  const frame = Buffer.concat([Buffer.from([10, 0, 0, 0, 3, 9, 0, 0, 0]), Buffer.from('hello')]);
  for (const byte of frame) {
    await new Promise((resolve) => left.write(Buffer.from([byte]), resolve));
  }
  left.end();
  await closed;
  assert.deepEqual(frames, [{ kind: 3, request: 9, text: 'hello' }]);
});

test('large and small frames are reassembled across any chunk boundary', async () => {
  const sizes = [0, 1, 70_000, 3, 0, 200];
  const texts = sizes.map((size, at) => String(at).repeat(size));
  const encoded = Buffer.concat(
    texts.map((text, at) => {
      const header = Buffer.alloc(9);
      header.writeUInt32LE(text.length + 5);
      header[4] = at;
      header.writeUInt32LE(at + 1, 5);
      return Buffer.concat([header, Buffer.from(text)]);
    }),
  );
  for (const step of [1, 2, 3, 4, 5, 7, 11, 4096, 65_536, encoded.length]) {
    const stream = Object.assign(new EventEmitter(), {
      writableLength: 0,
      write: () => true,
      destroy: () => {},
    });
    const frames: Received[] = [];
    let batches = 0;
    let batchedFrames = 0;
    new Link(stream, {
      frameBytesMax: 100_000,
      onFrame: ({ kind, request, payload }) =>
        frames.push({ kind, request, text: payload.toString() }),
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
    assert.deepEqual(
      frames,
      texts.map((text, at) => ({ kind: at, request: at + 1, text })),
      `cut every ${step} bytes`,
    );
    assert.equal(batchedFrames, frames.length);
    assert.ok(batches > 0);
  }
});

test('an oversized length closes the link before the payload is read', async (t) => {
  const [left, right] = await socketPair(t);
  const { frames, closed } = collectFrames(right, 1024);
  left.write(Buffer.from([0xff, 0xff, 0xff, 0xff, 1, 1, 0, 0, 0]));
  assert.match(String((await closed)?.message), /4294967295 bytes is outside 5\.\.1024/);
  assert.equal(frames.length, 0);
});

test('a length shorter than the header closes the link', async (t) => {
  const [left, right] = await socketPair(t);
  const { closed } = collectFrames(right, 1024);
  left.write(Buffer.from([4, 0, 0, 0, 1, 1, 0, 0, 0]));
  assert.match(String((await closed)?.message), /a frame of 4 bytes/);
});

const double: Method<{ n: number }, { n: number }> = {
  kind: 1,
  request: jsonCodec(),
  reply: jsonCodec(),
};
const neverReplies: Method<Uint8Array, Uint8Array> = {
  kind: 2,
  request: bytesCodec,
  reply: bytesCodec,
};
const textEvent: ChannelEvent<string> = { kind: 3, value: jsonCodec() };

const channelPair = async (t: TestContext): Promise<[Channel, Channel, Socket]> => {
  const [left, right] = await socketPair(t);
  const options = { frameBytesMax: 1024 * 1024, onClose: () => undefined };
  return [new Channel(left, options), new Channel(right, options), right];
};

test('replies reach their callers in any order', async (t) => {
  const [caller, server] = await channelPair(t);
  const waiting: (() => void)[] = [];
  server.serve(double, ({ n }, reply) => {
    waiting.push(() => reply({ n: n * 2 }));
    if (waiting.length === 3) for (const respond of waiting.reverse()) respond();
  });
  const responses = await Promise.all([1, 2, 3].map((n) => caller.request(double, { n })));
  assert.deepEqual(responses, [{ n: 2 }, { n: 4 }, { n: 6 }]);
  assert.equal(caller.callsInFlight, 0);
});

test('events are delivered without a reply', async (t) => {
  const [left, right] = await channelPair(t);
  const delivered = new Promise<string>((resolve) => right.on(textEvent, resolve));
  left.notify(textEvent, 'leader changed');
  assert.equal(await delivered, 'leader changed');
});

test('a call completes once, as gone, if the other side dies', async (t) => {
  const [caller, server, socket] = await channelPair(t);
  const arrived = new Promise<void>((resolve) => server.serve(neverReplies, () => resolve()));
  const results: string[] = [];
  const gone = new Promise<void>((resolve) => {
    caller.call(neverReplies, Buffer.from('x'), ({ kind }) => {
      results.push(kind);
      resolve();
    });
  });
  await arrived;
  socket.destroy();
  await gone;
  assert.deepEqual(results, ['gone']);
  assert.equal(caller.closed, true);
  caller.call(neverReplies, Buffer.from('y'), ({ kind }) => results.push(kind));
  assert.deepEqual(results, ['gone', 'gone']);
});

test('a gathering link flushes when idle, when full or after 32 turns', async () => {
  /** Sends one frame per turn and returns the number of frames in each write. */
  const batchesOf = async (turns: number, frameBytes: number): Promise<readonly number[]> => {
    const batches: number[] = [];
    const write = (bytes: Buffer): boolean => batches.push(bytes.length / frameBytes) > 0;
    const stream = Object.assign(new EventEmitter(), { writableLength: 0, write, destroy() {} });
    const link = new Link(stream, { ...ignore, gathers: true });
    for (let turn = 0; turn < turns + 2; turn++) {
      if (turn < turns) link.send(1, 0, Buffer.alloc(frameBytes - 9));
      await new Promise((resolve) => setImmediate(resolve));
    }
    return batches;
  };
  assert.deepEqual(await batchesOf(1, 100), [1]);
  assert.deepEqual(await batchesOf(10, 100), [10]);
  assert.deepEqual(await batchesOf(40, 100), [32, 8]);
  assert.deepEqual(await batchesOf(7, 4096), [3, 3, 1]);
});

test('a call on an already closed stream completes as gone', async (t) => {
  const [left] = await socketPair(t);
  await once(left.destroy(), 'close');
  const channel = new Channel(left, { frameBytesMax: 1024, onClose: () => undefined });
  const result = await new Promise((resolve) => {
    channel.call({ kind: 1, request: bytesCodec, reply: bytesCodec }, Buffer.alloc(0), resolve);
  });
  assert.deepEqual(result, { kind: 'gone' });
});

test('only an unresponsive child is reported, and only once', async (t) => {
  const [left, right] = await socketPair(t);
  const options = { frameBytesMax: 1024, onClose: () => undefined };
  const [node, child] = [new Channel(left, options), new Channel(right, options)];
  const ping = { kind: 1, request: emptyCodec, reply: emptyCodec };
  child.serve(ping, (_request, reply) => reply(undefined));
  t.mock.timers.enable({ apis: ['setInterval'] });
  const onSilent = t.mock.fn();
  watchLiveness(node, ping, 3, onSilent);
  for (let poll = 0; poll < 10; poll += 1) {
    t.mock.timers.tick(1000);
    await node.request(ping, undefined);
  }
  t.mock.timers.tick(3000);
  assert.equal(onSilent.mock.callCount(), 0);
  t.mock.timers.tick(1000);
  t.mock.timers.tick(1000);
  assert.equal(onSilent.mock.callCount(), 1);
});
