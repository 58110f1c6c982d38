// Runs a transaction again after an error which says that nothing of it was committed.

import { AsyncLocalStorage } from 'node:async_hooks';
import type { Outcome } from './call.ts';
import type { StreamResult } from './pipeline.ts';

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

/** One call of the function that `retrying` was given. */
interface Run {
  /** Its commits and other writes that have changed data, or may have, or still may. */
  writeCount: number;
}

/** The runs that surround the current code, outermost first. */
const activeRuns = new AsyncLocalStorage<readonly Run[]>();

const errorsOf = ({ error, response }: StreamResult) =>
  response?.result?.step_errors ?? [error ?? null];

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
      // An ORM's query starts only when it is awaited, which must happen within the run.
      return await activeRuns.run(
        [...(activeRuns.getStore() ?? []), run],
        async () => await transaction(),
      );
    } catch (error) {
      const mayRetry = run.writeCount === 0 && retryableCodes.has(codeOf(error as Wrapper));
      if (!mayRetry || !(attempt < attempts)) throw error;
    }
  }
};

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
