// A file system that kills this process with SIGKILL just before a chosen write operation.
import type { FileSystem, OpenFile } from '#io/file-system.ts';

export interface KillingFiles {
  readonly files: FileSystem;
  /** Starts counting operations. */
  arm(): void;
}

/** Prints operation number `killBefore` (from 0) and kills the process instead of running it. */
export const killingFiles = (real: FileSystem, killBefore: number): KillingFiles => {
  let changes = 0;
  let armed = false;
  const change = (what: string): void => {
    if (!armed) return;
    if (changes === killBefore) {
      process.stdout.write(`${what}\n`);
      process.kill(process.pid, 'SIGKILL');
      // Block until the signal arrives.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }
    changes += 1;
  };
  const counted = (file: OpenFile, path: string): OpenFile => ({
    ...file,
    write: (parts, position) => {
      change(`write ${path}`);
      file.write(parts, position);
    },
    syncData: () => {
      change(`sync ${path}`);
      file.syncData();
    },
  });
  const files: FileSystem = {
    ...real,
    open: (path, access) => counted(real.open(path, access), path),
    create: (path, mode) => {
      change(`create ${path}`);
      return counted(real.create(path, mode), path);
    },
    createDirectory: (path, mode) => {
      change(`make ${path}`);
      real.createDirectory(path, mode);
    },
    rename: (from, to) => {
      change(`rename ${from} ${to}`);
      real.rename(from, to);
    },
    remove: (path) => {
      change(`remove ${path}`);
      real.remove(path);
    },
    removeDirectory: (path) => {
      change(`remove ${path}`);
      real.removeDirectory(path);
    },
    syncDirectory: (path) => {
      change(`sync ${path}`);
      real.syncDirectory(path);
    },
  };
  return {
    files,
    arm: () => {
      armed = true;
    },
  };
};
