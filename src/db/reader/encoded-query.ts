// Has SQLite encode a query's rows as JSON, instead of passing each value to JavaScript. This makes
// the benchmark's "read of 1,000 rows" 1.5 times faster. Its encoding matches ours only for
// integers, text and NULL. In every other case the caller falls back to the original query.
import {
  type Bindings,
  type Engine,
  type EngineStatement,
  type SqlValue,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import { escapeMarkup } from '#db/sqlite/json-text.ts';

/** Rows as comma-separated JSON arrays. */
export interface EncodedRows {
  readonly text: string;
  readonly count: number;
}

export interface QueryToEncode {
  /** A single SELECT. */
  readonly text: string;
  readonly statement: EngineStatement;
  /** Any values for its parameters. */
  readonly bindings: Bindings;
}

/** At most 5 MB before escapes. */
export const encodedRowsMax = 5000;
const rowBytesMax = 1024;

/** Escaping grows a text at most sixfold, which stays far below V8's string limit. */
const plainCharactersMax = 4 * 1024 * 1024;

/** The reserved prefix prevents collisions with user tables. */
const queryAlias = '_stockade_sent';
const limitedAlias = '_stockade_bounded';

/** Raises an error, which ends the query at the first unsuitable row. */
const abortExpression = "json_array(x'ff')";

/** Detects a REAL in the output. A string may match too, which only causes a fallback. */
const endOfReal = /\.\d+(?:e[+-]?\d+)?[,\]]/;

/** Plan steps that read stored values: no compound, subquery or virtual table. */
const plainStep = /^(?:SCAN|SEARCH|USE TEMP B-TREE|BLOOM FILTER) (?!.*VIRTUAL TABLE)/s;

/** Excludes generated columns: SQLite would embed their JSON instead of quoting it. */
const storedColumnSql = 'SELECT 1 FROM temp.pragma_table_xinfo(?) WHERE name = ? AND hidden = 0';

const selectsStoredColumns = (engine: Engine, statement: EngineStatement): boolean => {
  const stored = engine.prepare(storedColumnSql);
  return statement
    .columns()
    .every(({ table, column }) => stored.all({ anonymous: [table, column] }, false).length > 0);
};

const buildEncodingSql = ({ text, statement }: QueryToEncode): string => {
  const names = statement.columns().map((_column, at) => `_stockade_${at}`);
  // Numbers sort before text, and BLOBs after it. The unary plus avoids conversions by affinity.
  // A BLOB might be read as JSONB, so it counts as too long.
  const bytes = names.map(
    (name) =>
      `iif(+${name} >= '', iif(+${name} >= x'', ${rowBytesMax + 1}, octet_length(${name})), 0)`,
  );
  const rowTooLarge = `${bytes.join(' + ')} > ${rowBytesMax}`;
  // With a literal LIMIT, SQLite might choose another index and reorder ties.
  const rows = `(SELECT * FROM ${queryAlias} LIMIT ${encodedRowsMax} + 1) AS ${limitedAlias}`;
  // Under an aggregate other than count, min and max a subquery keeps its ORDER BY.
  const json = `group_concat(iif(${rowTooLarge}, ${abortExpression}, json_array(${names.join()})))`;
  return `WITH ${queryAlias}(${names.join()}) AS (${text}\n) SELECT count(*),
    iif(octet_length(${json}) > ${plainCharactersMax}, ${abortExpression}, ${json}) FROM ${rows}`;
};

const wrapperStep = new RegExp(`^(?:CO-ROUTINE|SCAN) (?:${queryAlias}|${limitedAlias})$`);

const planOf = (engine: Engine, text: string, bindings: Bindings): readonly string[] =>
  engine
    .prepare(`EXPLAIN QUERY PLAN ${text}`)
    .all(bindings, false)
    .map((row) => String(row[3]))
    .filter((step) => !wrapperStep.test(step));

/** Prepares the statement for {@link readEncoded}; undefined if its rows or order could differ. */
export const prepareEncoded = (
  engine: Engine,
  query: QueryToEncode,
): EngineStatement | undefined => {
  try {
    const plan = planOf(engine, query.text, query.bindings);
    if (!plan.every((step) => plainStep.test(step))) return undefined;
    if (!selectsStoredColumns(engine, query.statement)) return undefined;
    const text = buildEncodingSql(query);
    const isSame = planOf(engine, text, query.bindings).join('\n') === plan.join('\n');
    return isSame ? engine.prepare(text) : undefined;
  } catch (thrown) {
    // Too many columns for one function, or too deep.
    if (sqlErrorFrom(thrown)?.code === 'SQLITE_ERROR') return undefined;
    throw thrown;
  }
};

const runEncoded = (statement: EngineStatement, bindings: Bindings): readonly SqlValue[] => {
  try {
    return statement.all(bindings, false)[0] ?? [];
  } catch (thrown) {
    // Other errors may have ended the read transaction.
    if (!/^SQLITE_(?:ERROR|TOOBIG)$/.test(sqlErrorFrom(thrown)?.code ?? '')) throw thrown;
    return [];
  }
};

/**
 * The rows; undefined when they have to be read one by one, or are longer than `charactersMax`.
 *
 * @throws SQLite errors
 */
export const readEncoded = (
  statement: EngineStatement,
  bindings: Bindings,
  charactersMax: number,
): EncodedRows | undefined => {
  const [count, joined] = runEncoded(statement, bindings);
  if (count === undefined) return undefined;
  const text = typeof joined === 'string' ? joined : '';
  if (Number(count) > encodedRowsMax || text.length > charactersMax) return undefined;
  if (text.includes('.') && endOfReal.test(text)) return undefined;
  return { text: escapeMarkup(text), count: Number(count) };
};
