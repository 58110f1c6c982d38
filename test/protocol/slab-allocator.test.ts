// Long-lived buffers do not share memory with short-lived ones.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { slabAllocator } from '#protocol/slab-allocator.ts';

test('small buffers share a dedicated slab and large ones are allocated separately', () => {
  const allocate = slabAllocator();
  const others = slabAllocator();
  const buffers = Array.from({ length: 1000 }, (_, at) => {
    const bytes = allocate(300).fill(at % 256);
    others(300).fill(255);
    Buffer.from('for a moment');
    return bytes;
  });
  for (const [at, bytes] of buffers.entries()) assert.ok(bytes.every((byte) => byte === at % 256));
  const slabs = new Set(buffers.map(({ buffer }) => buffer));
  const heldBytes = [...slabs].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert.ok(heldBytes < 300 * 1000 * 1.25, `${heldBytes} bytes are held for 300,000`);
  const large = allocate(20_000);
  assert.equal(large.buffer.byteLength, 20_000);
  assert.equal(allocate(0).length, 0);
});
