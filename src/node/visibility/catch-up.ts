// Behind a crash the log of a node may hold writes that were answered and that its database lacks:
// those of an open group, and after a cut of power more. Where it leads, or will because it is
// alone, reads wait until they are applied anew.
import { visibleWaitMs } from '#limits.ts';
import type { Raft } from '#raft/raft.ts';

type Core = Pick<Raft, 'lastIndex' | 'softState' | 'membership'>;

/** See the head of this file. */
export class CatchUp {
  readonly #raft: Core;
  readonly #self: string;
  readonly #nowMs: () => number;
  /** The end of the log at the start, unless a leader has cut it since. */
  #index: number;
  #untilMs: number | undefined;

  /** @param nowMs a monotonic clock */
  constructor(raft: Core, self: string, nowMs: () => number) {
    this.#raft = raft;
    this.#self = self;
    this.#nowMs = nowMs;
    this.#index = raft.lastIndex;
  }

  /** Whether reads wait now. Not for long: a node that cannot apply still serves what it has. */
  holdsReads(appliedIndex: number): boolean {
    this.#index = Math.min(this.#index, this.#raft.lastIndex);
    if (appliedIndex >= this.#index) return false;
    const { softState, membership } = this.#raft;
    const isAlone = membership.voters.length === 1 && membership.voters[0] === this.#self;
    if (softState.role !== 'leader' && !isAlone) return false;
    this.#untilMs ??= this.#nowMs() + visibleWaitMs;
    return this.#nowMs() < this.#untilMs;
  }
}
