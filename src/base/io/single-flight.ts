// Coalesces concurrent calls of an expensive function.

/**
 * Runs one call at a time. Callers that arrive during a call share the next one, so no result is
 * stale.
 */
export const singleFlight = <Result>(operation: () => Promise<Result>): (() => Promise<Result>) => {
  let last: Promise<unknown> = Promise.resolve();
  let next: Promise<Result> | undefined;
  return () => {
    next ??= last.then(() => {
      next = undefined;
      return operation();
    });
    last = next.catch(() => undefined);
    return next;
  };
};
