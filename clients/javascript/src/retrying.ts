// Runs a transaction again after an error which says that nothing of it was committed, and makes a
// transaction concurrent, which adds conflicts to those errors.

import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { CallError } from '../../../src/base/repeat-rule.ts';
import type { Outcome } from './call.ts';
import { errorsOf } from './pipeline.ts';

const retryableCodes: ReadonlySet<unknown> = new Set([
  'TRANSACTION_CLOSED',
  'TRANSACTION_TIMEOUT',
  'SQLITE_BUSY',
  'UNREACHABLE',
]);

/** Causes may form a cycle. */
const causesMax = 8;

/** The fields in which a LibsqlError can arrive. */
interface Wrapper {
  readonly name?: unknown;
  readonly code?: unknown;
  readonly cause?: Wrapper;
  /** Prisma's. */
  readonly meta?: { readonly driverAdapterError?: Wrapper };
  readonly originalMessage?: unknown;
}

/** One call of the function that `retrying` or `concurrently` was given. */
export interface Run {
  /** Its commits and other writes that have changed data, or may have, or still may. */
  writeCount: number;
  /** How `concurrently` begins its transaction. */
  readonly begin?: string;
  hasTransaction?: boolean;
  /** Set by that transaction, because the function may catch the error, or throw another. */
  conflict?: CallError | undefined;
  /** Work that the function has left behind, such as a timer, still has its context. */
  isOver?: boolean;
}

/** The runs that surround the current code, outermost first. */
const activeRuns = new AsyncLocalStorage<readonly Run[]>();

/**
 * The run of `concurrently` in which a transaction begins, if that is to be concurrent. Only the
 * first is, and not after a write, because the function could not be called again after a conflict.
 */
export const claimConcurrentRun = (): Run | undefined => {
  const run = activeRuns.getStore()?.findLast(({ begin }) => begin !== undefined);
  if (run === undefined || run.isOver || run.hasTransaction || run.writeCount > 0) return undefined;
  run.hasTransaction = true;
  return run;
};

/** After a conflict the function will be called again, so it must commit nothing meanwhile. */
export const conflictOfRun = (): CallError | undefined =>
  activeRuns.getStore()?.find(({ conflict, isOver }) => conflict && !isOver)?.conflict;

/** Any other error may come after a change, as in a script, or leave the outcome unknown. */
const hasChangedNothing = (outcome: Outcome): boolean =>
  ('results' in outcome ? outcome.results.flatMap(errorsOf) : [outcome]).some((error) =>
    retryableCodes.has(error?.code),
  );

/**
 * Call it as each commit begins, and each write outside a transaction. The error of another call
 * says nothing of this one, which running the function again would repeat. It counts from the
 * start, because the function may fail while it is in progress.
 */
export const noteWrite = (pending: Promise<Outcome>): Promise<Outcome> => {
  const runs = activeRuns.getStore();
  return runs === undefined ? pending : countIn(runs, pending);
};

const countIn = async (runs: readonly Run[], pending: Promise<Outcome>): Promise<Outcome> => {
  for (const run of runs) run.writeCount += 1;
  const outcome = await pending;
  for (const run of runs) if (hasChangedNothing(outcome)) run.writeCount -= 1;
  return outcome;
};

/**
 * Calls `transaction`, and calls it again if it fails with `TRANSACTION_CLOSED`,
 * `TRANSACTION_TIMEOUT`, `SQLITE_BUSY` or `UNREACHABLE`. It recognizes these in the errors of
 * `createClient`, `@libsql/client`, Drizzle, Kysely and Prisma.
 *
 * @param transaction runs one whole transaction. It is not called again once it has committed one,
 *   or begun a write outside one.
 * @param attempts how often it is called at most
 * @throws any other error at once, or that of the last attempt
 *
 * @example
 * await retrying(() => db.transaction(async (tx) => { ... }));
 */
export const retrying = async <Result>(
  transaction: () => PromiseLike<Result>,
  attempts = 3,
): Promise<Result> => {
  for (let attempt = 1; ; attempt++) {
    const run = { writeCount: 0 };
    try {
      return await callIn(run, transaction);
    } catch (error) {
      if (!mayRetry(run, error) || !(attempt < attempts)) throw error;
    }
  }
};

/**
 * Calls `transaction`, and makes the transaction that it begins with `createClient` concurrent, so
 * that it keeps no other write waiting. After a conflict it calls the function again, and that
 * transaction holds the writer. It also calls it again where `retrying` would.
 *
 * @param transaction runs one whole transaction. It must be safe to call twice.
 * @param attempts as for `retrying`. The call that ends in the first conflict does not count.
 *
 * @example
 * await concurrently(() => db.transaction(async (tx) => { ... }));
 */
export const concurrently = async <Result>(
  transaction: () => PromiseLike<Result>,
  attempts = 3,
): Promise<Result> => {
  let holdsWriter = false;
  for (let attempt = 1; ;) {
    // Prisma sends all calls of one turn of the event loop in the context of the first.
    await nextTurn();
    const begin: string = holdsWriter ? 'BEGIN CONCURRENT IMMEDIATE' : 'BEGIN CONCURRENT';
    const run: Run = { writeCount: 0, begin };
    const [end] = await Promise.allSettled([callIn(run, transaction)]);
    const hasConflict = run.conflict !== undefined && run.writeCount === 0;
    if (hasConflict && !holdsWriter) holdsWriter = true;
    else if (hasConflict && attempt < attempts) attempt += 1;
    else if (end.status === 'fulfilled') return end.value;
    else if (mayRetry(run, end.reason) && attempt < attempts) attempt += 1;
    else throw end.reason;
  }
};

const callIn = async <Result>(
  run: Run,
  transaction: () => PromiseLike<Result>,
): Promise<Result> => {
  try {
    // An ORM's query starts only when it is awaited, which must happen within the run.
    return await activeRuns.run(
      [...(activeRuns.getStore() ?? []), run],
      async () => await transaction(),
    );
  } finally {
    run.isOver = true;
  }
};

const mayRetry = (run: Run, error: unknown): boolean =>
  run.writeCount === 0 && retryableCodes.has(codeOf(error as Wrapper));

/** The code of the outermost LibsqlError. No message is searched, because one may quote a value. */
const codeOf = (error: Wrapper | undefined): unknown => {
  for (let depth = 0, inner = error; inner && depth < causesMax; depth++) {
    const { name, code, originalMessage } = inner;
    if (name === 'LibsqlError' || name === 'LibsqlBatchError') return code;
    // Prisma keeps only the message, which a LibsqlError begins with its code.
    if (typeof originalMessage === 'string') return originalMessage.split(':', 1)[0];
    inner = inner.meta?.driverAdapterError ?? inner.cause;
  }
  return undefined;
};
