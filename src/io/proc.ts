// Process statistics and scheduling priority, through Linux's /proc.

import { Buffer } from 'node:buffer';
import { writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { type FileSystem, systemFiles } from './file-system.ts';

/** /proc/PID/status is the longest that anybody here reads, with 1,500 or so. */
const procBytesMax = 8192;

/** Ticks a second of the kernel's accounting, the same on every architecture that we run on. */
const ticksPerSecond = 100;

/** Content of a file of /proc; empty where there is none. */
export const procText = (path: string, files: FileSystem): string => {
  try {
    const file = files.open(path, 'read');
    try {
      const text = Buffer.alloc(procBytesMax);
      return text.toString('latin1', 0, file.read(text, 0));
    } finally {
      file.close();
    }
  } catch {
    return '';
  }
};

/**
 * Fields of /proc/PID/stat from the third on: the second is the name of the program, which may hold
 * anything. None when there is no such process, or the system does not tell.
 */
export const statFieldsOf = (pid: number, files: FileSystem): readonly string[] => {
  const stat = procText(`/proc/${pid}/stat`, files);
  return stat === '' ? [] : stat.slice(stat.lastIndexOf(')') + 2).split(' ');
};

/**
 * Processor time that a process has used, all of its threads together, in steps of 10 ms; undefined
 * when it is gone or the system does not tell.
 */
export const processorMsOf = (pid: number, files: FileSystem): number | undefined => {
  const [user, system] = statFieldsOf(pid, files).slice(11, 13).map(Number);
  if (user === undefined || system === undefined) return undefined;
  return ((user + system) * 1000) / ticksPerSecond;
};

/** Resident memory of a process that is not backed by files; 0 where the system does not tell. */
export const residentBytesOf = (pid: number, files: FileSystem): number => {
  const status = procText(`/proc/${pid}/status`, files);
  const kib = /^RssAnon:\s*(\d+)/m.exec(status) ?? /^VmRSS:\s*(\d+)/m.exec(status);
  return 1024 * Number(kib?.[1] ?? 0);
};

/** A ninth of an ordinary share. */
const niceness = 10;

const attempt = (work: () => void): void => {
  try {
    work();
  } catch {
    // Another system, a thread that has ended, or a priority that is lower already.
  }
};

/**
 * Lowers this process's priority, for background work. Linux priorities are per thread and, with
 * autogroups, relative to the session, so a session leader also lowers its autogroup.
 */
export const lowerPriority = (): void => {
  attempt(() => setPriority(niceness));
  attempt(() => {
    for (const thread of systemFiles.list('/proc/self/task')) {
      attempt(() => setPriority(Number(thread), niceness));
    }
  });
  const [, , , session] = statFieldsOf(process.pid, systemFiles);
  if (Number(session) !== process.pid) return;
  attempt(() => writeFileSync('/proc/self/autogroup', String(niceness), { flag: 'r+' }));
};
