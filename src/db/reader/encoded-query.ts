// A query whose rows SQLite itself writes as JSON: handing values over one by one costs more than
// finding them. It writes integers, texts and NULL as we do; for any other value, and any doubt,
// there is no result here, and the query is run as it was sent.
import {
  type Bindings,
  type Engine,
  type EngineStatement,
  type SqlValue,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import { escapeMarkup, plainCharactersMax } from '#db/sqlite/json-text.ts';

/** Rows as JSON arrays with a comma between. */
export interface EncodedRows {
  readonly text: string;
  readonly count: number;
}

/** What is to be encoded. */
export interface QueryToEncode {
  /** One SELECT, and the statement that was prepared of it. */
  readonly text: string;
  readonly statement: EngineStatement;
  /** Any values for its parameters. */
  readonly bindings: Bindings;
}

/** At most 5 MB before escapes. */
export const encodedRowsMax = 5000;
const rowBytesMax = 1024;

/** No user has a table whose name begins so. */
const sent = '_stockade_sent';
const bounded = '_stockade_bounded';

/** Fails, and so ends the query at the first row that is not for it. */
const giveUp = "json_array(x'ff')";

/** How SQLite's REALs end; a text may look so, too. */
const endOfReal = /\.\d+(?:e[+-]?\d+)?[,\]]/;

/** Steps that give values of tables as they are: no compound, subquery or virtual table. */
const plainStep = /^(?:SCAN|SEARCH|USE TEMP B-TREE|BLOOM FILTER) (?!.*VIRTUAL TABLE)/s;

/** SQLite takes what a JSON function has generated for JSON, not for a text. */
const storedText = 'SELECT 1 FROM temp.pragma_table_xinfo(?) WHERE name = ? AND hidden = 0';

const areStored = (engine: Engine, statement: EngineStatement): boolean => {
  const stored = engine.prepare(storedText);
  return statement
    .columns()
    .every(({ table, column }) => stored.all({ anonymous: [table, column] }, false).length > 0);
};

const wrapped = ({ text, statement }: QueryToEncode): string => {
  const names = statement.columns().map((_column, at) => `_stockade_${at}`);
  // BLOBs sort behind all else. Some would be taken for binary JSON.
  const unfit = names.map((name) => `${name} >= x''`);
  const bytes = names.map((name) => `iif(${name} >= '', octet_length(${name}), 0)`);
  unfit.push(`${bytes.join(' + ')} > ${rowBytesMax}`);
  // A sum: by a number SQLite may choose another index for other values, which reorders ties.
  const rows = `(SELECT * FROM ${sent} LIMIT ${encodedRowsMax} + 1) AS ${bounded}`;
  // Under an aggregate other than count, min and max a subquery keeps its ORDER BY.
  const json = `group_concat(iif(${unfit.join(' OR ')}, ${giveUp}, json_array(${names.join()})))`;
  return `WITH ${sent}(${names.join()}) AS (${text}\n) SELECT count(*),
    iif(octet_length(${json}) > ${plainCharactersMax}, ${giveUp}, ${json}) FROM ${rows}`;
};

const ownStep = new RegExp(`^(?:CO-ROUTINE|SCAN) (?:${sent}|${bounded})$`);

const planOf = (engine: Engine, text: string, bindings: Bindings): readonly string[] =>
  engine
    .prepare(`EXPLAIN QUERY PLAN ${text}`)
    .all(bindings, false)
    .map((row) => String(row[3]))
    .filter((step) => !ownStep.test(step));

/** The statement for {@link readEncoded}; undefined unless it walks the same rows in one order. */
export const prepareEncoded = (
  engine: Engine,
  query: QueryToEncode,
): EngineStatement | undefined => {
  try {
    const plan = planOf(engine, query.text, query.bindings);
    if (!plan.every((step) => plainStep.test(step))) return undefined;
    if (!areStored(engine, query.statement)) return undefined;
    const text = wrapped(query);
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
    // After others the snapshot may be gone.
    if (!/^SQLITE_(?:ERROR|TOOBIG)$/.test(sqlErrorFrom(thrown)?.code ?? '')) throw thrown;
    return [];
  }
};

/**
 * The rows; undefined when they have to be read one by one, or are longer than `charactersMax`.
 *
 * @throws what `sqlErrorFrom` understands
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
