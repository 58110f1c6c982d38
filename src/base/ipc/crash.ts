// Tells a crash in native code, which a statement can cause, from other deaths of a child process.
import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { Child } from './child.ts';

/** Not SIGKILL, which comes from outside, nor SIGBUS, which reports a disk error under `mmap`. */
const crashSignals = ['SIGSEGV', 'SIGABRT', 'SIGILL', 'SIGFPE', 'SIGTRAP'];

/** The exit status follows the end of the pipe at once, unless the disk hangs. */
const exitWaitMs = 2000;

/**
 * Call it when the pipe to a child has closed. If the child crashed, resolves to the error for the
 * statement that it was running, if any.
 */
export const crashOf = async (child: Pick<Child, 'exited'>): Promise<CodedError | undefined> => {
  const exit = await withTimeout(child.exited, exitWaitMs, undefined);
  const signal = crashSignals.find((name) => name === exit?.signal);
  if (signal === undefined) return undefined;
  return new CodedError(
    'statement_too_expensive',
    `the statement crashed its process (${signal}), in SQLite or an extension, and had no effect; change the statement or its parameters`,
  );
};
