// After a power failure the log may hold acknowledged writes that the database lacks. A leader, or
// a single node about to become one, serves no reads until it has applied them again.
import { visibleWaitMs } from '#limits.ts';
import type { ApplyFeed } from './apply-feed.ts';

export interface CatchUpContext {
  readonly lastIndex: () => number;
  readonly isLeaderOrAlone: () => boolean;
  readonly feed: Pick<ApplyFeed, 'appliedIndex' | 'overdueMs'>;
  /** Whether a writer is running and its disk is healthy. */
  readonly isWriterHealthy: () => boolean;
}

export class CatchUp {
  readonly #context: CatchUpContext;
  /** The last log index at startup, lowered if a leader truncates the log. */
  #index: number;

  constructor(context: CatchUpContext) {
    this.#context = context;
    this.#index = context.lastIndex();
  }

  /** Whether the database may lack writes that this node acknowledged before it started. */
  get isBehind(): boolean {
    const { lastIndex, isLeaderOrAlone, feed, isWriterHealthy } = this.#context;
    this.#index = Math.min(this.#index, lastIndex());
    if (feed.appliedIndex >= this.#index || !isLeaderOrAlone()) return false;
    // An entry that never finishes must not block reads forever.
    return !(feed.overdueMs > visibleWaitMs / 2 && isWriterHealthy());
  }
}
