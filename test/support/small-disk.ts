// Mounts a small file system that a test can fill. Requires root.
import { spawnSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, rmSync, statfsSync, statSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';

/** Returns the mount point, or undefined if mounting is not permitted. Unmounts after the test. */
export const mountSmallDisk = (t: TestContext, bytes: number): string | undefined => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-small-'));
  const options = `size=${bytes},mode=0700`;
  const { status } = spawnSync('/bin/mount', ['-t', 'tmpfs', '-o', options, 'none', directory]);
  t.after(() => {
    if (status === 0) spawnSync('/bin/umount', ['-l', directory]);
    rmSync(directory, { recursive: true, force: true });
  });
  return status === 0 ? directory : undefined;
};

/** Fills the disk with an unrelated file, leaving the given number of bytes. */
export const fillDisk = (directory: string, freeBytes: number): void => {
  const ballast = join(directory, 'ballast');
  const { bavail, bsize } = statfsSync(directory);
  const excessBytes = bavail * bsize - freeBytes;
  appendFileSync(ballast, Buffer.alloc(Math.max(0, excessBytes)));
  if (excessBytes < 0) truncateSync(ballast, Math.max(0, statSync(ballast).size + excessBytes));
};
