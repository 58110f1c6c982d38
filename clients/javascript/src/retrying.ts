// Runs a transaction again after an error which says that nothing of it was committed.

import { AsyncLocalStorage } from 'node:async_hooks';
import type { Results, StreamResult } from './pipeline.ts';

const retryableCodes: ReadonlySet<unknown> = new Set([
  'TRANSACTION_CLOSED',
  'TRANSACTION_TIMEOUT',
  'SQLITE_BUSY',
  'UNREACHABLE',
]);

/** Causes may form a cycle. */
const causesMax = 8;

/** The fields in which an error of `@libsql/client` can arrive. */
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
  hasCommitted: boolean;
}

/** The runs that surround the current code, outermost first. */
const activeRuns = new AsyncLocalStorage<readonly Run[]>();

const hasSucceeded = ({ type, response }: StreamResult): boolean =>
  type === 'ok' && response?.result?.step_errors?.some(Boolean) !== true;

/**
 * Call it with the response to each commit, and to each write outside a transaction. A later error
 * speaks only of its own call, and running the function again would repeat what has committed.
 */
export const noteWrite = ({ results }: Results): void => {
  for (const run of activeRuns.getStore() ?? []) run.hasCommitted ||= results.every(hasSucceeded);
};

/**
 * Calls `transaction`, and calls it again if it fails with `TRANSACTION_CLOSED`,
 * `TRANSACTION_TIMEOUT`, `SQLITE_BUSY` or `UNREACHABLE`. It recognizes these in the errors of
 * `@libsql/client`, Drizzle, Kysely and Prisma.
 *
 * @param transaction runs one whole transaction. It is not called again once it has committed one,
 *   or made a write outside one.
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
    const run = { hasCommitted: false };
    try {
      // An ORM's query starts only when it is awaited, which must happen within the run.
      return await activeRuns.run(
        [...(activeRuns.getStore() ?? []), run],
        async () => await transaction(),
      );
    } catch (error) {
      const mayRetry = !run.hasCommitted && retryableCodes.has(codeOf(error as Wrapper));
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
