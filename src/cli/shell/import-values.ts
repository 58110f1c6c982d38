// The value that `.import` stores for a field.
import { foldCase } from '#db/sql/names.ts';
import type { BoundValue } from './connection.ts';
import { badLine, type CsvRecord } from './csv-records.ts';
import type { Reference } from './import-references.ts';
import type { ImportColumn } from './import-table.ts';

/** Types such as DATE and POINT also have a numeric affinity, but are meant for other text. */
const integerType = /^(?:UNSIGNED )?(?:TINY|SMALL|MEDIUM|BIG ?)?INT(?:EGER|\d+)?\b/i;
const fractionType = /^(?:REAL|FLOAT\d*|DOUBLE|NUMERIC|DECIMAL)\b/i;

/** The text that SQLite converts to a number. */
const number = /^[ \t]*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?[ \t]*$/i;

/** In much of Europe 1.500 is an integer, and SQLite would store 1.5. */
const groupedInteger = /^[ \t]*[+-]?[1-9]\d{0,2}\.\d{3}[ \t]*$/;

const date = String.raw`\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])`;
const time = String.raw`(?:[01]\d|2[0-4]):[0-5]\d(?::[0-6]\d(?:\.\d+)?)?(?: ?(?:Z|[+-]\d\d(?::?\d\d)?))?`;
const isoDateOrTime = new RegExp(`^(?:${date}(?:[T ]${time})?|${time})$`);

/** How the shell prints a BLOB. */
const blob = /^x'[\da-f]*'$/i;

/** How sqlite3 prints the infinities, and how it reads them. */
const infinities = new Map([
  ['Inf', '9e999'],
  ['-Inf', '-9e999'],
]);

export interface ValueRules {
  readonly allowsText: boolean;
  readonly keepsEmptyText: boolean;
  /** What `.nullvalue` has set. */
  readonly nullValue: string | undefined;
  readonly references: readonly Reference[];
}

type Convert = (field: string, line: number) => BoundValue;

const numberConverter = ({ name, type }: ImportColumn, allowsText: boolean): Convert => {
  const isInteger = integerType.test(type);
  return (field, line) => {
    if (number.test(field) && !(isInteger && groupedInteger.test(field))) {
      // SQLite's own conversion can miss the last bit of a real.
      const real = /[.e]/i.test(field) ? Number(field) : Number.NaN;
      return Number.isFinite(real) ? real : field;
    }
    if (field.trim() === '') return null;
    const infinity = infinities.get(field);
    if (infinity !== undefined) return infinity;
    if (allowsText || isoDateOrTime.test(field)) return field;
    const value = JSON.stringify(field.slice(0, 40));
    const remedy =
      'write a number as 1234.5, with no unit and no separator of thousands, or store it as it is with --allow-text';
    throw badLine(line, `${value} is not a number for the ${type} column ${name}; ${remedy}`);
  };
};

const blobFrom: Convert = (field) =>
  blob.test(field) && field.length % 2 === 1 ? Uint8Array.fromHex(field.slice(2, -1)) : field;

const converterFor = (column: ImportColumn, rules: ValueRules): Convert | undefined => {
  if (integerType.test(column.type) || fractionType.test(column.type))
    return numberConverter(column, rules.allowsText);
  return /^BLOB\b/i.test(column.type) ? blobFrom : undefined;
};

/** Whether an empty text in this column would refer to a parent that does not exist. */
const lacksEmptyParent = ({ name }: ImportColumn, { references }: ValueRules): boolean =>
  references.some(({ pairs }) =>
    pairs.some((pair) => foldCase(pair.column) === foldCase(name) && !pair.hasEmptyParent),
  );

/**
 * Returns the function that gives the value of the field `at`. That function throws CodedError
 * `bad_request` for a field that does not fit.
 *
 * @param column undefined if the table is new, or the user may not read its schema
 */
export const valueReaderFor = (
  column: ImportColumn | undefined,
  at: number,
  rules: ValueRules,
): ((record: CsvRecord) => BoundValue) => {
  const convert = column && converterFor(column, rules);
  const isAlwaysNull = column?.isOptional === true && lacksEmptyParent(column, rules);
  const isNullUnlessQuoted = column?.isOptional === true && !rules.keepsEmptyText;
  return ({ fields, quoted, line }) => {
    const field = fields[at] ?? '';
    if (field === '') {
      if (isAlwaysNull || (isNullUnlessQuoted && quoted !== undefined && !quoted[at])) return null;
    } else if (field === rules.nullValue && !quoted?.[at]) {
      return null;
    }
    return convert === undefined ? field : convert(field, line);
  };
};
