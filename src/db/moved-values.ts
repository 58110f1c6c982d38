// What a statement reads from tables and puts back into them, as SQLite's authorizer reports it:
// whoever reads what was made longer before makes it longer still.

import type { StoredMove } from '#command/stored-lengths.ts';
import { action } from './authorizer-actions.ts';
import { lengthensText } from './function-weights.ts';
import { folded } from './names.ts';
import type { Report } from './twin.ts';

/** `table.column`; of a report that names no column the table. */
const nameIn = ({ first, second }: Report): string =>
  [first, second].flatMap((name) => (name === null ? [] : [folded(name)])).join('.');

/** The schema grows with what is sent. */
const isOfUsers = (name: string): boolean => !name.startsWith('sqlite_');

/** What the twin knows. */
export interface MoveSources {
  readonly isView: (name: string) => boolean;
  /** Columns that change with others of these tables: generated ones, and by foreign keys. */
  readonly changedWith: (tables: readonly string[]) => readonly string[];
}

/** Collects the reports on one statement. */
export class MovedValues {
  readonly #from = new Set<string>();
  /** What the statement writes itself, and what its triggers do. */
  readonly #own = new Set<string>();
  readonly #triggered = new Set<string>();
  readonly #tables = new Set<string>();
  readonly #through = new Set<string>();
  #lengthens: boolean;

  constructor(text: string) {
    this.#lengthens = text.includes('||');
  }

  /** One more report. */
  see(report: Report): void {
    const table = folded(report.first ?? '');
    const { through } = report;
    if (report.action === action.function) {
      this.#lengthens ||= through === null && lengthensText(folded(report.second ?? ''));
    } else if (report.action === action.read) {
      this.#from.add(table).add(nameIn(report));
      if (through !== null) this.#through.add(through);
    } else if (report.action === action.update || report.action === action.insert) {
      // The rest of the row is written anew.
      if (report.action === action.update) this.#from.add(table);
      this.#tables.add(table);
      (through === null ? this.#own : this.#triggered).add(nameIn(report));
    } else if (report.action === action.createTable) this.#own.add(table);
  }

  /** Whether it works on rows of users. */
  get touches(): boolean {
    return [...this.#from].some(isOfUsers);
  }

  /**
   * The moves of a statement that makes values at most `growth` times as long as stored ones. That
   * may be for a generated column or a trigger, while the statement itself only counts.
   */
  moves(growth: number, { isView, changedWith }: MoveSources): readonly StoredMove[] {
    if (growth === 0) return [];
    const lengthens = this.#lengthens || [...this.#through].some(isView);
    const from = [...this.#from].filter(isOfUsers);
    const own = [...this.#own].filter(isOfUsers);
    const later = [...this.#triggered, ...changedWith([...this.#tables])].filter(isOfUsers);
    const moves = [
      { growth: lengthens ? growth : Math.min(1, growth), from, into: own },
      { growth, from, into: later },
    ];
    return from.length === 0 ? [] : moves.filter(({ into }) => into.length > 0);
  }
}
