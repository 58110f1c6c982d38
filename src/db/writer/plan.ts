// Splits a command into the SQL statements to execute. A pure function of the command.

import type { CachedText, TextCache } from '#db/sqlite/text-cache.ts';
import { invariant } from '#invariant.ts';
import type { Command, Statement } from '#protocol/command.ts';
import { type ParsedStatement, touchesSchema } from '#sql/statement-text.ts';

/** One SQL statement. An element of the request has several if its text does. */
export interface Unit {
  readonly cached: CachedText;
  /** Undefined for a text that has only comments, or that stands for an error. */
  readonly parsed: ParsedStatement | undefined;
  /** The position of `parsed` in its text. */
  readonly at: number;
  readonly statement: Statement;
  /** Parameters that earlier statements of the same text use up. */
  readonly parameterOffset: number;
  /** Its number in the entry. It feeds `random()` and identifies a recorded failure. */
  readonly number: number;
  /** It is the last of its text, so its result is the element's. */
  readonly last: boolean;
}

/** A request, or one step of an interactive transaction. */
export interface Plan {
  readonly command: Command;
  readonly units: readonly Unit[];
  /** A text calls `last_insert_rowid()` or `changes()`. */
  readonly callsCounters: boolean;
  /** It may change the schema or the statistics. */
  readonly touchesSchema: boolean;
}

/** Plans a command whose first statement has the number `firstNumber`. */
export const planCommand = (command: Command, cache: TextCache, firstNumber = 0): Plan => {
  const texts = command.texts.map((text) => cache.get(text));
  const units: Unit[] = [];
  for (const statement of command.statements) {
    const cached = texts[statement.text];
    invariant(cached !== undefined, 'a statement names a text of its command');
    // As in rqlite, an empty text has no result.
    if (command.texts[statement.text] === '') continue;
    const count = Math.max(1, cached.statements.length);
    let parameterOffset = 0;
    for (let at = 0; at < count; at++) {
      const parsed = cached.statements[at];
      const number = firstNumber + units.length;
      units.push({
        cached,
        parsed,
        at,
        statement,
        parameterOffset,
        number,
        last: at === count - 1,
      });
      parameterOffset += parsed?.parameters.length ?? 0;
    }
  }
  return {
    command,
    units,
    callsCounters: texts.some((text) => text.callsCounters),
    touchesSchema: texts.some(({ statements }) => statements.some(touchesSchema)),
  };
};

/** Reads change nothing, so only the leader executes them. */
export const isRead = ({ parsed }: Unit): boolean => parsed?.access === 'read';
