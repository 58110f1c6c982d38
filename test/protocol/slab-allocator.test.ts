// Long-lived buffers do not share memory with short-lived ones.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slabAllocator } from '#protocol/slab-allocator.ts';

test('small buffers share a dedicated slab and large ones are allocated separately', () => {
  const allocate = slabAllocator();
  const others = slabAllocator();
  const given = Array.from({ length: 1000 }, (_, at) => {
    const bytes = allocate(300).fill(at % 256);
    others(300).fill(255);
    Buffer.from('for a moment');
    return bytes;
  });
  for (const [at, bytes] of given.entries()) assert.ok(bytes.every((byte) => byte === at % 256));
  const held = new Set(given.map(({ buffer }) => buffer));
  const heldBytes = [...held].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert.ok(heldBytes < 300 * 1000 * 1.25, `${heldBytes} bytes are held for 300,000`);
  const large = allocate(20_000);
  assert.equal(large.buffer.byteLength, 20_000);
  assert.equal(allocate(0).length, 0);
});
