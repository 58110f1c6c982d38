// Reads SQL scripts, and detects statements that depend on the state of their connection. Where the
// shell cannot keep that state, a script written for sqlite3 could otherwise change the wrong rows.

import { isUtf8 } from 'node:buffer';
import { CodedError, messageOf } from '#errors.ts';
import { splitSql } from '#http/hrana/sql-text.ts';
import { openStream } from '#io/file-streams.ts';
import { atOnce } from '#protocol/sliced.ts';
import { keywordOf, nameOf, tokensOf } from '#sql/tokenizer.ts';

const lineFeed = 0x0a;

/** @param name stands for the file in the error. @throws CodedError `usage` */
export async function* readInputFile(path: string, name = path): AsyncGenerator<Buffer> {
  try {
    yield* (await openStream(path)).stream;
  } catch (error) {
    throw new CodedError('usage', `${name} cannot be read: ${messageOf(error)}`);
  }
}

const decodeLine = (parts: readonly Buffer[], line: number): string => {
  const bytes = Buffer.concat(parts);
  if (isUtf8(bytes)) return bytes.toString();
  throw new CodedError('bad_request', `line ${line} is not valid UTF-8`, {
    hint: 'Convert the script, for example with: iconv -f latin1 -t utf8',
  });
};

/**
 * Splits at line feeds only: carriage returns and Unicode separators may be part of a string.
 *
 * @throws CodedError `bad_request` for invalid UTF-8, which decoding would silently alter
 */
export async function* readScriptLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let [parts, line]: [Buffer[], number] = [[], 1];
  for await (const chunk of chunks) {
    let from = 0;
    for (let end = chunk.indexOf(lineFeed); end >= 0; end = chunk.indexOf(lineFeed, from)) {
      yield decodeLine([...parts, chunk.subarray(from, end)], line);
      [parts, line, from] = [[], line + 1, end + 1];
    }
    parts.push(chunk.subarray(from));
  }
  yield decodeLine(parts, line);
}

const escapes: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f', v: '\v' };

const resolveEscapes = (text: string): string =>
  text.replace(/\\(?:([0-7]{1,3})|(.))/g, (_, octal: string | undefined, letter: string) =>
    octal ? String.fromCharCode(Number.parseInt(octal, 8)) : (escapes[letter] ?? letter),
  );

/** Splits a dot command as sqlite3 does. A backslash escapes, except between single quotes. */
export const splitArguments = (line: string): readonly string[] =>
  [...line.matchAll(/'([^']*)'?|"((?:\\.|[^"])*)"?|\S+/g)].map(
    ([word, literal, quoted]) => literal ?? resolveEscapes(quoted ?? word),
  );

const tokenTextsOf = (sql: string): readonly string[] =>
  tokensOf(sql).map(({ start, end }) => sql.slice(start, end));

const foreignKeysOffPattern = /^PRAGMA .*\bforeign_keys\W*[=(](?!\W*(?:on|yes|true|1)\b)/is;

/** Whether later statements depend on this one to disable cascading. */
export const disablesForeignKeys = (statement: string): boolean =>
  /^PRAGMA/i.test(statement) && foreignKeysOffPattern.test(tokenTextsOf(statement).join(' '));

/** Whether later statements depend on this one for rollback. */
export const beginsTransaction = (statement: string): boolean =>
  /^(?:BEGIN|SAVEPOINT)\b/i.test(statement);

/** Whether it cannot change anything. */
export const isReadStatement = (statement: string): boolean =>
  atOnce(splitSql(statement)).every(({ kind }) => kind === 'read');

/** Whether it creates a TEMP object, which ends with its request or transaction. */
export const createsTemporary = (statement: string): boolean =>
  /^CREATE\s+(?:TEMP(?:ORARY)?\b|\w+\s+(?:IF\s+NOT\s+EXISTS\s+)?\W?temp\W?\s*\.)/i.test(statement);

/** The name of the TEMP table or view that it creates, or of a table that it renames. */
export const temporaryNameOf = (statement: string): string | undefined => {
  const isAlter = /^ALTER\b/i.test(statement);
  if (!isAlter && !createsTemporary(statement)) return undefined;
  const tokens = tokensOf(statement);
  const words = tokens.map((token) => keywordOf(statement, token));
  if (isAlter) return words.at(-3) === 'RENAME' ? nameOf(statement, tokens.at(-1)) : undefined;
  if (!words.slice(1, 3).some((word) => word === 'TABLE' || word === 'VIEW')) return undefined;
  const end = tokens.findIndex(({ kind }, at) => kind === 'open' || words[at] === 'AS');
  return nameOf(statement, tokens[end - 1]);
};

const counterFunctionPattern = /^["`[]?(?:last_insert_rowid|changes)["`\]]?$/i;

/** Whether it calls last_insert_rowid() or changes(), which depend on the previous statement. */
export const usesPreviousStatement = (statement: string): boolean =>
  /last_insert_rowid|changes/i.test(statement) &&
  !/^CREATE\s+(?:TRIGGER|VIEW)\b/i.test(statement) &&
  tokenTextsOf(statement).some(
    (text, index, tokens) =>
      counterFunctionPattern.test(text) && tokens[index + 1] === '(' && tokens[index + 2] === ')',
  );
