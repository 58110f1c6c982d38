// What `.import` takes for a row: a record that is as wide as the headings, or else the table.
import type { BoundValue } from './connection.ts';
import { badLine, type CsvRecord, isBlank } from './csv-records.ts';
import type { ImportOptions } from './import-options.ts';
import type { ImportPlan } from './import-plan.ts';

export interface Row {
  readonly record: CsvRecord;
  readonly values: readonly BoundValue[];
}

export const countOf = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`;

const widthRemedy = ({ fields, index }: CsvRecord, width: number, isFirst: boolean): string => {
  if (fields.length < width)
    return isFirst
      ? `if it is a title, leave it out with --skip ${index + 1}; otherwise name the file's columns in a first line`
      : 'the line may be cut off; an empty field needs its separator too';
  return fields.slice(width).every((field) => field === '')
    ? 'remove the separator at its end, or put a value with a separator in quotes'
    : 'put a value with a separator in quotes, or choose another .separator';
};

/** Turns the records other than the headings into rows, in order. */
export class RowReader {
  /** The blank lines and empty rows that were left out. */
  emptyCount = 0;
  /**
   * The first empty row that the table could hold. A spreadsheet's unused row looks like an
   * exported row of NULLs, so unless it is at the end, the user has to say which it is.
   */
  doubtful: CsvRecord | undefined;
  readonly #plan: ImportPlan;
  readonly #emptyRows: ImportOptions['emptyRows'];
  #isFirst: boolean;
  #countBeforeDoubtful = 0;

  constructor(plan: ImportPlan, { emptyRows }: ImportOptions) {
    this.#plan = plan;
    this.#emptyRows = emptyRows;
    this.#isFirst = plan.headings === undefined;
  }

  /** Undefined if the record is left out. @throws CodedError if it is no row */
  read(record: CsvRecord): Row | undefined {
    const { headings, width, usedWidth, readers, holdsEmptyRow } = this.#plan;
    const { fields, line, isEmpty } = record;
    const fits = fields.length === width && record.index > (headings?.index ?? -1);
    if (fits ? isEmpty && this.#emptyRows !== 'keep' : isEmpty || isBlank(record)) {
      if (this.doubtful === undefined) this.#countBeforeDoubtful = this.emptyCount;
      if (fits && holdsEmptyRow && this.#emptyRows === undefined) this.doubtful ??= record;
      this.emptyCount += 1;
      return undefined;
    }
    if (this.doubtful !== undefined) {
      const { line: emptyLine } = this.doubtful;
      // The import stops at that row, so it has left out only those before it.
      this.emptyCount = this.#countBeforeDoubtful;
      this.doubtful = undefined;
      const remedy =
        'store such rows with --empty-rows keep, or leave them out with --empty-rows skip';
      throw badLine(emptyLine, `it is an empty row before others; ${remedy}`);
    }
    if (!fits) {
      const counts = `it has ${countOf(fields.length, 'field')} instead of ${width}`;
      throw badLine(line, `${counts}; ${widthRemedy(record, width, this.#isFirst)}`);
    }
    for (let at = usedWidth; at < width; at++)
      if (fields[at]?.trim()) throw badLine(line, `its field ${at + 1} has a value but no column`);
    this.#isFirst = false;
    return { record, values: readers.map((read) => read(record)) };
  }
}
