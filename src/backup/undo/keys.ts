// Compares the values of keys as SQLite does: 1 equals 1.0, a collation may ignore case or trailing
// spaces, and the value of a child row first gets the affinity of its parent's column.
import { exactLiteral, exactTextLiteral } from '#db/backup/dump-sql.ts';
import { foldCase } from '#db/sql/names.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import type { Row } from './row-finder.ts';
import { type ForeignKey, positionsOf, type Table } from './schema.ts';

/**
 * A text that is equal for the rows of a table that have the same value in a key. Undefined if the
 * row has none, or a column of the key is generated.
 */
export const keyText = (
  table: Table,
  key: readonly number[],
  row: Row | undefined,
): string | undefined =>
  textOf(
    table,
    key,
    key.map((at) => row?.[at] ?? 'NULL'),
  );

/** The {@link keyText} of the parent that a child row refers to. */
export const parentKeyText = (
  { child, parent }: ForeignKey,
  row: Row | undefined,
  engine: Engine,
): string | undefined => {
  const key = positionsOf(parent);
  const affinities = key.map((at) => parent.table.affinities[at]);
  const values = positionsOf(child).map((at, part) =>
    withAffinity(row?.[at] ?? 'NULL', affinities[part], engine),
  );
  return textOf(parent.table, key, values);
};

const textOf = (table: Table, key: readonly number[], values: Row): string | undefined => {
  if (key.length === 0 || values.includes('NULL')) return undefined;
  const indexed = table.uniqueKeys
    .filter((index) => index.length === key.length && index.every(({ at }) => key.includes(at)))
    .flat();
  const comparable = values.map((literal, part) => {
    if (isNumber(literal)) return comparableNumber(literal);
    if (isBlob(literal)) return literal;
    return indexed
      .filter(({ at }) => at === key[part])
      .reduce((text, { collation = '' }) => withCollation(text, foldCase(collation)), literal);
  });
  // A migration may move the columns.
  const names = key.map((at) => table.columns[at]);
  return JSON.stringify([table.name, names, comparable]);
};

const isNumber = (literal: string): boolean => /^[-\d]/.test(literal);

const isBlob = (literal: string): boolean => literal.startsWith('X');

const comparableNumber = (literal: string): string =>
  literal.includes('.') && Number.isInteger(Number(literal))
    ? String(BigInt(Number(literal)))
    : literal;

const withCollation = (literal: string, collation: string): string => {
  if (collation !== 'nocase' && collation !== 'rtrim') return literal;
  const [, hex] = /^CAST\(X'(\w*)'/.exec(literal) ?? [];
  if (hex === undefined) {
    // The end of the string, which may be the first argument of replace().
    const end = literal.startsWith("'") ? literal.length - 1 : literal.lastIndexOf("','");
    return collate(literal.slice(0, end), collation) + literal.slice(end);
  }
  const text = collate(Buffer.from(hex, 'hex').toString('latin1'), collation);
  return exactTextLiteral(Buffer.from(text, 'latin1'));
};

const collate = (text: string, collation: 'nocase' | 'rtrim'): string =>
  collation === 'nocase' ? foldCase(text) : text.replace(/(?<! ) +$/, '');

/** Only SQLite knows which texts it takes for numbers, and how it prints a real. */
const withAffinity = (literal: string, affinity: string | undefined, engine: Engine): string => {
  if (affinity === 'BLOB' || literal === 'NULL' || isBlob(literal)) return literal;
  const wantsNumber = affinity !== 'TEXT';
  if (wantsNumber === isNumber(literal)) return literal;
  const cast = `CAST(${literal} AS ${wantsNumber ? 'NUMERIC' : 'TEXT'})`;
  // The comparison applies the affinity of the cast to the literal.
  const [row] = engine.prepare(`SELECT ${cast} WHERE ${cast} = ${literal}`).all(noBindings, true);
  return row === undefined ? literal : exactLiteral(row[0] ?? null);
};
