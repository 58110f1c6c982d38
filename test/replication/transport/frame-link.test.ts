// Framing, over a stream whose chunk boundaries the test controls.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { FrameLink, frameOf } from '#replication/transport/frame-link.ts';

/** A link with scripted input and recorded output. */
const linkWith = (frameBytesMax: number) => {
  let receive: (chunk: Buffer) => void = () => assert.fail('no listener is registered');
  const written: Uint8Array[] = [];
  const events: string[] = [];
  const link = new FrameLink(
    {
      writableLength: 0,
      write: (bytes) => written.push(bytes) > 0,
      on: (_event, listener) => {
        receive = listener;
      },
    },
    {
      frameBytesMax,
      onFrame: (kind, payload) => events.push(`${kind} ${payload.toString()}`) > 0,
      onChunkEnd: () => events.push('end'),
      onBroken: (reason) => events.push(reason),
      monotonicMs: () => 1000,
    },
  );
  return { link, written, events, receive: (chunk: Buffer) => receive(chunk) };
};

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('a large payload is written without a copy, and in order with the frames around it', async () => {
  const [large, small, empty] = [Buffer.alloc(200_000, 'x'), Buffer.from('a'), Buffer.of()];
  const many = Array.from({ length: 3 }, () => Buffer.alloc(60_000, 'y'));
  for (const payloads of [[large], [small, large, large, small, empty], [empty, large], many]) {
    const { link, written } = linkWith(100);
    for (const payload of payloads) link.send(1, payload);
    await turn();
    const expected = Buffer.concat(payloads.map((payload) => frameOf(1, payload)));
    assert.ok(Buffer.concat(written).equals(expected));
    assert.equal(written.includes(large), payloads.includes(large));
  }
});

test('frames sent in one event loop turn are batched into one write', async () => {
  const { link, written } = linkWith(100);
  link.send(1, Buffer.from('a'));
  link.send(2, Buffer.from('bc'));
  assert.equal(link.unsentBytes, 13);
  await turn();
  const both = Buffer.concat([frameOf(1, Buffer.from('a')), frameOf(2, Buffer.from('bc'))]);
  assert.deepEqual(written, [both]);
  assert.equal(link.unsentBytes, 0);
  link.send(3, Buffer.alloc(0));
  await turn();
  assert.deepEqual(written[1], Buffer.from([1, 0, 0, 0, 3]));
});

test('FRM-03 frames are reassembled across any chunk boundary and delivered in batches', () => {
  const bytes = Buffer.concat(['', 'x', 'yz'].map((text, at) => frameOf(at, Buffer.from(text))));
  const { events, receive } = linkWith(100);
  receive(bytes);
  assert.deepEqual(events, ['0 ', '1 x', '2 yz', 'end']);
  for (let size = 1; size < bytes.length; size++) {
    const cut = linkWith(100);
    for (let at = 0; at < bytes.length; at += size) cut.receive(bytes.subarray(at, at + size));
    const frames = cut.events.filter((event) => event !== 'end');
    assert.deepEqual(frames, ['0 ', '1 x', '2 yz'], `${size} bytes at a time`);
  }
});

test('FRM-01 FRM-02 an invalid length is reported before the frame is buffered', () => {
  for (const length of [0xffff_ffff, 0x8000_0000, 101, 0]) {
    const { events, receive } = linkWith(100);
    const head = Buffer.alloc(4);
    head.writeUInt32LE(length);
    receive(head);
    assert.deepEqual(events, [`a frame of ${length} bytes is outside 1..100`]);
  }
  const { link, events, receive } = linkWith(100);
  link.raiseFrameLimit(200);
  receive(frameOf(1, Buffer.alloc(199, 'a')));
  assert.equal(events.length, 2);
});

test('partialSinceMs is set from the first byte of a frame until it is complete', () => {
  const { link, receive } = linkWith(100);
  assert.equal(link.partialSinceMs, undefined);
  const frame = frameOf(1, Buffer.from('abc'));
  receive(frame.subarray(0, 2));
  assert.equal(link.partialSinceMs, 1000);
  receive(frame.subarray(2));
  assert.equal(link.partialSinceMs, undefined);
});

test('a link that was stopped neither reads nor writes', async () => {
  const { link, written, events, receive } = linkWith(100);
  link.send(1, Buffer.from('a'));
  link.stop();
  await turn();
  receive(frameOf(1, Buffer.from('a')));
  link.send(1, Buffer.from('a'));
  await turn();
  assert.deepEqual({ written, events }, { written: [], events: [] });
});
