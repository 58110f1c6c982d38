// Whether this process is given all memory that it asks for. Linux does that unless it was told
// otherwise, and ends a process that uses too much of it: then `malloc` does not fail.
import type { FileSystem } from './file-system.ts';
import { procText } from './proc-text.ts';

/** Whether no single request for up to so many bytes is refused; false where nobody knows. */
export const grantsMemory = (bytes: number, files: FileSystem): boolean => {
  const limits = procText('/proc/self/limits', files);
  const isFree = (what: string): boolean =>
    new RegExp(`^Max ${what} +unlimited `, 'm').test(limits);
  if (!isFree('address space') || !isFree('data size')) return false;
  const mode = procText('/proc/sys/vm/overcommit_memory', files).trim();
  if (mode !== '0') return mode === '1';
  // Since 5.2 it refuses what is more than the machine has at all; before, what was not free.
  const [major = 0, minor = 0] = procText('/proc/sys/kernel/osrelease', files).split('.', 2);
  if (!(Number(major) * 1000 + Number(minor) >= 5002)) return false;
  const sizes = procText('/proc/meminfo', files).matchAll(/^(?:Mem|Swap)Total: +(\d+) kB/gm);
  return [...sizes].reduce((sum, [, kib]) => sum + Number(kib) * 1024, 0) > bytes;
};
