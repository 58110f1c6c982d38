// Follows a transaction and its savepoints through a script, without running it, by the rules of
// sqlite.org/lang_savepoint.html. A level is the BEGIN or SAVEPOINT statement that opened it.
// The writer has its own stack (writer/savepoint-stack.ts), which must replay old logs as they ran.

import { keywordOf, nameOf, type Token, tokensOf } from './tokenizer.ts';

/** A statement of transaction control. */
export interface Control {
  /** BEGIN, COMMIT, END, ROLLBACK, SAVEPOINT or RELEASE. */
  readonly verb: string;
  /** The savepoint that it names, in lower case. */
  readonly name: string | undefined;
}

/** `ROLLBACK TRANSACTION t TO SAVEPOINT name` is the longest form. */
const tokensMax = 6;

/** Reads one statement of transaction control, without its semicolon. It checks no syntax. */
export const controlFrom = (
  text: string,
  tokens: readonly Token[] = tokensOf(text, tokensMax),
): Control => {
  const keywords = tokens.map((token) => keywordOf(text, token));
  const [verb = ''] = keywords;
  const isNamed =
    verb === 'ROLLBACK' ? keywords.includes('TO') : verb === 'SAVEPOINT' || verb === 'RELEASE';
  return { verb, name: isNamed ? nameOf(text, tokens.at(-1)) : undefined };
};

/**
 * Changes the open levels as a statement does. The transaction has ended if none is left.
 *
 * @param levels outermost first. They are changed in place, so that deep nesting costs no copies.
 * @param control may have further fields, which its level then keeps
 * @returns SQLite's message if the statement would fail here. `levels` is then unchanged.
 */
export const followControl = <Level extends Control>(
  levels: Level[],
  control: Level,
): string | undefined => {
  const { verb, name } = control;
  if (verb === 'BEGIN' && levels.length > 0)
    return 'cannot start a transaction within a transaction';
  if (verb === 'BEGIN' || verb === 'SAVEPOINT') {
    levels.push(control);
  } else if (name === undefined) {
    const action = verb === 'ROLLBACK' ? 'rollback' : 'commit';
    if (levels.length === 0) return `cannot ${action} - no transaction is active`;
    levels.length = 0;
  } else {
    const at = levels.findLastIndex((level) => level.name === name);
    if (at < 0) return `no such savepoint: ${name}`;
    // Both end all later savepoints, but ROLLBACK TO keeps the one that it names.
    levels.length = verb === 'ROLLBACK' ? at + 1 : at;
  }
  return undefined;
};
