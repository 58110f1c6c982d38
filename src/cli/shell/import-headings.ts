// Finds the headings among the first records of a file for `.import`, and notices a title.
import { foldCase } from '#db/sql/names.ts';
import { badLine, type CsvRecord } from './csv-records.ts';
import type { ImportColumn } from './import-table.ts';

/** The first records of a file that are not empty. */
export interface FileStart {
  readonly skipped: readonly CsvRecord[];
  readonly first: CsvRecord;
  readonly following: readonly CsvRecord[];
  /** The number given with `--skip`. With 0 the user says that the file has no title. */
  readonly skip: number | undefined;
}

export interface Headings {
  readonly record: CsvRecord;
  /** The column of each field. */
  readonly columns: readonly ImportColumn[];
}

export const namesOf = ({ fields }: CsvRecord): string[] => fields.map((field) => field.trim());

const filledCountOf = (record: CsvRecord): number => namesOf(record).filter(Boolean).length;

const titleError = (title: CsvRecord, next: CsvRecord): Error =>
  badLine(
    title.line,
    `it looks like a title; begin at line ${next.line} with --skip ${next.index}, or keep it with --skip 0`,
  );

/** @throws CodedError if the first record cannot be the headings of a new table */
export const checkNewHeadings = ({ first, following, skip }: FileStart): void => {
  // pandas and R leave the first heading empty.
  const filledCount = filledCountOf(first) + (first.fields[0] === '' ? 1 : 0);
  const isWider = (record: CsvRecord): boolean =>
    record.fields.length > first.fields.length || filledCountOf(record) >= 2 * filledCount;
  const wider = following.filter(isWider);
  const [next] = wider;
  if (skip !== 0 && next !== undefined && 2 * wider.length > following.length)
    throw titleError(first, next);
  const [second] = following;
  const hasGap = filledCount < first.fields.length;
  const isWords = second?.fields.every((field) => /^\W*\p{L}/u.test(field)) === true;
  if (skip !== 0 && hasGap && isWords && filledCountOf(second) > filledCount)
    throw titleError(first, second);
};

/** The same for `Last Name` and `last_name`. */
const lettersOf = (name: string): string =>
  name
    .normalize()
    .toLowerCase()
    .replace(/[\s_-]+/g, '');

/** The column that each field names, if any. */
const namedColumnsOf = (
  record: CsvRecord,
  columns: readonly ImportColumn[],
): (ImportColumn | undefined)[] => {
  const byName = new Map(columns.map((column) => [foldCase(column.name.trim()), column]));
  const byLetters = Map.groupBy(columns, (column) => lettersOf(column.name));
  return namesOf(record).map((name) => {
    const similar = byLetters.get(lettersOf(name));
    return byName.get(foldCase(name)) ?? (similar?.length === 1 ? similar[0] : undefined);
  });
};

/** Whether no name stands twice, and none is empty. */
export const hasDistinctNames = (record: CsvRecord): boolean =>
  new Set(namesOf(record).filter(Boolean).map(foldCase)).size === record.fields.length;

const headingsFrom = (record: CsvRecord, all: readonly ImportColumn[]): Headings | undefined => {
  const columns = namedColumnsOf(record, all).filter((column) => column !== undefined);
  const isComplete = new Set(columns).size === record.fields.length;
  return isComplete ? { record, columns } : undefined;
};

/** Refuses headings that name only some columns, if going by position would be a mistake. */
const checkMisfit = (record: CsvRecord, all: readonly ImportColumn[], isSkipped: boolean): void => {
  const named = namedColumnsOf(record, all);
  const namedCount = named.filter((column) => column !== undefined).length;
  const isInOrder = named.every((column, at) => column === undefined || column === all[at]);
  if (2 * namedCount < named.length || (isSkipped && isInOrder)) return;
  const misfit = namesOf(record).find((_, at) => !named[at] || named.indexOf(named[at]) < at);
  const remedy = isInOrder
    ? `go by position with --skip ${record.index + 1}`
    : 'remove the line to go by position';
  const fault = `the heading ${JSON.stringify(misfit)} names no column of its own`;
  throw badLine(record.line, `${fault}; correct it, or ${remedy}. --skip 0 keeps it as a row`);
};

/**
 * The record whose fields each name a different column of an existing table. A skipped one counts,
 * so that an import which continues with `--skip` keeps the order.
 *
 * @throws CodedError if the first record seems to be a title, or headings that do not fit
 */
export const findHeadings = (
  { skipped, first, following, skip }: FileStart,
  columns: readonly ImportColumn[],
): Headings | undefined => {
  const found = [...skipped, first].flatMap((record) => headingsFrom(record, columns) ?? []);
  // A title can have the name of one column, so the widest wins.
  const [widest] = found.toSorted((a, b) => b.columns.length - a.columns.length);
  if (skip === 0) return widest;
  const widthFound = Math.max(1, widest?.columns.length ?? 0);
  const later = following.find(
    (record) => record.fields.length > widthFound && headingsFrom(record, columns),
  );
  if (later !== undefined) throw titleError(first, later);
  if (widest !== undefined) return widest;
  for (const record of skipped) checkMisfit(record, columns, true);
  if (skip !== undefined) return undefined;
  checkMisfit(first, columns, false);
  const next = following.find((record) => filledCountOf(record) > 1);
  const isTitle = filledCountOf(first) === 1 && /\p{L}/u.test(first.fields[0] ?? '');
  if (isTitle && next !== undefined && columns.length > 1) throw titleError(first, next);
  return undefined;
};
