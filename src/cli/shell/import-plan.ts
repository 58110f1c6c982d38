// Decides from the first records of a file which column of the table gets each field.
import { badLine, type CsvRecord } from './csv-records.ts';
import {
  checkNewHeadings,
  type FileStart,
  findHeadings,
  hasDistinctNames,
  namesOf,
} from './import-headings.ts';
import { hasColumns, type ImportTable, tableDefinitionOf } from './import-table.ts';
import { valueReaderFor } from './import-values.ts';
import type { ShellSession } from './session.ts';

/** How many records are searched for the headings. */
export const sampleCount = 20;

export interface ImportPlan {
  /** The record that is no row. */
  readonly headings?: CsvRecord;
  /** The columns of the fields. Undefined if they go by position. */
  readonly names?: readonly string[];
  readonly valuesOf: ReturnType<typeof valueReaderFor>;
  /** What the report adds. */
  readonly notes: readonly string[];
}

const byNameNote = ({ line }: CsvRecord): string => `columns as named in line ${line}`;

/** For a user who may not read the schema. Each question is a write, so few records are tried. */
const planByProbing = async (
  session: ShellSession,
  name: string,
  width: number,
  { skipped, first }: FileStart,
): Promise<ImportPlan> => {
  const unchecked = 'numbers were not checked, which needs the permission query';
  for (const record of [...skipped, first].slice(0, 4).filter(hasDistinctNames)) {
    const names = namesOf(record);
    if (!(await hasColumns(session, name, names))) continue;
    const notes = [byNameNote(record), unchecked];
    return { headings: record, names, valuesOf: valueReaderFor(names.length), notes };
  }
  return { valuesOf: valueReaderFor(width), notes: [unchecked] };
};

/**
 * Creates the table if it is undefined. As in sqlite3, the first record then names the columns.
 *
 * @throws CodedError if the file's start is unclear, or the table cannot be created
 */
export const planImport = async (
  session: ShellSession,
  name: string,
  table: ImportTable | undefined,
  start: FileStart,
): Promise<ImportPlan> => {
  const { first } = start;
  if (table === undefined) {
    checkNewHeadings(start);
    const created = await session.run(tableDefinitionOf(name, namesOf(first)));
    if (created.kind === 'failed') throw badLine(first.line, created.message);
    return { headings: first, valuesOf: valueReaderFor(first.fields.length), notes: [] };
  }
  if (table.columns === undefined) return planByProbing(session, name, table.width, start);
  const headings = findHeadings(start, table.columns);
  if (headings === undefined)
    return { valuesOf: valueReaderFor(table.width, table.columns), notes: [] };
  const { record, columns } = headings;
  const isByPosition = table.columns.every((column, at) => column === columns[at]);
  return {
    headings: record,
    names: columns.map((column) => column.name),
    valuesOf: valueReaderFor(columns.length, columns),
    notes: isByPosition ? [] : [byNameNote(record)],
  };
};
