// The values that `.import` stores for the fields of a record.
import { badLine, type CsvRecord } from './csv-records.ts';
import type { ImportColumn } from './import-table.ts';

/** Types such as DATE and POINT also have a numeric affinity, but are meant for other text. */
const integerType = /^(?:UNSIGNED )?(?:TINY|SMALL|MEDIUM|BIG ?)?INT(?:EGER|\d+)?\b/i;
const fractionType = /^(?:REAL|FLOAT\d*|DOUBLE|NUMERIC|DECIMAL)\b/i;

/** The text that SQLite converts to a number. */
const number = /^[ \t]*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?[ \t]*$/i;

/** In much of Europe 1.500 is an integer, and SQLite would store 1.5. */
const groupedInteger = /^[ \t]*[+-]?[1-9]\d{0,2}\.\d{3}[ \t]*$/;

/** How sqlite3 prints the infinities, and how it reads them. */
const infinities = new Map([
  ['Inf', '9e999'],
  ['-Inf', '-9e999'],
]);

type Convert = (field: string, line: number) => string | null;

const converterFor = ({ name, type }: ImportColumn): Convert | undefined => {
  const isInteger = integerType.test(type);
  if (!isInteger && !fractionType.test(type)) return undefined;
  return (field, line) => {
    if (number.test(field) && !(isInteger && groupedInteger.test(field))) return field;
    if (field.trim() === '') return null;
    const infinity = infinities.get(field);
    if (infinity !== undefined) return infinity;
    const value = JSON.stringify(field.slice(0, 40));
    const form = 'write a number as 1234.5, with no unit and no separator of thousands';
    throw badLine(line, `${value} is not a number for the ${type} column ${name}; ${form}`);
  };
};

/**
 * Returns the function that gives a value for each of `width` columns. A missing field is NULL.
 * That function throws CodedError `bad_request` for a record that does not fit.
 */
export const valueReaderFor = (
  width: number,
  columns: readonly ImportColumn[] = [],
): ((record: CsvRecord) => (string | null)[]) => {
  const converters = Array.from(
    { length: width },
    (_, at) => columns[at] && converterFor(columns[at]),
  );
  return ({ line, fields }) => {
    if (fields.length > width) {
      const remedy = 'put a value with a separator in quotes, or choose another .separator';
      throw badLine(line, `it has ${fields.length} fields instead of ${width}; ${remedy}`);
    }
    return converters.map((convert, at) => {
      const field = fields[at];
      if (field === undefined) return null;
      return convert === undefined ? field : convert(field, line);
    });
  };
};
