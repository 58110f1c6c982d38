// Whether a batch is sent again, and what is known of it when it is not. All tries go under one
// key, so that one of them at most is applied, as long as the key is remembered.
import { queueDoubtMsMax, queueRetryMsMax } from '#http/limits.ts';
import { type BatchEnd, inDoubt, isLeaderless, isOfOneStatement, isPassing } from './batch-end.ts';

/** The tries of one batch. */
export class Tries {
  /** One of them may have been applied. */
  #inDoubt = false;
  #untilMs: number | undefined;
  /** Met in doubt. The others of the batch can go by themselves once no try is applied. */
  #refusal: BatchEnd | undefined;
  /** What the last try met. */
  #failed: BatchEnd | undefined;

  /** Whether a probe is to be sent in the place of the batch. */
  get probes(): boolean {
    return this.#refusal !== undefined;
  }

  /** Takes what came of a try; gives the end of the batch, undefined: try again. */
  met(said: BatchEnd, sentMs: number, nowMs: number): BatchEnd | undefined {
    // A probe may have found its key free because it is forgotten.
    if (this.probes && this.#isOverdue(nowMs)) return this.overdue(nowMs);
    if (said.kind === 'written' || this.#isOverdue(nowMs)) return this.last(said);
    this.#failed = said;
    const { fault } = said;
    if (this.#inDoubt && !this.probes && said.undone !== true && isOfOneStatement(fault)) {
      this.#refusal = said;
      return undefined;
    }
    if (!isPassing(fault)) return this.last(said);
    if (fault.applied === 'unknown' && !this.#inDoubt) {
      this.#inDoubt = true;
      this.#untilMs = sentMs + queueDoubtMsMax;
    }
    if (!this.#inDoubt && isLeaderless(fault)) {
      this.#untilMs = undefined;
      return undefined;
    }
    this.#untilMs ??= nowMs + queueRetryMsMax;
    return nowMs < this.#untilMs ? undefined : this.last(said);
  }

  /** The end of a batch that is not to be sent any more; asked before each try. */
  overdue(nowMs: number): BatchEnd | undefined {
    const end = this.#refusal ?? this.#failed;
    return end !== undefined && this.#isOverdue(nowMs) ? inDoubt(end) : undefined;
  }

  #isOverdue(nowMs: number): boolean {
    return this.#inDoubt && nowMs >= (this.#untilMs ?? 0);
  }

  /** The end of the batch behind a try that no other follows. */
  last(said: BatchEnd): BatchEnd {
    if (this.#refusal === undefined) return this.#inDoubt ? inDoubt(said) : said;
    return said.kind === 'written' ? this.#refusal : inDoubt(this.#refusal);
  }
}
