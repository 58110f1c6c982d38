// Whether an INSERT does nothing but store one row of parameters, or fail. In doubt it does more:
// letters decide, wherever they stand, and a false alarm costs a little speed.
import type { Engine, SqlValue } from '#db/sqlite/connection.ts';
import type { ParsedStatement } from '#sql/statement-text.ts';
import { nameOf, type Token } from '#sql/tokenizer.ts';

/** `INSERT INTO t [(a, b)] VALUES (?, ?)`. */
export interface PlainInsert {
  /** It ends with the parenthesis of its row. */
  readonly text: string;
  /** Number of its parameters. */
  readonly width: number;
  /** Which of them is the rowid, from 0; undefined for none. */
  readonly keyAt: number | undefined;
}

/** Of its tokens, with `n` for each name; 32 values at most. */
const plainForm = /^insert into n (?:\( n (?:, n )*\) )?values \( \? (?:, \? ){0,31}\)$/;

/** Beyond ASCII, SQLite and JavaScript do not agree on which names are equal. */
const notAscii = /\P{ASCII}/u;

/**
 * What leaves rows out or ends transactions, is done at the end of a statement, differs from one
 * statement to the next, or has no rowids.
 */
const notPlain = /conflict|references|autoincrement|random|changes|last_insert_rowid|without/i;

/** The table, unless there are triggers on it; and whether its key is other than the rowid. */
const tableText = `SELECT sql, EXISTS (SELECT 1 FROM temp.pragma_index_list(:name) WHERE origin = 'pk')
  FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 AND lower(name) = :name
  AND NOT EXISTS (SELECT 1 FROM sqlite_schema WHERE type = 'trigger' AND lower(tbl_name) = :name)`;

const columnsText = `SELECT lower(name), pk, hidden, dflt_value FROM temp.pragma_table_xinfo(:name)
  ORDER BY cid`;

/** A text, a number, or a word such as NULL and CURRENT_TIME. */
const literal = /^(?:'[^']*'|-?[\w.]+)$/;

/** SQLite computes what is constant once a statement, and the first row may change it in place. */
const isComputed = ([, , hidden, standard]: readonly SqlValue[]): boolean =>
  hidden !== 0 || !literal.test(String(standard));

const formOf = (text: string, { kind, start, end }: Token): string => {
  const raw = text.slice(start, end).toLowerCase();
  const isName = kind === 'name' || (kind === 'word' && !/^(?:insert|into|values)$/.test(raw));
  return isName ? 'n' : raw;
};

/** Of a statement that can be prepared; undefined when it is not plain under the present schema. */
export const plainInsertOf = (engine: Engine, parsed: ParsedStatement): PlainInsert | undefined => {
  const { text, tokens } = parsed;
  const form = tokens.map((token) => formOf(text, token));
  if (notAscii.test(text) || !plainForm.test(form.join(' '))) return undefined;
  const [name = '', ...listed] = tokens
    .filter((_token, at) => form[at] === 'n')
    .map((token) => nameOf(text, token));
  const bindings = { anonymous: [], named: { name } };
  const [sql, hasOtherKey] = engine.prepare(tableText).all(bindings, false)[0] ?? [];
  if (typeof sql !== 'string' || notPlain.test(sql)) return undefined;
  const columns = engine.prepare(columnsText).all(bindings, false);
  if (columns.some(isComputed)) return undefined;
  const names = columns.map(([column]) => column);
  // A name twice, or one of the rowid's own.
  if (names.filter((column) => listed.includes(String(column))).length !== listed.length) {
    return undefined;
  }
  const key = hasOtherKey === 1 ? undefined : columns.find(([, place]) => place === 1)?.[0];
  const keyAt = key === undefined ? -1 : (listed.length > 0 ? listed : names).indexOf(String(key));
  return { text, width: parsed.parameters.length, keyAt: keyAt < 0 ? undefined : keyAt };
};
