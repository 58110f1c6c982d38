// Process statistics and scheduling priority, through Linux's /proc.

import { Buffer } from 'node:buffer';
import { readdirSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { type FileSystem, systemErrorCode, systemFiles } from './file-system.ts';

/** The largest file read is /proc/PID/status, at about 1,500 bytes. */
const procBytesMax = 8192;

/** Serves all reads, which are synchronous. A node reads often while a statement is slow. */
const scratch = Buffer.alloc(procBytesMax);

/** USER_HZ, which is the same on all supported architectures. */
const ticksPerSecond = 100;

/** Reads a /proc file. Returns an empty string if it is missing. */
export const readProcFile = (path: string, files: FileSystem): string => {
  try {
    using file = files.open(path, 'read');
    return scratch.toString('latin1', 0, file.read(scratch, 0));
  } catch {
    return '';
  }
};

/** How many files and sockets this process may have open. Infinity if that is unknown. */
export const openFilesMax = (): number => {
  const limits = readProcFile('/proc/self/limits', systemFiles);
  return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Infinity);
};

/**
 * The fields of /proc/PID/stat after the program name, which may contain any character. Empty if
 * unavailable.
 */
export const statFieldsOf = (pid: number, files: FileSystem): readonly string[] => {
  const stat = readProcFile(`/proc/${pid}/stat`, files);
  return stat === '' ? [] : stat.slice(stat.lastIndexOf(')') + 2).split(' ');
};

/** CPU time of all threads of a process, with 10 ms resolution. Undefined if unavailable. */
export const processCpuMs = (pid: number, files: FileSystem): number | undefined => {
  const [user, system] = statFieldsOf(pid, files).slice(11, 13).map(Number);
  if (user === undefined || system === undefined) return undefined;
  return ((user + system) * 1000) / ticksPerSecond;
};

/** Signs that a process is working. The numbers count from its start. */
export interface ProcessActivity {
  readonly pid: number;
  readonly cpuMs: number;
  /** How often its main thread has begun to wait, for example for the disk. */
  readonly waits: number;
  /** Its main thread runs, or lacks only a free core. */
  readonly isRunnable: boolean;
}

/** Without /proc, the process is taken to be running. */
export const activityOf = (pid: number, files: FileSystem): ProcessActivity => {
  const status = readProcFile(`/proc/${pid}/status`, files);
  return {
    pid,
    cpuMs: processCpuMs(pid, files) ?? 0,
    waits: Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(status)?.[1] ?? 0),
    isRunnable: !/^State:\s*[^R\s]/m.test(status),
  };
};

/** Resident memory, or 0 if unavailable. `RssAnon` leaves out mapped files, where it is known. */
export const residentBytesOf = (
  pid: number,
  files: FileSystem,
  field: 'VmRSS' | 'RssAnon' = 'VmRSS',
): number => {
  const status = readProcFile(`/proc/${pid}/status`, files);
  const kib =
    new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(status) ?? /^VmRSS:\s*(\d+)/m.exec(status);
  return 1024 * Number(kib?.[1] ?? 0);
};

/** The resident memory of a process. */
export interface ProcessMemory {
  readonly pid: number;
  /** Its parent and their parents, up to the root of the measured tree. */
  readonly ancestors: readonly number[];
  readonly anonymousBytes: number;
  /** Mapped files, which other processes may share. */
  readonly fileBytes: number;
}

const childrenPath = (pid: number): string => `/proc/${pid}/task/${pid}/children`;

/** Whether {@link treeMemoryOf} can find descendants on this system. */
export const canListChildren = (files: FileSystem): boolean =>
  readProcFile(childrenPath(process.pid), files) !== '';

/** PF_FORKNOEXEC, in the flags of /proc/PID/stat. */
const forkedFlag = 0x40;

const hasOwnProgram = (pid: number, files: FileSystem): boolean =>
  (Number(statFieldsOf(pid, files)[6]) & forkedFlag) === 0;

/**
 * A process and the descendants that their main threads have started. A child counts once it runs
 * its own program: until then, Linux reports all of its parent's memory as its own.
 */
export const treeMemoryOf = (
  pid: number,
  files: FileSystem,
  ancestors: readonly number[] = [],
): readonly ProcessMemory[] => {
  const status = readProcFile(`/proc/${pid}/status`, files);
  const bytesOf = (field: RegExp): number => 1024 * Number(field.exec(status)?.[1] ?? 0);
  const children = readProcFile(childrenPath(pid), files).match(/\d+/g)?.map(Number) ?? [];
  return [
    {
      pid,
      ancestors,
      anonymousBytes: bytesOf(/^RssAnon:\s*(\d+)/m),
      fileBytes: bytesOf(/^RssFile:\s*(\d+)/m),
    },
    ...children
      .filter((child) => hasOwnProgram(child, files))
      .flatMap((child) => treeMemoryOf(child, files, [pid, ...ancestors])),
  ];
};

/** SQLite uses O_TMPFILE where it can, and otherwise unlinks the file at once. */
const temporaryName = /\/(?:#\d+|etilqs_\w+) \(deleted\)$/;

/** The disk space of the temporary files that SQLite has open in a process, or 0 if unavailable. */
export const temporaryBytesOf = (pid: number): number => {
  let bytes = 0;
  ignoreErrors(() => {
    for (const descriptor of readdirSync(`/proc/${pid}/fd`)) {
      const path = `/proc/${pid}/fd/${descriptor}`;
      ignoreErrors(() => {
        if (temporaryName.test(readlinkSync(path))) bytes += statSync(path).size;
      });
    }
  });
  return bytes;
};

/** Gives about a ninth of the normal CPU share. */
const niceness = 10;

const ignoreErrors = (work: () => void): void => {
  try {
    work();
  } catch {
    // The platform is unsupported, the thread has exited, or the priority is already lower.
  }
};

/**
 * Lowers this process's priority, for background work. Linux priorities are per thread and, with
 * autogroups, relative to the session, so a session leader also lowers its autogroup.
 */
export const lowerPriority = (): void => {
  ignoreErrors(() => setPriority(niceness));
  ignoreErrors(() => {
    for (const thread of systemFiles.list('/proc/self/task')) {
      ignoreErrors(() => setPriority(Number(thread), niceness));
    }
  });
  const [, , , session] = statFieldsOf(process.pid, systemFiles);
  if (Number(session) !== process.pid) return;
  ignoreErrors(() => writeFileSync('/proc/self/autogroup', String(niceness), { flag: 'r+' }));
};

export const isProcessAlive = (pid: number): boolean => {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // Only ESRCH proves that the process is gone. EPERM means that another user owns it.
    return systemErrorCode(error) !== 'ESRCH';
  }
};
