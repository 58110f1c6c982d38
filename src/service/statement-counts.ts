// How many statements an API server has seen, and how many of them failed with each code. Both
// APIs report such failures inside a response with status 200, so no HTTP metric shows them.
import type { ErrorCode } from '#base/errors.ts';
import type { Sample } from '#base/telemetry/exposition.ts';
import {
  type SqlFailureCode,
  type StatementCost,
  sqlFailureCodes,
} from '#protocol/statement-cost.ts';

/** A fixed set, so that clients cannot create new series. */
export type FailureCode = SqlFailureCode | ErrorCode;

export class StatementCounts {
  #total = 0;
  /** Prometheus would miss the first failures of a series that did not begin at 0. */
  readonly #failures = new Map<FailureCode, number>(sqlFailureCodes.map((code) => [code, 0]));

  /** Counts statements that a reader or the writer has run. */
  addRuns({ calls, errorsByCode }: StatementCost): void {
    this.#total += calls;
    if (errorsByCode === undefined) return;
    for (const [at, code] of sqlFailureCodes.entries()) this.#add(code, errorsByCode[at] ?? 0);
  }

  /** Counts statements that have failed without a result from a reader or the writer. */
  addFailed(code: FailureCode, statements = 1): void {
    this.#total += statements;
    this.#add(code, statements);
  }

  samples(): readonly Sample[] {
    return [
      { name: 'stockade_statements_total', labels: {}, value: this.#total },
      ...Array.from(this.#failures, ([code, value]) => ({
        name: 'stockade_statement_failures_total',
        labels: { code },
        value,
      })),
    ];
  }

  #add(code: FailureCode, count: number): void {
    this.#failures.set(code, (this.#failures.get(code) ?? 0) + count);
  }
}
