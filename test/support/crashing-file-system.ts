// A file system that kills this process with SIGKILL just before a chosen write operation.
import type { FileSystem, OpenFile } from '#base/io/file-system.ts';

export interface CrashingFileSystem {
  readonly files: FileSystem;
  /** Starts counting operations. */
  arm(): void;
}

/** Prints operation number `killBefore` (from 0) and kills the process instead of running it. */
export const createCrashingFileSystem = (
  real: FileSystem,
  killBefore: number,
): CrashingFileSystem => {
  let operationCount = 0;
  let armed = false;
  const beforeOperation = (description: string): void => {
    if (!armed) return;
    if (operationCount === killBefore) {
      process.stdout.write(`${description}\n`);
      process.kill(process.pid, 'SIGKILL');
      // Block until the signal arrives.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }
    operationCount += 1;
  };
  const wrapFile = (file: OpenFile, path: string): OpenFile => ({
    ...file,
    write: (parts, position) => {
      beforeOperation(`write ${path}`);
      file.write(parts, position);
    },
    syncData: () => {
      beforeOperation(`sync ${path}`);
      file.syncData();
    },
  });
  const files: FileSystem = {
    ...real,
    open: (path, access) => wrapFile(real.open(path, access), path),
    create: (path, mode) => {
      beforeOperation(`create ${path}`);
      return wrapFile(real.create(path, mode), path);
    },
    createDirectory: (path, mode) => {
      beforeOperation(`make ${path}`);
      real.createDirectory(path, mode);
    },
    rename: (from, to) => {
      beforeOperation(`rename ${from} ${to}`);
      real.rename(from, to);
    },
    remove: (path) => {
      beforeOperation(`remove ${path}`);
      real.remove(path);
    },
    removeDirectory: (path) => {
      beforeOperation(`remove ${path}`);
      real.removeDirectory(path);
    },
    syncDirectory: (path) => {
      beforeOperation(`sync ${path}`);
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
