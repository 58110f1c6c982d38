// To the server each statement of the shell is a request of its own. Scripts that were written for
// sqlite3 count on more, and would store or delete the wrong rows.
import { piecesOf } from './split-sql.ts';

const turnsOff = /^PRAGMA .*\bforeign_keys\W*[=(](?!\W*(?:on|yes|true|1)\b)/is;

/** Whether what follows counts on this statement: to be undone, or not to cascade. */
export const isReliedOn = (statement: string): boolean =>
  /^(?:BEGIN|SAVEPOINT)\b/i.test(statement) ||
  (/^PRAGMA/i.test(statement) && turnsOff.test(piecesOf(statement).join(' ')));

/** Whether it creates a TEMP object, which would be gone before the next statement. */
export const createsTemporary = (statement: string): boolean =>
  /^CREATE\s+(?:TEMP(?:ORARY)?\b|\w+\s+(?:IF\s+NOT\s+EXISTS\s+)?\W?temp\W?\s*\.)/i.test(statement);

const counter = /^["`[]?(?:last_insert_rowid|changes)["`\]]?$/i;

/** Whether it asks what the statement before it has done. */
export const looksBack = (statement: string): boolean =>
  /last_insert_rowid|changes/i.test(statement) &&
  !/^CREATE\s+(?:TRIGGER|VIEW)\b/i.test(statement) &&
  piecesOf(statement).some(
    (text, at, all) => counter.test(text) && all[at + 1] === '(' && all[at + 2] === ')',
  );
