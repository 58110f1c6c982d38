// Strong reads that wait for a barrier. Any entry that is proposed after their arrival serves as
// that.

import type { EntryId } from '#db/writer/state-machine.ts';
import { noResults } from '#protocol/outcome.ts';
import type { Respond, WriteRefusal } from '#protocol/write-request.ts';
import type { ProposedWrites } from './proposed-writes.ts';

const barriersMax = 16_384;
const deadlineMs = 30_000;

export class Barriers {
  /**
   * They have waited for a batch that proposed nothing, so they get their own entry next. A series
   * of writes that are killed or rolled back would otherwise starve strong reads.
   */
  areOverdue = false;
  readonly #proposed: ProposedWrites;
  readonly #waiting: Respond[] = [];

  constructor(proposed: ProposedWrites) {
    this.#proposed = proposed;
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** False if too many wait. */
  push(respond: Respond): boolean {
    if (this.size >= barriersMax) return false;
    this.#waiting.push(respond);
    return true;
  }

  /** Lets all of them respond when this new entry is applied. */
  attach({ index, term }: EntryId, nowMs: number): void {
    const expiresMs = nowMs + deadlineMs;
    for (const respond of this.#takeAll())
      this.#proposed.add({ index, term, respond, outcome: noResults, render: 0, expiresMs });
  }

  refuse(reason: WriteRefusal): void {
    for (const respond of this.#takeAll()) respond(reason);
  }

  #takeAll(): readonly Respond[] {
    this.areOverdue = false;
    return this.#waiting.splice(0);
  }
}
