// Translates libSQL's vector SQL before a statement is authorized and logged:
//
// - `vector_top_k(index, vector, k)` becomes a subquery that scans the index's table. A virtual
//   table in JavaScript could not query its own connection.
// - A vector index is told the dimensions of its column, so that it can check each written row.
// - Distances are computed by sqlite-vec directly, several times as fast as through JavaScript.

import { nativeDistances } from '#db/sql/functions.ts';
import { quoteName } from '#db/sql/names.ts';
import { argumentsOf, closingParenIndex, createdKind } from '#db/sql/schema-rules.ts';
import { type ParsedStatement, parseText } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { hasRowids } from '#db/sqlite/schema-objects.ts';
import type { SchemaDb } from './schema-database.ts';

/** The translated statement, which is the same object if it needs no change. */
export const withVectorSql = (
  parsed: ParsedStatement,
  schemaDb: SchemaDb,
): { readonly parsed: ParsedStatement; readonly error?: string } => {
  // Preparing a PRAGMA or an unknown statement could run it.
  const mayPrepare = parsed.verb !== 'PRAGMA' && parsed.access !== 'unknown';
  if (!mayPrepare || !/vector_(?:top_k|idx|distance)/i.test(parsed.text)) return { parsed };
  try {
    return { parsed: translate(parsed, schemaDb) };
  } catch (thrown) {
    if (thrown instanceof VectorSqlError) return { parsed, error: thrown.message };
    throw thrown;
  }
};

class VectorSqlError extends Error {}

const translate = (parsed: ParsedStatement, schemaDb: SchemaDb): ParsedStatement => {
  let text =
    createdKind(parsed) === 'INDEX'
      ? withDimensions(parsed.text, schemaDb)
      : withSubqueries(parsed.text, schemaDb);
  if (parsed.access !== 'schema') text = withNativeDistances(text, schemaDb);
  return text === parsed.text ? parsed : (parseText(text).statements[0] ?? parsed);
};

/** `name(arguments)` in a text. */
interface Call {
  readonly name: string;
  /** The SQL of each argument. */
  readonly items: readonly string[];
  /** The tokens of the whole text that follow the call. */
  readonly after: readonly Token[];
}

const textOf = (text: string, tokens: readonly Token[]): string =>
  text.slice(tokens[0]?.start ?? 0, tokens.at(-1)?.end ?? 0);

/** Replaces the calls of these functions, except those within a replaced call. */
const replaceCalls = (
  text: string,
  isReplaced: (name: string) => boolean,
  replace: (call: Call, text: string) => string,
): string => {
  const tokens = tokensOf(text);
  let [result, copied] = ['', 0];
  for (const [at, token] of tokens.entries()) {
    const name = token.start >= copied && tokens[at + 1]?.kind === 'open' && nameOf(text, token);
    if (!name || !isReplaced(name)) continue;
    const close = closingParenIndex(tokens, at + 1);
    const end = tokens[close]?.end;
    if (end === undefined) break;
    const items = argumentsOf(tokens, at + 1).map((item) => textOf(text, item));
    const call = { name, items, after: tokens.slice(close + 1, close + 3) };
    result += text.slice(copied, token.start) + replace(call, text);
    copied = end;
  }
  return result + text.slice(copied);
};

/** What `CREATE INDEX name ON table (libsql_vector_idx(column, options)) WHERE …` says. */
interface VectorIndex {
  readonly table: string;
  readonly column: string;
  readonly options: ReadonlyMap<string, string>;
  /** The WHERE clause of a partial index, or empty. */
  readonly where: string;
  /** The offset of the parenthesis that ends the options. */
  readonly optionsEnd: number;
}

const distanceByMetric: ReadonlyMap<string, string> = new Map([
  ['cosine', 'vec_distance_cosine'],
  ['cos', 'vec_distance_cosine'],
  ['l2', 'vec_distance_l2'],
]);

/** Undefined for an ordinary index. */
const parseVectorIndex = (sql: string): VectorIndex | undefined => {
  const tokens = tokensOf(sql);
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  const keys = argumentsOf(tokens, open);
  const key = keys.find(
    ([name, next]) => nameOf(sql, name) === 'libsql_vector_idx' && next?.kind === 'open',
  );
  if (key === undefined) return undefined;
  const [column = [], ...items] = argumentsOf(key, 1);
  const areLiterals = items.every((item) => item.length === 1 && item[0]?.kind === 'string');
  if (keys.length > 1 || column.length !== 1 || !areLiterals) {
    throw new VectorSqlError("vector index: write it as libsql_vector_idx(column, 'option=value')");
  }
  const options = items.map(([item]) => nameOf(sql, item).split('='));
  return {
    table: nameOf(sql, tokens[open - 1]),
    column: nameOf(sql, column[0]),
    options: new Map(options.map(([name = '', value = '']) => [name, value])),
    where: textOf(sql, tokens.slice(closingParenIndex(tokens, open) + 1)),
    optionsEnd: key[closingParenIndex(key, 1)]?.start ?? sql.length,
  };
};

const distanceOf = ({ options }: VectorIndex): string => {
  const distance = distanceByMetric.get(options.get('metric') ?? 'cosine');
  if (distance !== undefined) return distance;
  throw new VectorSqlError("vector index: the metric must be 'cosine' or 'l2'");
};

/** Other options tune libSQL's approximate search, and mean nothing to an exact one. */
const withDimensions = (sql: string, schemaDb: SchemaDb): string => {
  const index = parseVectorIndex(sql);
  const column = index && schemaDb.columnsOf(index.table).find(({ name }) => name === index.column);
  if (index === undefined || column === undefined) return sql;
  distanceOf(index);
  const dimensions = /^(?:F32_BLOB|FLOAT32)\s*\(\s*([1-9]\d*)\s*\)$/i.exec(column.type)?.[1];
  if (dimensions === undefined) {
    throw new VectorSqlError(
      `vector index: the type of ${column.name} is '${column.type}', and only F32_BLOB(dimensions) is supported`,
    );
  }
  if (index.options.get('dimensions') === dimensions) return sql;
  const { optionsEnd } = index;
  return `${sql.slice(0, optionsEnd)}, 'dimensions=${dimensions}'${sql.slice(optionsEnd)}`;
};

/** Keywords that can follow a table in FROM, and so are not its alias. */
const afterTable =
  /^(?:NATURAL|LEFT|RIGHT|FULL|INNER|CROSS|JOIN|ON|USING|WHERE|GROUP|HAVING|WINDOW|ORDER|LIMIT|UNION|INTERSECT|EXCEPT|RETURNING)$/;

/** libSQL's table has a hidden `rowid`. Here `*` would show it, so it is added only if used. */
const withSubqueries = (sql: string, schemaDb: SchemaDb): string => {
  const expand = (original: string, withRowid: boolean): string =>
    replaceCalls(
      original,
      (name) => name === 'vector_top_k',
      ({ items, after: [next] }, text) => {
        const hasAlias = nameOf(text, next) !== '' && !afterTable.test(keywordOf(text, next));
        const nested = items.map((item) => expand(item, withRowid));
        return `(${nearestRowsQuery(nested, schemaDb, withRowid)})${hasAlias ? '' : ' vector_top_k '}`;
      },
    );
  const text = expand(sql, false);
  const lacksRowid = text !== sql && /^no such column: .*rowid/i.test(schemaDb.errorOf(text) ?? '');
  return lacksRowid ? expand(sql, true) : text;
};

const nearestRowsQuery = (
  items: readonly string[],
  schemaDb: SchemaDb,
  withRowid: boolean,
): string => {
  const [literal = '', vector, count] = items;
  const [token, ...extra] = tokensOf(literal);
  if (items.length !== 3 || token?.kind !== 'string' || extra.length > 0) {
    throw new VectorSqlError("write vector_top_k('index', vector, k), with a literal as the index");
  }
  const name = nameOf(literal, token).replace(/^main\./, '');
  const index = parseVectorIndex(schemaDb.textOfIndex(name));
  if (index === undefined) throw new VectorSqlError(`no such vector index: ${name}`);
  const rows = `SELECT ${keyOf(index.table, schemaDb)} AS vector_key,
    ${quoteName(index.column)} AS vector_value FROM main.${quoteName(index.table)} ${index.where}`;
  // Each argument appears once and in order, so that parameters keep their numbers. The distance of
  // a zero vector is NULL.
  return `SELECT vector_key AS id${withRowid ? ', vector_key AS rowid' : ''} FROM (${rows})
    WHERE vector_value NOTNULL
    ORDER BY ${distanceOf(index)}(vector_value, (SELECT vector32(${vector}))) NULLS LAST, vector_key
    LIMIT vector_limit(${count})`;
};

const keyOf = (table: string, schemaDb: SchemaDb): string => {
  if (hasRowids({ type: 'table', name: table, sql: schemaDb.textOfTable(table) })) return '_rowid_';
  const [key, ...others] = schemaDb.columnsOf(table).filter(({ isKey }) => isKey);
  if (key !== undefined && others.length === 0) return quoteName(key.name);
  throw new VectorSqlError('vector_top_k: the table needs a rowid or a primary key of one column');
};

/** Leaves the text as it is if the name of a result column would change. */
const withNativeDistances = (sql: string, schemaDb: SchemaDb): string => {
  // vector32() checks a constant, and SQLite then converts it once instead of for each row.
  const checked = (item: string): string =>
    /^(?:[?:@$]|x?')/i.test(item) ? `vector32(${item})` : item;
  const text = replaceCalls(
    sql,
    (name) => nativeDistances.has(name),
    ({ name, items }) => ` ${nativeDistances.get(name)}(${items.map(checked).join(', ')})`,
  );
  const columnsOf = (statement: string): string | undefined => {
    const prepared = schemaDb.prepare(statement, () => undefined);
    return prepared.kind === 'prepared' ? JSON.stringify(prepared.columns) : undefined;
  };
  const columns = text === sql ? undefined : columnsOf(text);
  return columns !== undefined && columns === columnsOf(sql) ? text : sql;
};
