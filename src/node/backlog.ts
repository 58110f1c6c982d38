// What the log has and the database has not, counted and weighed: none of it can be trimmed, and a
// start has to apply all of it. Beyond a bound the leader takes no proposals.
import type { BackendRefusal } from '#http/backend.ts';
import { unappliedBytesMax, unappliedEntriesMax } from '#limits.ts';
import type { Entry } from '#raft/entry.ts';
import type { ApplyFeed } from './apply-feed.ts';
import { refused } from './proposals.ts';

/** Entries are weighed in stretches of so many bytes: few numbers, however long a writer stands. */
const stretchBytes = 256 * 1024;

interface Stretch {
  lastIndex: number;
  bytes: number;
}

/** The backlog of one node; entries from before its start are counted, not weighed. */
export class Backlog {
  readonly #feed: Pick<ApplyFeed, 'appliedIndex' | 'lagEntries'>;
  readonly #stretches: Stretch[] = [];
  #bytes = 0;

  constructor(feed: Pick<ApplyFeed, 'appliedIndex' | 'lagEntries'>) {
    this.#feed = feed;
  }

  /** These entries entered the log, in the place of others with their indexes. */
  appended(entries: readonly Entry[]): void {
    this.#forgetApplied();
    const stretches = this.#stretches;
    const from = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    while ((stretches.at(-1)?.lastIndex ?? 0) >= from) this.#bytes -= stretches.pop()?.bytes ?? 0;
    for (const { index, data } of entries) {
      const last = stretches.at(-1);
      if (last === undefined || last.bytes >= stretchBytes) {
        stretches.push({ lastIndex: index, bytes: data.length });
      } else {
        last.lastIndex = index;
        last.bytes += data.length;
      }
      this.#bytes += data.length;
    }
  }

  /** Why no proposal is taken; undefined: one is. */
  get closed(): BackendRefusal | undefined {
    if (this.#bytes > unappliedBytesMax) this.#forgetApplied();
    return this.#bytes > unappliedBytesMax || this.#feed.lagEntries > unappliedEntriesMax
      ? refused('queue_full', 'the database cannot keep up with the log; try again')
      : undefined;
  }

  #forgetApplied(): void {
    const { appliedIndex } = this.#feed;
    while ((this.#stretches[0]?.lastIndex ?? Number.POSITIVE_INFINITY) <= appliedIndex) {
      this.#bytes -= this.#stretches.shift()?.bytes ?? 0;
    }
  }
}
