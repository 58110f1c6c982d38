// Behind a crash the log of a node may hold writes that were answered and that its database lacks:
// those of an open group, and after a cut of power more. Where it leads, or will because it is
// alone, nothing is read until they are applied anew.
import { visibleWaitMs } from '#limits.ts';
import type { ApplyFeed } from '#node/apply-feed.ts';

/** What is looked at; all of it changes. */
export interface CatchUpContext {
  readonly lastIndex: () => number;
  readonly leadsOrIsAlone: () => boolean;
  readonly feed: Pick<ApplyFeed, 'appliedIndex' | 'stalledMs'>;
  /** Whether a writer runs, on a disk that works. */
  readonly writerIsWell: () => boolean;
}

/** See the head of this file. */
export class CatchUp {
  readonly #context: CatchUpContext;
  /** The end of the log at the start, unless a leader has cut it since. */
  #index: number;

  constructor(context: CatchUpContext) {
    this.#context = context;
    this.#index = context.lastIndex();
  }

  /** Whether the database may lack what this node answered before it started. */
  get isBehind(): boolean {
    const { lastIndex, leadsOrIsAlone, feed, writerIsWell } = this.#context;
    this.#index = Math.min(this.#index, lastIndex());
    if (feed.appliedIndex >= this.#index || !leadsOrIsAlone()) return false;
    // An entry that takes so long was in no group, and all before it are committed.
    return !(feed.stalledMs > visibleWaitMs / 2 && writerIsWell());
  }
}
