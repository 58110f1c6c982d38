// Runs transactions in the writer, where they are undone again. One that passes its deadline is
// answered by killing the writer, which starts again within a tenth of a second or so: nothing else
// stops a statement, and what is committed meanwhile waits in the log.
import type { Trial, TrialResult } from '#db/try-transaction.ts';
import { transactionRunMs, writerSilenceMs } from '#limits.ts';
import { runDeadline } from '#node/run-deadline.ts';

/** A writer, as far as trials need it. */
export interface TryingWriter {
  /** `started` when it begins, `done` once: undefined when the writer died before the end. */
  tryTransaction(
    trial: Trial,
    started: () => void,
    done: (result: TrialResult | undefined) => void,
  ): void;
  /** Processor time that its process has used, milliseconds; undefined where nobody knows. */
  processorMs(): number | undefined;
  /** SIGKILL; whoever keeps writers starts another one. */
  abandon(): void;
}

/** How a trial ended, and how long it took in the writer. */
export type TrialEnd = { readonly ms: number } & (
  | { readonly kind: 'result'; readonly result: TrialResult }
  /** It was killed. */
  | { readonly kind: 'overdue' }
  /** There is no writer, it did not begin, or died for another reason: nothing is known. */
  | { readonly kind: 'gone' }
);

/** Runs a trial; `now` is a monotonic clock, milliseconds. */
export const runTrial = (
  writer: TryingWriter | undefined,
  trial: Trial,
  now: () => number,
  done: (end: TrialEnd) => void,
): void => {
  if (writer === undefined) {
    done({ kind: 'gone', ms: 0 });
    return;
  }
  let startedMs = now();
  let overdue = false;
  let inTime: (() => void) | undefined;
  let isAwaited = true;
  const silence = setTimeout(() => {
    isAwaited = false;
    done({ kind: 'gone', ms: 0 });
  }, writerSilenceMs).unref();
  writer.tryTransaction(
    trial,
    () => {
      clearTimeout(silence);
      startedMs = now();
      const run = { ms: transactionRunMs, now, processorMs: () => writer.processorMs() };
      inTime = runDeadline(run, () => {
        overdue = true;
        writer.abandon();
      });
    },
    (result) => {
      clearTimeout(silence);
      inTime?.();
      if (!isAwaited) return;
      const ms = now() - startedMs;
      if (result !== undefined) done({ kind: 'result', result, ms });
      else done({ kind: overdue ? 'overdue' : 'gone', ms });
    },
  );
};
