// The node's part in group commit (docs/SQL.md). The writer may leave its transaction open behind a
// batch only while no front reads; a front that begins to is told when the database file has all
// that was reported as applied, and from then on nothing is reported before the file has it.
import type { AppliedBatch, CommittedEntry } from '#db/writer.ts';
import type { SendToWriter } from '#node/apply-feed.ts';

/** What is needed of a writer; it does what it is told in order. */
export interface GroupingWriter {
  /** `done` gets undefined when the writer is gone. */
  apply(
    entries: readonly CommittedEntry[],
    mayGroup: boolean,
    done: (batch: AppliedBatch | undefined) => void,
  ): void;
  /** Has an open group committed. */
  commit(): void;
  /** Tells how far the file has come whenever a group was committed, whatever for. */
  onCommitted(listener: (index: number) => void): void;
}

/** Who reads; one that is `closed` does not. */
interface Front {
  readonly closed: boolean;
}

/** See the head of this file. */
export class GroupCommits {
  readonly #diskIsWell: () => boolean;
  readonly #reading = new Set<Front>();
  #writer: GroupingWriter | undefined;
  /** The last entry that was reported and is not in the file; 0: there is none. */
  #owedIndex = 0;
  /** The writer that held it has died: its successor applies it anew. */
  #isLost = false;
  #waiting: (() => void)[] = [];
  /** Reports of batches that were under way when reads began, until they are committed. */
  #withheld: (() => void)[] = [];

  /** @param diskIsWell false: a COMMIT may fail, and nothing is answered before it */
  constructor(diskIsWell: () => boolean) {
    this.#diskIsWell = diskIsWell;
  }

  /** Whether the present writer lacks something that an earlier one had reported. */
  get isReplaying(): boolean {
    return this.#isLost;
  }

  /**
   * A new writer holds everything up to `appliedIndex`; gives the way to it. What the log has by
   * now, up to `lastIndex`, is not grouped: one of those entries may have ended the last writer.
   */
  attach(writer: GroupingWriter, appliedIndex: number, lastIndex: number): SendToWriter {
    this.#writer = writer;
    this.#withheld = [];
    this.#isLost = true;
    this.#committed(appliedIndex);
    writer.onCommitted((index) => {
      if (writer === this.#writer) this.#committed(index);
    });
    return (entries, done) => {
      const isNew = (entries[0]?.index ?? 0) > lastIndex;
      writer.apply(entries, isNew && !this.#isRead() && this.#diskIsWell(), (batch) => {
        if (batch === undefined || writer !== this.#writer) done(undefined);
        else this.#report(batch, done);
      });
    };
  }

  /** `done` is called when the file has all that was reported; so it stays until `endReads`. */
  beginReads(front: Front, done: () => void): void {
    this.#reading.add(front);
    this.whenVisible(done);
  }

  /** The front will say so before it reads again. */
  endReads(front: Front): void {
    this.#reading.delete(front);
  }

  /** `done` is called when the file has all that was reported by now, perhaps at once. */
  whenVisible(done: () => void): void {
    // Also behind batches that are under way.
    this.#writer?.commit();
    if (this.#owedIndex === 0) done();
    else this.#waiting.push(done);
  }

  #isRead(): boolean {
    for (const front of this.#reading) if (front.closed) this.#reading.delete(front);
    return this.#reading.size > 0;
  }

  #report(batch: AppliedBatch, done: (batch: AppliedBatch) => void): void {
    if (!batch.grouped) this.#committed(batch.appliedIndex);
    else if (this.#isRead() || this.#withheld.length > 0) {
      this.#withheld.push(() => done(batch));
      return;
    } else this.#owedIndex = batch.appliedIndex;
    done(batch);
  }

  #committed(index: number): void {
    for (const report of this.#withheld.splice(0)) report();
    if (index < this.#owedIndex) return;
    this.#owedIndex = 0;
    this.#isLost = false;
    for (const done of this.#waiting.splice(0)) done();
  }
}
