// Decides from the first records of a file which column of the table gets each field.
import type { BoundValue } from './connection.ts';
import { badLine, type CsvRecord } from './csv-records.ts';
import {
  areDistinct,
  checkNewHeadings,
  type FileStart,
  findHeadings,
  namesOf,
  usedWidthOfAll,
} from './import-headings.ts';
import type { ImportOptions } from './import-options.ts';
import type { Reference } from './import-references.ts';
import {
  hasColumns,
  type ImportColumn,
  type ImportTable,
  tableDefinitionOf,
} from './import-table.ts';
import { valueReaderFor } from './import-values.ts';
import type { ShellSession } from './session.ts';

/** How many records are searched for the headings. */
export const sampleCount = 20;

export interface ImportPlan {
  /** The record that is no row. */
  readonly headings: CsvRecord | undefined;
  /** The number of fields in a row. */
  readonly width: number;
  /** Less than `width` if each line ends with a separator. */
  readonly usedWidth: number;
  /** The column of each value. Undefined if they go by position, and their names are not known. */
  readonly names: readonly string[] | undefined;
  /** Gives each value. */
  readonly readers: readonly ((record: CsvRecord) => BoundValue)[];
  /** Whether the table may have a row with nothing but NULL in these columns. */
  readonly holdsEmptyRow: boolean;
  readonly references: readonly Reference[];
  /** What the report adds. */
  readonly notes: readonly string[];
}

/** What the fields of a row mean. */
interface Fields {
  readonly headings?: CsvRecord;
  readonly names?: readonly string[];
  /** For each field. Undefined where nothing is known about the column. */
  readonly columns: readonly (ImportColumn | undefined)[];
  readonly notes: readonly string[];
}

const byNameNote = ({ line }: CsvRecord): string => `columns as named in line ${line}`;

const unknownColumns = (length: number): undefined[] => Array.from({ length }, () => undefined);

/** As in sqlite3, the first record names the columns of a new table. */
const createTable = async (
  session: ShellSession,
  name: string,
  start: FileStart,
): Promise<Fields> => {
  checkNewHeadings(start);
  const names = namesOf(start.first, start);
  const created = await session.run(tableDefinitionOf(name, names));
  if (created.kind === 'failed') throw badLine(start.first.line, created.message);
  return { headings: start.first, columns: unknownColumns(names.length), notes: [] };
};

/** For a user who may not read the schema. Each question is a write, so few records are tried. */
const probeFields = async (
  session: ShellSession,
  name: string,
  width: number,
  start: FileStart,
): Promise<Fields> => {
  const unchecked =
    'numbers were not checked and empty fields stayed text, because that needs the permission query';
  for (const record of [...start.skipped, start.first].slice(0, 4)) {
    const names = namesOf(record, start);
    if (!areDistinct(names) || !(await hasColumns(session, name, names))) continue;
    const notes = [byNameNote(record), unchecked];
    return { headings: record, names, columns: unknownColumns(names.length), notes };
  }
  return { columns: unknownColumns(width), notes: [unchecked] };
};

const matchFields = (all: readonly ImportColumn[], start: FileStart): Fields => {
  const headings = findHeadings(start, all);
  const stored = all.filter((column) => !column.isGenerated);
  // An export of `SELECT *` also has the generated columns.
  const byPosition = start.first.fields.length === all.length ? all : stored;
  const columns = headings?.columns ?? byPosition;
  const names = columns.filter((column) => !column.isGenerated).map((column) => column.name);
  if (headings === undefined) return { names, columns, notes: [] };
  const isInOrder = stored.every((column, at) => column.name === names[at]);
  const { record } = headings;
  return { headings: record, names, columns, notes: isInOrder ? [] : [byNameNote(record)] };
};

/** Without headings, two rows show whether each line ends with a separator. */
const widthOf = ({ headings, columns }: Fields, { first, following }: FileStart): number => {
  if (headings !== undefined) return headings.fields.length;
  const rows = [first, ...following.slice(0, 1)];
  const width = first.fields.length;
  const isPadded =
    usedWidthOfAll(rows) <= columns.length && rows.every((row) => row.fields.length === width);
  return isPadded ? Math.max(width, columns.length) : columns.length;
};

/**
 * Creates the table if it is undefined.
 *
 * @throws CodedError if the file's start is unclear, or the table cannot be created
 */
export const planImport = async (
  session: ShellSession,
  options: ImportOptions,
  table: ImportTable | undefined,
  start: FileStart,
): Promise<ImportPlan> => {
  const findFields = (): Fields | Promise<Fields> => {
    if (table === undefined) return createTable(session, options.table, start);
    if (table.columns === undefined) return probeFields(session, options.table, table.width, start);
    return matchFields(table.columns, start);
  };
  const fields = await findFields();
  const { headings, names, columns, notes } = fields;
  const references = table?.references ?? [];
  const rules = { ...options, nullValue: session.format.nullValue, references };
  return {
    headings,
    width: widthOf(fields, start),
    usedWidth: columns.length,
    names,
    readers: columns.flatMap((column, at) =>
      column?.isGenerated ? [] : valueReaderFor(column, at, rules),
    ),
    holdsEmptyRow: columns.every((column) => column?.isOptional ?? true),
    references,
    notes,
  };
};
