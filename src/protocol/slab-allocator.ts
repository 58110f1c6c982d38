// Allocates long-lived buffers from dedicated slabs. A small buffer from Node's shared pool retains
// its whole slab, short-lived neighbours included. That made cached log entries use five times
// their size.

const slabBytes = 64 * 1024;
/** Larger buffers are allocated separately, so at most a quarter of a slab is wasted. */
const sharedBytesMax = slabBytes / 4;

/** Returns uninitialized memory. */
export type Allocate = (bytes: number) => Buffer;

/** A slab is freed with its last buffer, so buffers should be released in allocation order. */
export const slabAllocator = (): Allocate => {
  let slab = Buffer.alloc(0);
  let usedBytes = 0;
  return (bytes) => {
    if (bytes > sharedBytesMax) return Buffer.allocUnsafeSlow(bytes);
    if (usedBytes + bytes > slab.length) {
      slab = Buffer.allocUnsafeSlow(slabBytes);
      usedBytes = 0;
    }
    const buffer = slab.subarray(usedBytes, usedBytes + bytes);
    usedBytes += bytes;
    return buffer;
  };
};
