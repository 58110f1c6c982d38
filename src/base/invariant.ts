// Assertions. After a broken invariant the process cannot be trusted with data, so it exits and its
// supervisor restarts it from the state on disk.

/** Thrown by {@link invariant} and {@link unreachable}; never caught except to log and exit. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

/**
 * Stops the process when `condition` is false.
 *
 * @param description what must hold, as a statement of fact ("commitIndex never decreases")
 */
export function invariant(condition: boolean, description: string): asserts condition {
  if (!condition) throw new InvariantError(`broken invariant: ${description}`);
}

/** Ends a `switch` over a discriminated union, so that a new variant is a compile error. */
export function unreachable(value: never): never {
  throw new InvariantError(`broken invariant: no case for ${JSON.stringify(value)}`);
}
