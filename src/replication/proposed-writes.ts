// Tracks requests whose entries are in the log. A request completes when its index is applied: with
// its outcome if the entry's term matches, otherwise with `applied: no` (Raft's Log Matching
// property).
import type { EntryId } from '#db/writer/state-machine.ts';
import type { Outcome } from '#protocol/outcome.ts';
import {
  inDoubt,
  type Respond,
  refused,
  type WriteRefusal,
  type WriteReply,
} from '#protocol/write-request.ts';

/** The outcome of an entry that was applied from the log. */
export interface EntryOutcome {
  readonly index: number;
  readonly outcome: Outcome;
}

interface ProposedWrite extends EntryId {
  readonly respond: Respond;
  /** From the leader's execution. Undefined if the outcome comes from applying the entry. */
  readonly outcome: Outcome | undefined;
  /** `renderBits` of the outcome. */
  readonly render: number;
  /** The monotonic time after which the client is told that the outcome is unknown. */
  readonly expiresMs: number;
}

const entryReplaced = refused('leadership_lost', 'another leader took over; nothing was applied');

const outcomeUnknown = inDoubt('leadership_lost', 'another leader took over', 'the write was');

const timedOut = inDoubt('timeout', 'the request timed out', 'it is');

const resultLost: WriteRefusal = {
  ...refused('result_lost', 'the write was applied, but its result was lost with the writer'),
  applied: 'yes',
};

const replyWith = (index: number, outcome: Outcome | undefined): WriteReply =>
  outcome === undefined ? resultLost : { kind: 'outcome', index, outcome };

/** A plain list suffices: it has one batch, or a few after leadership was lost and regained. */
export class ProposedWrites {
  #writes: ProposedWrite[] = [];

  get size(): number {
    return this.#writes.length;
  }

  add(write: ProposedWrite): void {
    this.#writes.push(write);
  }

  /** `renderBits` for an entry that is applied from the log; 0 if its outcome is not needed. */
  renderOf({ index, term }: EntryId): number {
    const write = this.#writes.find(
      (candidate) => candidate.index === index && candidate.term === term,
    );
    return write === undefined || write.outcome !== undefined ? 0 : write.render;
  }

  /** These consecutive entries are now committed in the database. */
  applied(entries: readonly EntryId[], outcomes: readonly EntryOutcome[]): void {
    const [first, last] = [entries[0], entries.at(-1)];
    if (first === undefined || last === undefined) return;
    this.#settle(({ index, term, outcome }) => {
      // This index is not applied yet. But terms never decrease along the log, so once an entry of
      // a later term is committed before it, this one can never commit.
      if (index > last.index) return term < last.term ? entryReplaced : undefined;
      const entry = entries[index - first.index];
      // The database passed this index without a report, so the entry's term there is unknown.
      if (entry === undefined) return outcomeUnknown;
      if (entry.term !== term) return entryReplaced;
      const result = outcome ?? outcomes.find((candidate) => candidate.index === index)?.outcome;
      return replyWith(index, result);
    });
  }

  /**
   * A new writer has opened the database, whose last entry is `last`. The previous one may have
   * committed entries and died before it reported them.
   */
  reopened(last: EntryId): void {
    this.#settle(({ index, term, outcome }) => {
      if (index > last.index) return undefined;
      // A leader never replaces its own entries, so a later one of the same term proves that this
      // one was applied. An entry of another term proves nothing either way.
      return term === last.term ? replyWith(index, outcome) : outcomeUnknown;
    });
  }

  /** Reports an unknown outcome for entries up to `index`, which will not be applied in time. */
  giveUp(index: number): void {
    this.#settle((write) => (write.index <= index ? outcomeUnknown : undefined));
  }

  expire(nowMs: number): void {
    this.#settle(({ expiresMs }) => (nowMs > expiresMs ? timedOut : undefined));
  }

  /** Responds to the writes for which `replyTo` has a reply, and keeps the others. */
  #settle(replyTo: (write: ProposedWrite) => WriteReply | undefined): void {
    for (const write of this.#writes.splice(0)) {
      const reply = replyTo(write);
      if (reply === undefined) this.#writes.push(write);
      else write.respond(reply);
    }
  }
}
