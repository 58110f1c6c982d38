// Mounts a small file system that a test can fill. Requires root.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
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
