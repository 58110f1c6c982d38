// Checks a single object's history for linearizability (Herlihy and Wing), using Wing and Gong's
// backtracking search with Lowe's memoization.

/** An operation as its client saw it. Times are positions in one total order of all events. */
export interface Operation<Input, Output> {
  readonly input: Input;
  readonly calledAt: number;
  /**
   * If undefined, the operation may take effect at any later time, or never. If set without an
   * output, it took effect by then but the client got no response.
   */
  readonly returned: { readonly at: number; readonly output: Output | undefined } | undefined;
}

/** The sequential specification of an object. */
export interface Model<State extends string, Input, Output> {
  readonly initial: State;
  /** Returns the next state, or undefined if this output is impossible. */
  step(state: State, input: Input, output: Output | undefined): State | undefined;
}

/** Limit on memoized states, about 1 GB. */
const attemptsMax = 4_000_000;

interface Call {
  readonly kind: 'call' | 'return';
  readonly operation: number;
  readonly at: number;
}

/** The events of a history in order; an operation without a response returns after everything. */
const eventsOf = <I, O>(history: readonly Operation<I, O>[]): Call[] =>
  history
    .flatMap(({ calledAt, returned }, operation): Call[] => [
      { kind: 'call', operation, at: calledAt },
      { kind: 'return', operation, at: returned?.at ?? Number.POSITIVE_INFINITY },
    ])
    .sort((a, b) => a.at - b.at || a.operation - b.operation);

/** Returns whether some sequential order explains the history. */
export const isLinearizable = <State extends string, Input, Output>(
  model: Model<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
): boolean => {
  const events = eventsOf(history);
  const visited = new Set<string>();
  const placed: { readonly operation: number; readonly before: State; readonly at: number }[] = [];
  const isPlaced = new Array<boolean>(history.length).fill(false);
  let unplacedCount = history.filter(({ returned }) => returned !== undefined).length;
  let placedBits = 0n;
  let state = model.initial;
  let position = 0;

  const place = (operation: number, next: State): void => {
    placed.push({ operation, before: state, at: position });
    isPlaced[operation] = true;
    if (history[operation]?.returned !== undefined) unplacedCount -= 1;
    placedBits |= 1n << BigInt(operation);
    state = next;
    position = 0;
  };

  const backtrack = (): boolean => {
    const last = placed.pop();
    if (last === undefined) return false;
    isPlaced[last.operation] = false;
    if (history[last.operation]?.returned !== undefined) unplacedCount += 1;
    placedBits &= ~(1n << BigInt(last.operation));
    state = last.before;
    position = last.at + 1;
    return true;
  };

  while (unplacedCount > 0) {
    const event = events[position];
    if (event === undefined) {
      if (!backtrack()) return false;
      continue;
    }
    const operation = history[event.operation];
    if (operation === undefined || isPlaced[event.operation]) {
      position += 1;
      continue;
    }
    if (event.kind === 'return') {
      // This operation returned without being placed, so backtrack.
      if (!backtrack()) return false;
      continue;
    }
    const next = model.step(state, operation.input, operation.returned?.output);
    const key = `${placedBits | (1n << BigInt(event.operation))}:${next}`;
    if (next === undefined || visited.has(key)) {
      position += 1;
      continue;
    }
    if (visited.size >= attemptsMax) throw new RangeError('the history is too complex to check');
    visited.add(key);
    place(event.operation, next);
  }
  return true;
};
