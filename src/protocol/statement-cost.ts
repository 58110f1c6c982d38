// What the statements of one request cost. The reader or writer that runs them measures it.

/** SQLite's primary result codes that a statement can have, and that of too large a result. */
export const sqlFailureCodes = [
  'SQLITE_ERROR',
  'SQLITE_CONSTRAINT',
  'SQLITE_MISMATCH',
  'SQLITE_RANGE',
  'SQLITE_READONLY',
  'SQLITE_TOOBIG',
  'result_too_large',
] as const;

export type SqlFailureCode = (typeof sqlFailureCodes)[number];

/** Shortens an extended code. Any other code, or none, counts as `SQLITE_ERROR`. */
export const sqlFailureCodeOf = (code = ''): SqlFailureCode =>
  code === 'RESPONSE_TOO_LARGE'
    ? 'result_too_large'
    : (sqlFailureCodes.find((primary) => code.startsWith(primary)) ?? 'SQLITE_ERROR');

/** The sum over the runs of one text. */
export interface StatementCost {
  /** An index into the request's texts, or {@link furtherTexts}. */
  readonly text: number;
  calls: number;
  errors: number;
  /** `errors` by their position in {@link sqlFailureCodes}. Absent if there are none. */
  errorsByCode?: readonly number[];
  /** Returned or changed. */
  rows: number;
  totalMs: number;
  longestMs: number;
}

/** Counts a run that has failed with this code. */
export const addFailure = (cost: StatementCost, code: string | undefined): void => {
  const failed = sqlFailureCodeOf(code);
  cost.errors += 1;
  cost.errorsByCode = sqlFailureCodes.map(
    (known, at) => (cost.errorsByCode?.[at] ?? 0) + Number(known === failed),
  );
};

/** A request reports this many texts separately. */
export const measuredTextsMax = 256;

/** Stands for all texts beyond those. */
export const furtherTexts = -1;

/** Times the statements of a request, one after the other. */
export class CostMeter {
  /** In the order of their first runs. Complete after `pause`. */
  readonly costs: StatementCost[] = [];
  readonly #nowMs: () => number;
  #current: StatementCost | undefined;
  #currentMs = 0;
  #sinceMs = 0;

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Ends a run and begins the next. The caller adds rows and errors to the result. */
  start(text: number): StatementCost {
    this.pause();
    const cost = this.#current?.text === text ? this.#current : this.#costOf(text);
    cost.calls += 1;
    this.#current = cost;
    this.#currentMs = 0;
    return cost;
  }

  /** Accounts for the time so far. */
  pause(): void {
    const nowMs = this.#nowMs();
    const elapsedMs = nowMs - this.#sinceMs;
    this.#sinceMs = nowMs;
    if (this.#current === undefined) return;
    this.#currentMs += elapsedMs;
    this.#current.totalMs += elapsedMs;
    this.#current.longestMs = Math.max(this.#current.longestMs, this.#currentMs);
  }

  /** Leaves out the time since `pause`. */
  resume(): void {
    this.#sinceMs = this.#nowMs();
  }

  #costOf(text: number): StatementCost {
    const known = this.costs.find((cost) => cost.text === text || cost.text === furtherTexts);
    if (known !== undefined) return known;
    const index = this.costs.length < measuredTextsMax ? text : furtherTexts;
    const cost = { text: index, calls: 0, errors: 0, rows: 0, totalMs: 0, longestMs: 0 };
    this.costs.push(cost);
    return cost;
  }
}
