// Rewrites an INSERT of a concurrent transaction, so that each new row has a parameter for its
// rowid (protocol/reserved-rowids.ts):
//
//   INSERT INTO t (a) VALUES (:a), (2)   becomes   INSERT INTO t ("a", "id") VALUES (?, ?), (2, ?)
//
// Only a plain INSERT qualifies, in which a number that is taken can do nothing but fail it.

import { quoteName, rowidNames } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { hasRowids } from '#db/sqlite/schema-objects.ts';
import type { RowidInsert, RowidTable } from '#protocol/reserved-rowids.ts';
import type { SchemaDb } from './schema-database.ts';
import { analyzeStatement } from './table-access.ts';

/** A longer statement would not stay in the cache of authorizations. */
const tokensMax = 20_000;

/** Positions of tokens, from `from` up to but not including `to`. */
interface Span {
  readonly from: number;
  readonly to: number;
}

interface PlainInsert {
  readonly table: string;
  /** The position of the token after the table and its alias. */
  readonly headEnd: number;
  /** Undefined if the statement has no list. Empty for DEFAULT VALUES. */
  readonly columns: readonly string[] | undefined;
  readonly rows: readonly (readonly Span[])[];
  /** The position of RETURNING, or the number of tokens. */
  readonly tail: number;
}

/** Undefined if the statement, which SQLite can prepare, gets no reserved rowids. */
export const rowidInsertOf = (
  parsed: ParsedStatement,
  schemaDb: SchemaDb,
): RowidInsert | undefined => {
  const insert = parsed.tokens.length > tokensMax ? undefined : parsePlainInsert(parsed);
  const target = insert && targetOf(insert.table, schemaDb);
  if (insert === undefined || target === undefined) return undefined;
  if (triggersInterfere(parsed, insert.table, schemaDb)) return undefined;
  const columns = insert.columns ?? target.insertable;
  const [given, another] = columns.flatMap((name, at) => (target.aliases.includes(name) ? at : []));
  if (another !== undefined) return undefined;
  const names = given === undefined ? [...columns, target.table.column] : columns;
  const rewritten = rewrite(parsed, insert, names, given ?? columns.length);
  return rewritten && { ...rewritten, table: target.table };
};

const parsePlainInsert = ({ text, tokens }: ParsedStatement): PlainInsert | undefined => {
  const keywordAt = (at: number): string => keywordOf(text, tokens[at]);
  if (keywordAt(0) !== 'INSERT' || keywordAt(1) !== 'INTO') return undefined;
  const nameAt = tokens[3]?.kind === 'dot' ? 4 : 2;
  const headEnd = nameAt + (keywordAt(nameAt + 1) === 'AS' ? 3 : 1);
  const list = itemsAt(tokens, headEnd);
  let at = list === undefined ? headEnd : endOf(list);
  let columns = list?.map(({ from }) => nameOf(text, tokens[from]));
  const rows: (readonly Span[])[] = [];
  if (keywordAt(at) === 'DEFAULT') {
    columns = [];
    rows.push([]);
    at += 2;
  } else if (keywordAt(at) === 'VALUES') {
    do {
      const row = itemsAt(tokens, at + 1);
      if (row === undefined) return undefined;
      rows.push(row);
      at = endOf(row);
    } while (tokens[at]?.kind === 'comma');
  }
  const isPlain = rows.length > 0 && (at === tokens.length || keywordAt(at) === 'RETURNING');
  return isPlain
    ? { table: nameOf(text, tokens[nameAt]), headEnd, columns, rows, tail: at }
    : undefined;
};

/** The items of the list whose parenthesis is at `open`. */
const itemsAt = (tokens: readonly Token[], open: number): readonly Span[] | undefined => {
  if (tokens[open]?.kind !== 'open') return undefined;
  const items: Span[] = [];
  for (let [at, from, depth] = [open + 1, open + 1, 0]; at < tokens.length; at++) {
    const kind = tokens[at]?.kind;
    if (depth === 0 && (kind === 'comma' || kind === 'close')) {
      items.push({ from, to: at });
      if (kind === 'close') return items;
      from = at + 1;
    } else if (kind === 'open') depth += 1;
    else if (kind === 'close') depth -= 1;
  }
  return undefined;
};

const endOf = (items: readonly Span[]): number => (items.at(-1)?.to ?? 0) + 1;

interface Target {
  readonly table: RowidTable;
  /** The columns of an INSERT without a list. */
  readonly insertable: readonly string[];
  /** All names of the rowid. */
  readonly aliases: readonly string[];
}

const targetOf = (name: string, schemaDb: SchemaDb): Target | undefined => {
  const sql = schemaDb.textOfTable(name);
  if (sql === '' || schemaDb.virtualTables().has(name) || schemaDb.isSystemTable(name))
    return undefined;
  const keywords = tokensOf(sql).map((token) => keywordOf(sql, token));
  // With a conflict clause, a number that is taken could replace the other row or skip this one.
  const hasClause = keywords.some((word, at) => word === 'ON' && keywords[at + 1] === 'CONFLICT');
  if (hasClause || !hasRowids({ type: 'table', name, sql })) return undefined;
  const columns = schemaDb.columnsOf(name);
  const key = schemaDb.hasKeyIndex(name) ? undefined : columns.find(({ isKey }) => isKey);
  const unused = rowidNames.filter((alias) => !columns.some((column) => column.name === alias));
  const aliases = key === undefined ? unused : [key.name, ...unused];
  const [column] = aliases;
  if (column === undefined || checksAny(sql, aliases)) return undefined;
  return {
    table: { name, column, isAutoincrement: keywords.includes('AUTOINCREMENT') },
    insertable: columns.filter(({ isGenerated }) => !isGenerated).map((one) => one.name),
    aliases,
  };
};

/** A CHECK such as `id = 1` could refuse a reserved number, although it accepts SQLite's. */
const checksAny = (sql: string, columns: readonly string[]): boolean => {
  const tokens = tokensOf(sql);
  return tokens.some((token, at) => {
    const condition = keywordOf(sql, token) === 'CHECK' ? itemsAt(tokens, at + 1) : undefined;
    const inner = condition === undefined ? [] : tokens.slice(at + 2, endOf(condition));
    return inner.some((one) => columns.includes(nameOf(sql, one)));
  });
};

/**
 * A BEFORE INSERT trigger would see the number in place of -1, and a trigger that inserts into the
 * same table would take the number of the statement's next row.
 */
const triggersInterfere = (parsed: ParsedStatement, table: string, schemaDb: SchemaDb): boolean =>
  [...analyzeStatement(schemaDb, parsed).accessed.indirectSources]
    .flatMap(schemaDb.textsOf)
    .some((sql) => {
      const tokens = tokensOf(sql);
      const keywords = tokens.map((token) => keywordOf(sql, token));
      const namesTable = (at: number): boolean =>
        nameOf(sql, tokens[tokens[at + 1]?.kind === 'dot' ? at + 2 : at]) === table;
      const on = keywords.indexOf('ON');
      const isBefore = keywords[on - 1] === 'INSERT' && keywords[on - 2] !== 'AFTER';
      if (isBefore && namesTable(on + 1)) return true;
      return keywords.some((word, at) => word === 'INTO' && namesTable(at + 1));
    });

/** The index of the value of each parameter token, from 0, by the position of the token. */
const parameterIndexesOf = ({ text, tokens }: ParsedStatement): ReadonlyMap<number, number> => {
  const indexes = new Map<number, number>();
  const byName = new Map<string, number>();
  let count = 0;
  for (const [at, { kind, start, end }] of tokens.entries()) {
    if (kind !== 'parameter') continue;
    const raw = text.slice(start, end);
    const index = /^\?\d/.test(raw) ? Number(raw.slice(1)) - 1 : (byName.get(raw) ?? count);
    if (raw !== '?') byName.set(raw, index);
    count = Math.max(count, index + 1);
    indexes.set(at, index);
  }
  return indexes;
};

/** @param keyAt the position of the rowid among `columns` */
const rewrite = (
  parsed: ParsedStatement,
  { headEnd, rows, tail }: PlainInsert,
  columns: readonly string[],
  keyAt: number,
): Omit<RowidInsert, 'table'> | undefined => {
  const { text, tokens } = parsed;
  const indexes = parameterIndexesOf(parsed);
  // Each use of a parameter gets a copy of its value, which could multiply the size of a command.
  if (new Set(indexes.values()).size < indexes.size) return undefined;
  // In RETURNING, the name of a parameter is part of the name of a result column.
  if (tokens.slice(tail).some(({ kind, start, end }) => kind === 'parameter' && end > start + 1))
    return undefined;
  const sources: number[] = [];
  const rowids: number[] = [];
  const copy = ({ from, to }: Span): string =>
    tokens.slice(from, to).reduce((copied, { start, end }, offset) => {
      const index = indexes.get(from + offset);
      if (index !== undefined) sources.push(index);
      const gap = offset === 0 ? '' : text.slice(tokens[from + offset - 1]?.end, start);
      return copied + gap + (index === undefined ? text.slice(start, end) : '?');
    }, '');
  const rowTexts: string[] = [];
  for (const row of rows) {
    const key = row[keyAt];
    const isSingle = key !== undefined && key.to === key.from + 1;
    const source = isSingle ? indexes.get(key.from) : undefined;
    const isNull = isSingle && keywordOf(text, tokens[key.from]) === 'NULL';
    if (key !== undefined && source === undefined && !isNull) return undefined;
    const before = row.slice(0, keyAt).map(copy);
    rowids.push(sources.push(source ?? -1) - 1);
    rowTexts.push(`(${[...before, '?', ...row.slice(keyAt + 1).map(copy)].join(', ')})`);
  }
  const head = `${copy({ from: 0, to: headEnd })} (${columns.map(quoteName).join(', ')})`;
  const returning = copy({ from: tail, to: tokens.length });
  return {
    text: `${head} VALUES ${rowTexts.join(', ')} ${returning}`.trimEnd(),
    names: parsed.parameters.map((name) => name ?? ''),
    sources,
    rowids,
  };
};
