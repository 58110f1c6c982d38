// Gives the INSERTs of one transaction their reserved rowids. A number is chosen just before its
// statement runs, because the statements before it may have inserted rows.

import type { Command, Statement } from '#protocol/command.ts';
import type { Mutable } from '#protocol/protobuf.ts';
import { type RowidRequest, withNumbers } from '#protocol/reserved-rowids.ts';
import type { ParsedCommand } from './parsed-command.ts';
import type { RowidReservations, UsedRowids } from './rowid-reservations.ts';

export class StepRowids {
  /** An INSERT that was replayed has a number which AUTOINCREMENT has given out meanwhile. */
  hasTakenNumber = false;
  readonly #reservations: RowidReservations;
  /** The INSERTs into tables with AUTOINCREMENT that have run. */
  readonly #used: UsedRowids[] = [];
  /** So many of `#used` precede a failure or a ROLLBACK TO, which may have undone them. */
  #doubtfulCount = 0;

  constructor(reservations: RowidReservations) {
    this.#reservations = reservations;
  }

  /**
   * Returns the step with statements that take their numbers when they run.
   *
   * @param firstRowids those that were chosen when the step first ran. New ones are written to it.
   */
  attach(
    { statements: elements }: Command,
    parsed: ParsedCommand,
    requests: readonly RowidRequest[],
    firstRowids: string[],
  ): ParsedCommand {
    if (requests.length === 0) return parsed;
    const positions = new Map(requests.map(({ statement }, at) => [elements[statement], at]));
    const statements = parsed.statements.map((single) => {
      const at = positions.get(single.element) ?? -1;
      const request = requests[at];
      if (request === undefined) return single;
      const beforeRun = (): void => {
        firstRowids[at] = this.#fill(single.element, request, firstRowids[at]);
      };
      return { ...single, beforeRun };
    });
    return { ...parsed, statements };
  }

  /** Call it after a step that may have undone earlier work. */
  noteUndone(): void {
    this.#doubtfulCount = this.#used.length;
  }

  /** Call it when the transaction has become an entry that keeps its changes. */
  noteCommitted(): void {
    for (const [at, used] of this.#used.entries())
      this.#reservations.noteUsed(used, at >= this.#doubtfulCount);
  }

  #fill(element: Mutable<Statement>, request: RowidRequest, chosen: string | undefined): string {
    const { table, parameters } = request;
    const count = parameters.length;
    const first = chosen ? BigInt(chosen) : this.#reservations.reserve(table, count);
    if (first === undefined) return '';
    element.positional = withNumbers(element.positional, request, first);
    if (table.isAutoincrement) {
      const sequence = this.#reservations.sequenceOf(table);
      const used = { table: table.name, first, count, sequence };
      this.hasTakenNumber ||= this.#reservations.areTaken(used);
      this.#used.push(used);
    }
    return String(first);
  }
}
