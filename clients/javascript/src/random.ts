// Random text that differs even between copies of one process.
//
// The generator of node:crypto has its state in the memory of the process, and notices a copy only
// by a new process ID. So processes that were restored from one snapshot draw the same bytes.

import { randomBytes } from 'node:crypto';
import { openSync, readSync } from 'node:fs';

/** Linux's generator, which stays open because each call needs it. */
let device: number | undefined;

/** In base64url. On Linux, where such snapshots are common, the bytes come from the kernel. */
export const randomText = (byteCount: number): string =>
  (bytesFromKernel(byteCount) ?? randomBytes(byteCount)).toString('base64url');

const bytesFromKernel = (byteCount: number): Buffer | undefined => {
  if (process.platform !== 'linux') return undefined;
  try {
    device ??= openSync('/dev/urandom', 'r');
    const bytes = Buffer.alloc(byteCount);
    return readSync(device, bytes, 0, byteCount, null) === byteCount ? bytes : undefined;
  } catch {
    // A sandbox may hide the device. The bytes are then still unique in a process that is no copy.
    return undefined;
  }
};
