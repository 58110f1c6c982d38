// Runs a transaction again after an error which says that nothing of it was committed.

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

/**
 * Calls `transaction`, and calls it again if it fails with `TRANSACTION_CLOSED`,
 * `TRANSACTION_TIMEOUT`, `SQLITE_BUSY` or `UNREACHABLE`. It recognizes these in the errors of
 * `@libsql/client`, Drizzle, Kysely and Prisma.
 *
 * @param transaction must run one whole transaction, and end with its commit. An error after the
 *   commit could run the transaction again.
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
    try {
      return await transaction();
    } catch (error) {
      if (!(attempt < attempts && retryableCodes.has(codeOf(error as Wrapper)))) throw error;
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
