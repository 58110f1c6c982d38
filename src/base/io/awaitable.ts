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
