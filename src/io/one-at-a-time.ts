// A question that costs the node's loop time, however many clients ask it at once.

/** One is under way at most; who come meanwhile share the next, so that no answer is stale. */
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
