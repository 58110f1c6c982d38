// Random text that differs even between copies of one process.
//
// The generator of node:crypto has its state in the memory of the process, and notices a copy only
// by a new process ID. So processes that were restored from one snapshot draw the same bytes.

import { randomBytes } from 'node:crypto';
import { closeSync, openSync, readSync } from 'node:fs';

/** In base64url. On Linux, where such snapshots are common, the bytes come from the kernel. */
export const randomText = (byteCount: number): string => {
  const bytes = randomBytes(byteCount);
  if (process.platform === 'linux') overwriteFromKernel(bytes);
  return bytes.toString('base64url');
};

const overwriteFromKernel = (bytes: Buffer): void => {
  try {
    const descriptor = openSync('/dev/urandom', 'r');
    try {
      readSync(descriptor, bytes, 0, bytes.length, null);
    } finally {
      closeSync(descriptor);
    }
  } catch {
    // A sandbox may hide the device. The bytes are then still unique in a process that is no copy.
  }
};
