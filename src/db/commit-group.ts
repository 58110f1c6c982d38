// Batches of small writes that share one transaction. A COMMIT writes two pages at least, however
// little has changed, and makes nothing safer: the Raft log has the entries. All it does is show
// them to readers, so it may wait while nobody reads (docs/SQL.md, "Group commit").
import { groupEntriesMax, groupWorkMsMax } from '#limits.ts';

/** What the open transaction holds of batches that were answered. */
export class CommitGroup {
  #entries = 0;
  #workMs = 0;

  /** Whether something was answered that is not committed. */
  get isOpen(): boolean {
    return this.#entries > 0;
  }

  /** Whether it may stay open behind so much more work, milliseconds. */
  hasTimeFor(workMs: number): boolean {
    return this.#workMs + workMs <= groupWorkMsMax;
  }

  /** Adds a batch that took so long; false: the group is full, and to be committed with it. */
  add(entries: number, workMs: number): boolean {
    if (this.#entries + entries > groupEntriesMax) return false;
    if (!this.hasTimeFor(workMs)) return false;
    this.#entries += entries;
    this.#workMs += workMs;
    return true;
  }

  /** Its transaction is over; whether it was open. */
  end(): boolean {
    const { isOpen } = this;
    this.#entries = 0;
    this.#workMs = 0;
    return isOpen;
  }
}
