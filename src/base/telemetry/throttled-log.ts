// Bounds the log lines that an untrusted client can cause.
import type { Logger } from './logger.ts';

const burstLines = 60;
const refillMs = 10_000;

interface Budget {
  lines: number;
  updatedMs: number;
  omitted: number;
}

/** Writes 60 lines per topic, then one every 10 seconds with a count of the `omitted` ones. */
export class ThrottledLog {
  readonly #log: Pick<Logger, 'warn'>;
  readonly #monotonicMs: () => number;
  readonly #budgets = new Map<string, Budget>();

  constructor(log: Pick<Logger, 'warn'>, monotonicMs: () => number) {
    this.#log = log;
    this.#monotonicMs = monotonicMs;
  }

  /** @param topic one of a fixed set; a flood in one topic does not hide the others */
  warn(topic: string, fields: object, message: string): void {
    const nowMs = this.#monotonicMs();
    const budget = this.#budgets.get(topic) ?? { lines: burstLines, updatedMs: nowMs, omitted: 0 };
    this.#budgets.set(topic, budget);
    budget.lines = Math.min(burstLines, budget.lines + (nowMs - budget.updatedMs) / refillMs);
    budget.updatedMs = nowMs;
    if (budget.lines < 1) {
      budget.omitted += 1;
      return;
    }
    this.#log.warn(budget.omitted === 0 ? fields : { ...fields, omitted: budget.omitted }, message);
    budget.lines -= 1;
    budget.omitted = 0;
  }
}
