// Makes the Linux system calls that Node.js has no function for. The optional package koffi is
// loaded by the first call, so that a process which makes none does not pay for it.
import { createRequire } from 'node:module';
import { getSystemErrorName } from 'node:util';
import type * as Koffi from 'koffi';
import { type SystemCall, systemCallNumber } from './system-call-numbers.ts';

/** @throws if the package is not installed */
export const loadKoffi = (): typeof Koffi => createRequire(import.meta.url)('koffi');

const load = () => {
  const koffi = loadKoffi();
  // The symbols of this process, whichever C library it uses.
  return { koffi, call: koffi.load(null).func('long syscall(long number, ...)') };
};

let loaded: ReturnType<typeof load> | undefined;

const native = (): ReturnType<typeof load> => {
  loaded ??= load();
  return loaded;
};

/**
 * Returns the call's result. A buffer or a string is passed as a pointer.
 *
 * @throws an error with a `code` such as `ENOSYS`, or another if the platform is not supported
 */
export const systemCall = (
  name: SystemCall,
  ...values: readonly (number | string | Uint8Array)[]
): number => {
  const number = process.platform === 'linux' ? systemCallNumber(name, process.arch) : undefined;
  if (number === undefined) throw new Error(`${process.platform}-${process.arch} is not supported`);
  const { koffi, call } = native();
  const typed = values.flatMap((value): readonly unknown[] => {
    if (typeof value === 'number') return ['long', value];
    return [typeof value === 'string' ? 'const char *' : 'void *', value];
  });
  const result = Number(call(number, ...typed));
  if (result >= 0) return result;
  const code = getSystemErrorName(-koffi.errno());
  throw Object.assign(new Error(`${name} failed with ${code}`), { code });
};

/** For a pointer inside a structure. The caller keeps the buffer alive. */
export const addressOf = (buffer: Uint8Array): bigint => native().koffi.address(buffer);

/** Loads a shared library and those that it needs. @throws if that is not possible */
export const loadLibrary = (path: string): unknown => native().koffi.load(path);

let trim: ((padding: number) => unknown) | undefined;

/** Makes glibc return the free memory between used blocks. Without it or koffi, does nothing. */
export const trimAllocator = (): void => {
  try {
    trim ??= loadKoffi().load(null).func('int malloc_trim(size_t padding)');
  } catch {
    trim = () => undefined;
  }
  trim(0);
};
