// A value as the shell prints it.
import { isUtf8 } from 'node:buffer';
import { quoteString } from '#db/sql/names.ts';
import type { SqlValue } from '#db/sqlite/connection.ts';
import { encodeValue } from '#db/sqlite/results.ts';
import { type Format, nullTextOf } from './format.ts';

/** Turns `2` into `2.0`, so that a real is not read back as an integer. Also before an exponent. */
const withPoint = (digits: string): string =>
  digits.includes('.') ? digits : digits.replace(/e|$/, '.0$&');

export const literalOf = (value: SqlValue): string => {
  if (typeof value === 'string') return quoteString(value);
  if (typeof value === 'number') return withPoint(encodeValue(value, ''));
  if (value instanceof Uint8Array) return `X'${Buffer.from(value).toString('hex')}'`;
  return String(value ?? 'NULL');
};

/** The shortest digits that give the same number, in the layout of sqlite3's format `%!.15g`. */
const sqliteReal = (value: number): string => {
  if (!Number.isFinite(value)) return value > 0 ? 'Inf' : '-Inf';
  const size = Math.abs(value);
  const needsExponent = size >= 1e15 || (size < 1e-4 && size > 0);
  if (!needsExponent) return withPoint(String(value));
  return withPoint(value.toExponential().replace(/(?<=e[+-])\d$/, '0$&'));
};

export const textOf = (value: SqlValue, format: Format): string => {
  const { style } = format;
  if (typeof value === 'number') return style === 'sqlite3' ? sqliteReal(value) : literalOf(value);
  if (!(value instanceof Uint8Array)) return String(value ?? nullTextOf(format));
  // sqlite3 prints every BLOB as text, which cuts it at a zero byte and can give invalid UTF-8.
  // Such BLOBs are shown in hexadecimal instead.
  const isText = style === 'sqlite3' && isUtf8(value) && !value.includes(0);
  return isText ? Buffer.from(value).toString() : literalOf(value).toLowerCase();
};
