// Splits the texts of a command into single SQL statements. A pure function of the command.

import { invariant } from '#base/invariant.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import type { CachedText, TextCache } from '#db/sqlite/text-cache.ts';
import type { Command, Statement } from '#protocol/command.ts';

/** A request, or one step of an interactive transaction. */
export interface ParsedCommand extends Pick<Command, 'transaction' | 'changesSchema'> {
  readonly statements: readonly SingleStatement[];
}

/** One SQL statement. An element of the request has several if its text does. */
export interface SingleStatement {
  /** The element of the request, which has the parameters. */
  readonly element: Statement;
  readonly cached: CachedText;
  /** Undefined for a text that has only comments, or that stands for an error. */
  readonly parsed: ParsedStatement | undefined;
  /** The position of `parsed` in its text. */
  readonly at: number;
  /** Parameters that earlier statements of the same text use up. */
  readonly parameterOffset: number;
  /** Its number in the entry. It feeds `random()` and identifies a recorded failure. */
  readonly number: number;
  /** It is the last of its text, so its result is the element's. */
  readonly last: boolean;
  /** A read in a bulk step. It is left out of the entry, and so must leave no trace. */
  readonly isUnlogged?: boolean;
  /** Completes the parameters of a write; see step-rowids.ts. */
  readonly beforeRun?: () => void;
}

/** Parses a command whose first statement has the number `firstNumber`. */
export const parseCommand = (
  command: Command,
  cache: TextCache,
  firstNumber = 0,
): ParsedCommand => {
  const texts = command.texts.map((text) => cache.get(text));
  const statements: SingleStatement[] = [];
  for (const element of command.statements) {
    const cached = texts[element.text];
    invariant(cached !== undefined, 'a statement names a text of its command');
    // As in rqlite, an empty text has no result.
    if (command.texts[element.text] === '') continue;
    const count = Math.max(1, cached.statements.length);
    let parameterOffset = 0;
    for (let at = 0; at < count; at++) {
      const parsed = cached.statements[at];
      const number = firstNumber + statements.length;
      const last = at === count - 1;
      statements.push({ element, cached, parsed, at, parameterOffset, number, last });
      parameterOffset += parsed?.parameters.length ?? 0;
    }
  }
  const { transaction, changesSchema } = command;
  return { transaction, changesSchema, statements };
};

/** Reads change nothing, so only the leader executes them. */
export const isRead = ({ parsed }: SingleStatement): boolean => parsed?.access === 'read';
