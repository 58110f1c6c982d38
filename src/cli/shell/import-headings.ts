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

/** The number of fields up to the last one that has a value. */
const usedWidthOf = ({ fields }: CsvRecord): number =>
  fields.findLastIndex((field) => field.trim() !== '') + 1;

/** The number of fields that these records use. Any others come from separators at the end. */
export const usedWidthOfAll = (records: readonly CsvRecord[]): number =>
  Math.max(1, ...records.map(usedWidthOf));

/** The fields as headings. One at the end that has neither a name nor values is no heading. */
export const namesOf = (record: CsvRecord, { first, following }: FileStart): string[] =>
  record.fields.slice(0, usedWidthOfAll([record, first, ...following])).map((name) => name.trim());

const filledCountOf = ({ fields }: CsvRecord): number =>
  fields.filter((field) => field.trim() !== '').length;

const titleError = (title: CsvRecord, next: CsvRecord): Error =>
  badLine(
    title.line,
    `it looks like a title; begin at line ${next.line} with --skip ${next.index}, or keep it with --skip 0`,
  );

/** @throws CodedError if the first record cannot be the headings of a new table */
export const checkNewHeadings = (start: FileStart): void => {
  const { first, following, skip } = start;
  // pandas and R leave the first heading empty.
  const filledCount = filledCountOf(first) + (first.fields[0] === '' ? 1 : 0);
  const isWider = (record: CsvRecord): boolean =>
    usedWidthOf(record) > first.fields.length || filledCountOf(record) >= 2 * filledCount;
  const wider = following.filter(isWider);
  const [next] = wider;
  if (skip !== 0 && next !== undefined && 2 * wider.length > following.length)
    throw titleError(first, next);
  const [second] = following;
  const hasGap = filledCount < namesOf(first, start).length;
  if (skip === 0 || !hasGap || second === undefined) return;
  const isWords = namesOf(second, start).every((name) => /^\W*\p{L}/u.test(name));
  if (isWords && filledCountOf(second) > filledCount) throw titleError(first, second);
};

/** The same for `Last Name` and `last_name`. */
const lettersOf = (name: string): string =>
  name
    .normalize()
    .toLowerCase()
    .replace(/[\s_-]+/g, '');

/** The column that each field names, if any. */
const namedColumnsOf = (
  names: readonly string[],
  columns: readonly ImportColumn[],
): (ImportColumn | undefined)[] => {
  const byName = new Map(columns.map((column) => [foldCase(column.name.trim()), column]));
  const byLetters = Map.groupBy(columns, (column) => lettersOf(column.name));
  return names.map((name) => {
    const similar = byLetters.get(lettersOf(name));
    return byName.get(foldCase(name)) ?? (similar?.length === 1 ? similar[0] : undefined);
  });
};

/** Whether no name stands twice, and none is empty. */
export const areDistinct = (names: readonly string[]): boolean =>
  new Set(names.filter(Boolean).map(foldCase)).size === names.length;

/** A record, read as headings. */
interface Candidate {
  readonly record: CsvRecord;
  readonly names: readonly string[];
  readonly named: readonly (ImportColumn | undefined)[];
  /** The different columns that it names. */
  readonly columns: readonly ImportColumn[];
}

const isComplete = ({ names, columns }: Candidate): boolean => columns.length === names.length;

const namesHalf = ({ named }: Candidate): boolean =>
  2 * named.filter((column) => column !== undefined).length >= named.length;

/** Refuses headings that name only some columns, if going by position would be a mistake. */
const checkMisfit = (
  candidate: Candidate,
  all: readonly ImportColumn[],
  isSkipped: boolean,
): void => {
  const { record, names, named } = candidate;
  const stored = all.filter((column) => !column.isGenerated);
  const isInOrder = named.every((column, at) => column === undefined || column === stored[at]);
  if (!namesHalf(candidate) || (isSkipped && isInOrder)) return;
  const misfit = names.find((_, at) => !named[at] || named.indexOf(named[at]) < at);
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
 * @throws CodedError if headings follow the first record, or do not fit
 */
export const findHeadings = (
  start: FileStart,
  all: readonly ImportColumn[],
): Headings | undefined => {
  const candidateOf = (record: CsvRecord): Candidate => {
    const names = namesOf(record, start);
    const named = namedColumnsOf(names, all);
    return { record, names, named, columns: [...new Set(named.filter((it) => it !== undefined))] };
  };
  const [skipped, first] = [start.skipped.map(candidateOf), candidateOf(start.first)];
  // A title can have the name of one column, so the widest wins.
  const [widest] = [...skipped, first]
    .filter(isComplete)
    .toSorted((a, b) => b.columns.length - a.columns.length);
  if (start.skip === 0) return widest;
  const countFound = Math.max(1, (widest ?? first).columns.length);
  const later = start.following
    .map(candidateOf)
    .find((it) => it.columns.length > countFound && namesHalf(it));
  if (later !== undefined) throw titleError(first.record, later.record);
  if (widest !== undefined) return widest;
  for (const candidate of skipped) checkMisfit(candidate, all, true);
  if (start.skip === undefined) checkMisfit(first, all, false);
  return undefined;
};
