// Recognizes an INSERT that only stores one row of values or fails. The text matching is
// conservative: a rejected statement merely runs unmerged.
import type { Engine, SqlValue } from '#db/sqlite/connection.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { nameOf, type Token } from '#sql/tokenizer.ts';

/** `INSERT INTO t [(a, b)] VALUES (?, 'literal')`. */
export interface PlainInsert {
  /** Ends with the row's closing parenthesis. */
  readonly text: string;
  /** The values with their parentheses. */
  readonly row: string;
  /** The number of parameters. */
  readonly width: number;
  /** The zero-based parameter that is the rowid, if any. */
  readonly keyAt: number | undefined;
}

/** The token sequence, with `n` for each name, `v` for each literal and at most 32 values. */
const plainForm = /^insert into n (?:\( n (?:, n )*\) )?values \( [?v] (?:, [?v] ){0,31}\)$/;

/** Beyond ASCII, SQLite and JavaScript do not agree on which names are equal. */
const notAscii = /\P{ASCII}/u;

/** Features that skip rows, end transactions, act per statement, or remove the rowid. */
const notPlain = /conflict|references|autoincrement|random|changes|last_insert_rowid|without/i;

/** The table, unless there are triggers on it; and whether its key is other than the rowid. */
const tableSql = `SELECT sql, EXISTS (SELECT 1 FROM temp.pragma_index_list(:name) WHERE origin = 'pk')
  FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND lower(name) = :name
  AND NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = :name)`;

const columnsSql = `SELECT lower(name), pk, hidden, dflt_value FROM temp.pragma_table_xinfo(:name)
  ORDER BY cid`;

/** A text, a number, or a word such as NULL and CURRENT_TIME. */
const literal = /^(?:'[^']*'|-?[\w.]+)$/;

/** SQLite evaluates a constant once per statement, and the first row may modify it in place. */
const isComputed = ([, , hidden, defaultValue]: readonly SqlValue[]): boolean =>
  hidden !== 0 || !literal.test(String(defaultValue));

const formOf = (text: string, { kind, start, end }: Token): string => {
  const raw = text.slice(start, end).toLowerCase();
  if (kind === 'string' || kind === 'number' || raw === 'null') return 'v';
  const isName = kind === 'name' || (kind === 'word' && !/^(?:insert|into|values)$/.test(raw));
  return isName ? 'n' : raw;
};

/** Analyzes a valid statement. Returns undefined unless it is plain under the current schema. */
export const analyzePlainInsert = (
  engine: Engine,
  parsed: ParsedStatement,
): PlainInsert | undefined => {
  const { text, tokens } = parsed;
  const form = tokens.map((token) => formOf(text, token));
  if (notAscii.test(text) || !plainForm.test(form.join(' '))) return undefined;
  const [name = '', ...listedColumns] = tokens
    .filter((_token, at) => form[at] === 'n')
    .map((token) => nameOf(text, token));
  const bindings = { anonymous: [], named: { name } };
  const [sql, hasOtherKey] = engine.prepare(tableSql).all(bindings, false)[0] ?? [];
  if (typeof sql !== 'string' || notPlain.test(sql)) return undefined;
  const columns = engine.prepare(columnsSql).all(bindings, false);
  if (columns.some(isComputed)) return undefined;
  const names = columns.map(([column]) => column);
  // A duplicate column, or an alias of the rowid.
  if (
    names.filter((column) => listedColumns.includes(String(column))).length !== listedColumns.length
  ) {
    return undefined;
  }
  const key = hasOtherKey === 1 ? undefined : columns.find(([, position]) => position === 1)?.[0];
  const position =
    key === undefined
      ? -1
      : (listedColumns.length > 0 ? listedColumns : names).indexOf(String(key));
  const keyToken = tokens.filter((_token, at) => form[at] === '?' || form[at] === 'v')[position];
  if (keyToken?.kind === 'string' || keyToken?.kind === 'number') return undefined;
  const keyAt = keyToken ? tokens.filter(({ kind }) => kind === 'parameter').indexOf(keyToken) : -1;
  const row = text.slice(tokens[form.lastIndexOf('(')]?.start);
  return { text, row, width: parsed.parameters.length, keyAt: keyAt < 0 ? undefined : keyAt };
};
