// SQL text that is no dump but a script: what would come out otherwise than with sqlite3, without
// any error, because each stretch of it is a command of its own.
import type { Refusal } from '#db/statement-class.ts';
import type { Piece } from '#db/statement-text.ts';
import { keywordOf, nameOf } from '#db/tokenizer.ts';

const counter = /last_insert_rowid|changes/i;

/** Whether it goes by `last_insert_rowid()` or `changes()` of a statement before it. */
export const looksBack = ({ verb, text, tokens }: Piece): boolean =>
  verb !== 'CREATE' &&
  counter.test(text) &&
  tokens.some(
    (token, at) =>
      tokens[at + 1]?.kind === 'open' &&
      tokens[at + 2]?.kind === 'close' &&
      counter.test(nameOf(text, token)),
  );

/** Its verb; an INSERT that may leave its row out sets no more than an UPDATE does. */
export const countingVerbOf = ({ verb, text, tokens }: Piece): string =>
  verb === 'INSERT' &&
  tokens.some((token) => ['IGNORE', 'CONFLICT'].includes(keywordOf(text, token)))
    ? 'UPDATE'
    : verb;

/** Whether these are set for `piece` behind statements with these verbs. */
export const areCountersSet = ({ text }: Piece, verbs: ReadonlySet<string>): boolean =>
  ['INSERT', 'REPLACE', ...(/last_insert_rowid/i.test(text) ? [] : ['UPDATE', 'DELETE'])].some(
    (verb) => verbs.has(verb),
  );

/** Where they are not. */
export const countersLost: Refusal = {
  reason:
    'last_insert_rowid() and changes() reach over no BEGIN, COMMIT or PRAGMA foreign_keys, nor over more than 1 MiB outside of a transaction',
  hint: 'put the statements into one transaction',
};

const isOfCounters = ({ text, tokens }: Piece): boolean =>
  nameOf(text, tokens[2]) === 'sqlite_sequence';

/**
 * Dumps empty `sqlite_sequence` before they fill it, and that is passed over: other tables would
 * lose their counters. A script that empties tables means it.
 */
export const refuseReset = (pieces: readonly Piece[]): Refusal | undefined => {
  const deletes = pieces.filter(({ verb }) => verb === 'DELETE');
  if (!deletes.some((piece) => piece.tokens.length === 3 && isOfCounters(piece))) return undefined;
  const fills = (piece: Piece): boolean =>
    piece.verb === 'INSERT'
      ? isOfCounters(piece)
      : piece.verb === 'CREATE' && keywordOf(piece.text, piece.tokens[1]) === 'TABLE';
  const changes = pieces.some(({ verb }) => ['UPDATE', 'REPLACE', 'ALTER'].includes(verb));
  if (!changes && deletes.every(isOfCounters) && pieces.some(fills)) return undefined;
  return {
    reason: 'it resets the counters of all tables',
    hint: "name each: DELETE FROM sqlite_sequence WHERE name = 'table'",
  };
};
