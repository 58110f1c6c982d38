// Coalesces concurrent calls of an expensive function.

/**
 * Runs one call at a time. Callers that arrive during a call share the next one, so no result is
 * stale.
 */
export const oneAtATime = <Answer>(ask: () => Promise<Answer>): (() => Promise<Answer>) => {
  let last: Promise<unknown> = Promise.resolve();
  let next: Promise<Answer> | undefined;
  return () => {
    next ??= last.then(() => {
      next = undefined;
      return ask();
    });
    last = next.catch(() => undefined);
    return next;
  };
};
