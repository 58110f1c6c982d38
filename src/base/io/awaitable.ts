// For steps of a request that rarely have to wait. An `async` function allocates its frame and
// several promises even if it does not, and a request has many such steps.

/** A function that returns this may throw as well as reject. */
export type Awaitable<Value> = Value | Promise<Value>;

/** Continues at once, unless there is something to wait for. */
export const andThen = <Value, Result>(
  value: Awaitable<Value>,
  step: (value: Value) => Result,
): Result | Promise<Awaited<Result>> =>
  value instanceof Promise ? (value.then(step) as Promise<Awaited<Result>>) : step(value);

/** Like `catch`, for work that may throw as well as reject. */
export const orElse = <Value>(
  work: () => Awaitable<Value>,
  recover: (error: unknown) => Awaitable<Value>,
): Awaitable<Value> => {
  try {
    const value = work();
    return value instanceof Promise ? value.catch(recover) : value;
  } catch (error) {
    return recover(error);
  }
};

/** Calls `step` for each item, after the call before it has ended. */
export const inOrder = <Item>(
  items: readonly Item[],
  step: (item: Item, at: number) => Awaitable<unknown>,
): Awaitable<unknown> => {
  const continueFrom = async (first: number, pending: Promise<unknown>): Promise<void> => {
    await pending;
    for (let at = first; at < items.length; at++) {
      const result = step(items[at] as Item, at);
      if (result instanceof Promise) await result;
    }
  };
  for (let at = 0; at < items.length; at++) {
    const result = step(items[at] as Item, at);
    if (result instanceof Promise)
      return at + 1 < items.length ? continueFrom(at + 1, result) : result;
  }
  return undefined;
};

/** Passes the result or the error of `work` to a callback, such as one of fastify's. */
export const callBack = <Value>(
  work: () => Awaitable<Value>,
  done: (error?: Error, value?: Value) => void,
): void => {
  let value: Awaitable<Value>;
  try {
    value = work();
  } catch (error) {
    value = Promise.reject(error);
  }
  // oxlint-disable-next-line promise/no-callback-in-promise -- that is its purpose
  if (value instanceof Promise) value.then((result) => done(undefined, result), done);
  else done(undefined, value);
};
