// The lines of a script with every character as it is: a carriage return or a separator of Unicode
// may stand within a string, and a byte that is no UTF-8 must not be stored as another character.

import { isUtf8 } from 'node:buffer';
import { CodedError } from '#errors.ts';
import { piecesOf } from './split-sql.ts';

const lineFeed = 0x0a;

const textOf = (parts: readonly Buffer[], line: number): string => {
  const bytes = Buffer.concat(parts);
  if (isUtf8(bytes)) return bytes.toString();
  throw new CodedError('bad_request', `line ${line} is no UTF-8`, {
    hint: 'Convert the script, for example with: iconv -f latin1 -t utf8',
  });
};

/** @throws CodedError `bad_request` at a line that is no UTF-8 */
export async function* scriptLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let [parts, line]: [Buffer[], number] = [[], 1];
  for await (const chunk of chunks) {
    let from = 0;
    for (let end = chunk.indexOf(lineFeed); end >= 0; end = chunk.indexOf(lineFeed, from)) {
      yield textOf([...parts, chunk.subarray(from, end)], line);
      [parts, line, from] = [[], line + 1, end + 1];
    }
    parts.push(chunk.subarray(from));
  }
  yield textOf(parts, line);
}

// To the server each statement of the shell is a request of its own. Scripts that were written for
// sqlite3 count on more, and would store or delete the wrong rows.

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
