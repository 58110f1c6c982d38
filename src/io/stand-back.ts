// Work that nobody waits for has the processors when what answers requests does not need them.
import { writeFileSync } from 'node:fs';
import { setPriority } from 'node:os';
import { systemFiles } from './file-system.ts';
import { statFieldsOf } from './proc-text.ts';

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
 * Lowers the priority of this process. On Linux that is one of each thread, and with autogroups it
 * counts only within a session: a child of a node has its own, which stands back as well.
 */
export const standBack = (): void => {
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
