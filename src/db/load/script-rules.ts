// SQL text that is no dump but a script: what would come out otherwise than with sqlite3, without
// any error, because each stretch of it is a command of its own.
import { pieceAsksForCounters } from '#db/leftover-counters.ts';
import type { Refusal } from '#db/statement-class.ts';
import type { Piece } from '#db/statement-text.ts';
import { keywordOf, nameOf } from '#db/tokenizer.ts';

/** Whether it goes by `last_insert_rowid()` or `changes()` of a statement before it. */
export const looksBack = (piece: Piece): boolean =>
  piece.verb !== 'CREATE' && pieceAsksForCounters(piece);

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
  if (deletes.every(isOfCounters) && pieces.some(fills)) return undefined;
  return {
    reason: 'it resets the counters of all tables',
    hint: "name each: DELETE FROM sqlite_sequence WHERE name = 'table'",
  };
};
