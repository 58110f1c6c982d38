// A small response is one text, and a large one is written only as fast as it is taken.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { BodyWriter, type Pieces } from '#http/hrana/response-body.ts';
import { responseSliceBytes } from '#http/limits.ts';

const slice = 'x'.repeat(responseSliceBytes);

/** Writes two pieces, and then what `end` returns. */
const largeBody = async (end = (): string => 'end') => {
  const writer = new BodyWriter();
  const events: string[] = [];
  const writeAll = async (): Promise<string> => {
    try {
      for (const name of ['first', 'second']) {
        events.push(name);
        await writer.write(slice);
      }
      return end();
    } finally {
      events.push('closed');
    }
  };
  return { pieces: (await writer.bodyAfter(writeAll())) as Pieces, events };
};

test('a small body is a text, without a promise unless its writer has waited', async () => {
  const writer = new BodyWriter();
  assert.equal(writer.write('a'), undefined);
  assert.equal(writer.bodyAfter('b'), 'ab');
  assert.equal(await writer.bodyAfter(Promise.resolve('c')), 'ac');
});

test('a piece is written only when the one before it was taken and another is wanted', async () => {
  const { pieces, events } = await largeBody();
  assert.equal((await pieces.next()).value, slice);
  await nextTurn();
  assert.deepEqual(events, ['first']);
  assert.deepEqual(await Array.fromAsync(pieces), [slice, 'end']);
});

test('discarding the pieces unwinds their writer, even before the first was taken', async () => {
  const { pieces, events } = await largeBody();
  await pieces.return(undefined);
  assert.deepEqual(events, ['first', 'closed']);
  assert.equal((await pieces.next()).done, true);
});

test('a piece that is awaited when the rest is discarded is not taken for the end', async () => {
  const { pieces, events } = await largeBody();
  await pieces.next();
  const [second] = await Promise.all([pieces.next(), pieces.return(undefined)]);
  assert.equal(second.done, false);
  assert.deepEqual(events, ['first', 'second', 'closed']);
});

test('an error after the first piece reaches the transport', async () => {
  const { pieces } = await largeBody(() => assert.fail('broken'));
  await assert.rejects(Array.fromAsync(pieces), /broken/);
});
