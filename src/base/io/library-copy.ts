// Makes a second instance of a shared library, with global variables of its own. The dynamic linker
// loads a file only once, so this needs a copy of the file: in memory, where no other process can
// change it, or else in a temporary directory.
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { CodedError, messageOf } from '#base/errors.ts';
import { systemCall } from './system-call.ts';

/** From glibc's dlfcn.h: the library stays loaded after dlclose(). */
const noDelete = 0x1000;

/**
 * Returns a path under which this process can load a separate instance of `library`.
 * The original must be loaded first and stay loaded, or it would bind to the copy.
 *
 * @throws CodedError `storage_failed` if no temporary directory can hold a library
 */
export const copyLibrary = (library: string): string => {
  const problems: string[] = [];
  try {
    return copyToMemory(library);
  } catch (error) {
    problems.push(messageOf(error));
  }
  for (const parent of [process.env['SQLITE_TMPDIR'] ?? [], tmpdir()].flat()) {
    try {
      return copyInto(mkdtempSync(join(parent, 'stockade-library-')), library);
    } catch (error) {
      problems.push(messageOf(error));
    }
  }
  throw new CodedError(
    'storage_failed',
    `a temporary copy of ${library} cannot be loaded: ${problems.join('; ')}`,
    { hint: `The data directory or ${tmpdir()} must be writable and not mounted with noexec.` },
  );
};

const copyToMemory = (library: string): string => {
  const closeOnExec = 1;
  // It stays open: glibc would take another library with the same path for this one.
  const descriptor = systemCall('memfd_create', basename(library), closeOnExec);
  writeFileSync(descriptor, readFileSync(library));
  const path = `/proc/self/fd/${descriptor}`;
  loadIsolated(path);
  return path;
};

const copyInto = (directory: string, library: string): string => {
  const path = join(directory, basename(library));
  try {
    copyFileSync(library, path);
    keepLoaded(path);
    return path;
  } finally {
    // glibc finds a loaded library by its path, without opening the file.
    if (process.platform === 'linux') rmSync(directory, { recursive: true, force: true });
  }
};

/** Keeps a library loaded until the process exits, so that it never binds to a later copy. */
export const keepLoaded = (path: string): void => {
  // Elsewhere, a library always uses its own symbols.
  if (process.platform === 'linux') loadIsolated(path);
};

const loadIsolated = (path: string): void => {
  const { RTLD_NOW, RTLD_DEEPBIND } = constants.dlopen;
  try {
    process.dlopen({ exports: {} }, path, RTLD_NOW | RTLD_DEEPBIND | noDelete);
  } catch (error) {
    // Node.js has loaded it, and found that it is not an addon.
    if (!messageOf(error).includes('did not self-register')) throw error;
  }
};
