// Reads SQL scripts, and detects statements that depend on the state of their connection. Where the
// shell cannot keep that state, a script written for sqlite3 could otherwise change the wrong rows.

import { CodedError, messageOf } from '#base/errors.ts';
import { openStream } from '#base/io/file-streams.ts';
import { countBulk, keepYoungGenerationSmall } from '#base/io/garbage-collector.ts';
import { atOnce } from '#base/sliced.ts';
import { type DecodingFault, textOfStream } from '#base/text/decode.ts';
import { headTokensMax, makesCalls } from '#db/sql/counter-calls.ts';
import { hiddenLinesReason, hidesLines } from '#db/sql/line-ends.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { isTemporaryCreate } from '#db/sql/unused-state.ts';
import { splitSql } from '#service/sql-text.ts';

const scriptFault: DecodingFault = (line, reason) =>
  new CodedError('bad_request', `line ${line} ${reason}`);

/**
 * Yields the bytes of a file that the user has named, in chunks. It is decoded once beforehand, so
 * that a wrong encoding stores nothing.
 *
 * @param name what the error calls the file
 * @throws CodedError `usage` if it cannot be read, or the error of `fault`
 */
export async function* readInputFile(
  path: string,
  name = path,
  fault = scriptFault,
): AsyncGenerator<Buffer> {
  try {
    const { stream, bytes } = await openStream(path);
    // A pipe has no size, and can be read only once.
    if (bytes === 0) return yield* stream;
    for await (const _text of textOfStream(stream, fault));
    yield* (await openStream(path)).stream;
  } catch (error) {
    if (error instanceof CodedError) throw error;
    throw new CodedError('usage', `${name} cannot be read: ${messageOf(error)}`);
  }
}

/**
 * Splits at line feeds only: carriage returns and Unicode separators may be part of a string.
 *
 * @throws CodedError `bad_request` for a line that is not text, or that hides others
 */
export async function* readScriptLines(chunks: AsyncIterable<Buffer>): AsyncGenerator<string> {
  keepYoungGenerationSmall();
  let unfinished = '';
  let isFirst = true;
  const check = (line: string): void => {
    if (isFirst && hidesLines(line)) throw scriptFault(1, hiddenLinesReason);
    isFirst = false;
  };
  for await (const text of textOfStream(chunks, scriptFault)) {
    countBulk(text.length);
    const [first = '', ...others] = text.split('\n');
    const lines = [unfinished + first, ...others];
    unfinished = lines.pop() ?? '';
    if (lines[0] !== undefined) check(lines[0]);
    yield* lines;
  }
  check(unfinished);
  yield unfinished;
}

const escapes: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f', v: '\v' };

const resolveEscapes = (text: string): string =>
  text.replace(/\\(?:([0-7]{1,3})|(.))/g, (_, octal: string | undefined, letter: string) =>
    octal ? String.fromCharCode(Number.parseInt(octal, 8)) : (escapes[letter] ?? letter),
  );

/** Text in single quotes, text in double quotes, or a word. A closing quote may be missing. */
const argumentPattern = /'([^']*)'?|"((?:\\.|[^"])*)"?|\S+/g;

/** Splits a dot command as sqlite3 does. A backslash escapes, except between single quotes. */
export const splitArguments = (line: string): readonly string[] =>
  [...line.matchAll(argumentPattern)].map(
    ([word, singleQuoted, doubleQuoted]) => singleQuoted ?? resolveEscapes(doubleQuoted ?? word),
  );

const tokenTextsOf = (sql: string): readonly string[] =>
  tokensOf(sql).map(({ start, end }) => sql.slice(start, end));

/** Matches `PRAGMA foreign_keys` with any value that is not clearly "on". */
const foreignKeysOffPattern = /^PRAGMA .*\bforeign_keys\W*[=(](?!\W*(?:on|yes|true|1)\b)/is;

/** Whether a statement turns foreign keys off. If it fails, later deletes could cascade. */
export const disablesForeignKeys = (statement: string): boolean =>
  /^PRAGMA/i.test(statement) && foreignKeysOffPattern.test(tokenTextsOf(statement).join(' '));

/** Whether a statement can begin a transaction. If it fails, later ones would commit at once. */
export const beginsTransaction = (statement: string): boolean =>
  /^(?:BEGIN|SAVEPOINT)\b/i.test(statement);

/** Whether a statement only reads, so that cancelling it leaves no outcome in doubt. */
export const isReadStatement = (statement: string): boolean =>
  atOnce(splitSql(statement)).every(({ kind }) => kind === 'read');

/** Whether a statement creates a TEMP object, which ends with its request or transaction. */
export const createsTemporary = (text: string): boolean =>
  isTemporaryCreate({ text, tokens: tokensOf(text, 8) });

/**
 * The name, in lower case, that a statement may give to a TEMP table or view. That includes the new
 * name of any renamed table, because ALTER TABLE does not show whether the table is temporary.
 */
export const temporaryNameOf = (statement: string): string | undefined => {
  const isAlter = /^ALTER\b/i.test(statement);
  if (!isAlter && !createsTemporary(statement)) return undefined;
  const tokens = tokensOf(statement);
  const words = tokens.map((token) => keywordOf(statement, token));
  if (isAlter) {
    const endsWithRenameTo = words.at(-3) === 'RENAME';
    return endsWithRenameTo ? nameOf(statement, tokens.at(-1)) : undefined;
  }
  const isTableOrView = words.slice(1, 3).some((word) => word === 'TABLE' || word === 'VIEW');
  if (!isTableOrView) return undefined;
  const afterName = tokens.findIndex(({ kind }, at) => kind === 'open' || words[at] === 'AS');
  return nameOf(statement, tokens[afterName - 1]);
};

const counterFunctionPattern = /^["`[]?(?:last_insert_rowid|(?:total_)?changes)["`\]]?$/i;

/** Whether a statement calls last_insert_rowid() or changes(), which depend on the one before. */
export const usesPreviousStatement = (statement: string): boolean =>
  mentionsCounters(statement) && makesCalls(statement, tokensOf(statement, headTokensMax));

/** Whether a statement has a call of last_insert_rowid(), changes() or total_changes(). */
export const mentionsCounters = (statement: string): boolean => {
  // Spares most statements the tokenizer.
  if (!/last_insert_rowid|changes/i.test(statement)) return false;
  return tokenTextsOf(statement).some(
    (text, index, tokens) =>
      counterFunctionPattern.test(text) && tokens[index + 1] === '(' && tokens[index + 2] === ')',
  );
};
