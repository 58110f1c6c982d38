// `.import`: adds the records of a CSV file to a table, a batch at a time. It stops at the first
// bad record, after importing all that precede it.

import { resolve } from 'node:path';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { quoteName } from '#db/sql/names.ts';
import { type CsvRecord, lineCountOf, notText, readCsvRecords } from './csv-records.ts';
import { type ImportPlan, planImport, sampleCount } from './import-plan.ts';
import { findTable, type ImportTable } from './import-table.ts';
import { readInputFile } from './script.ts';
import type { ShellSession } from './session.ts';
import { mayHaveRun } from './stream-connection.ts';

/** A batch holds the writer for some milliseconds, and stays far below the limits of a request. */
const batchValuesMax = 8000;
const batchCharactersMax = 512 * 1024;

const progressIntervalMs = 1000;

/** The errors that one row can cause. */
const rowErrorCodes = /^SQLITE_(?:CONSTRAINT|MISMATCH|TOOBIG|ERROR)$/;

interface Row {
  readonly record: CsvRecord;
  readonly values: readonly (string | null)[];
}

interface ImportOptions {
  readonly path: string;
  readonly table: string;
  /** Records to ignore at the start of the file. */
  readonly skip: number | undefined;
  /** `--csv`: ignore the separators of the session. */
  readonly isCsv: boolean;
}

const parseArguments = (args: readonly string[]): ImportOptions => {
  // As in sqlite3, an option has one dash or two. Its `-v` is accepted and ignored.
  const words = args.filter((word) => !/^--?(?:csv|v)$/.test(word));
  const skipAt = words.findIndex((word) => /^--?skip$/.test(word));
  let skip = '0';
  if (skipAt >= 0) {
    skip = words[skipAt + 1] ?? '';
    words.splice(skipAt, 2);
  }
  const [file, table, ...extra] = words;
  if (file === undefined || table === undefined || extra.length > 0 || !/^\d{1,15}$/.test(skip)) {
    const hint = 'usage: .import [--csv] [--skip N] FILE TABLE';
    throw new CodedError('usage', 'invalid arguments for .import', { hint });
  }
  const isCsv = args.some((word) => /^--?csv$/.test(word));
  return { path: resolve(file), table, skip: skipAt < 0 ? undefined : Number(skip), isCsv };
};

/** Runs `.import`. @throws CodedError whose hint says what was imported */
export const importCsv = async (
  session: ShellSession,
  ...args: readonly string[]
): Promise<void> => {
  const options = parseArguments(args);
  const job = new Import(session, options);
  const progress = setInterval(
    () => inform(`importing: ${job.rowCount} rows so far`),
    progressIntervalMs,
  );
  // In a script, Ctrl-C would end the process before it has said which rows were imported. At the
  // prompt there is no signal: readline gets the key, and terminal.ts interrupts the session.
  const onInterrupt = (): void => {
    session.interrupts += 1;
    session.ending = 'shell';
  };
  process.once('SIGINT', onInterrupt);
  try {
    await job.run();
    inform(job.summary);
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    const hint = job.reportAfterFailure;
    throw new CodedError(error.code, `${options.path}: ${error.message}`, { hint, cause: error });
  } finally {
    clearInterval(progress);
    process.off('SIGINT', onInterrupt);
  }
};

const describeLines = (first: Row | undefined, last: Row | undefined): string => {
  const firstLine = first?.record.line;
  const lastLine = last === undefined ? 0 : last.record.line + lineCountOf(last.record.fields) - 1;
  return firstLine === lastLine ? `line ${lastLine}` : `lines ${firstLine} to ${lastLine}`;
};

const countOf = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`;

/** One run of `.import`. It tracks its progress, so that an error can say how to continue. */
class Import {
  readonly #session: ShellSession;
  readonly #options: ImportOptions;
  readonly #interruptsBefore: number;
  /** Undefined if the import creates it. */
  #table: ImportTable | undefined;
  /** The first of the skipped records and of the others, from which the plan is made. */
  readonly #start: Record<'skipped' | 'taken', CsvRecord[]> = { skipped: [], taken: [] };
  #plan: ImportPlan | undefined;
  #batch: Row[] = [];
  #batchCharacters = 0;
  #emptyCount = 0;
  #firstImported: Row | undefined;
  #lastImported: Row | undefined;
  /** The records up to the last imported one: the `--skip` with which a second run continues. */
  #doneCount = 0;
  /** Rows that were sent without a known outcome. */
  #uncertain: readonly Row[] = [];
  /** Less than `rowCount` if a trigger or ON CONFLICT IGNORE took some rows. */
  #insertedCount = 0;
  /** The rows of all batches that have succeeded. */
  rowCount = 0;

  constructor(session: ShellSession, options: ImportOptions) {
    this.#session = session;
    this.#options = options;
    this.#interruptsBefore = session.interrupts;
  }

  async run(): Promise<void> {
    const { path, table, skip, isCsv } = this.#options;
    const { format } = this.#session;
    // In the mode csv, sqlite3's `.import` changes the row separator from CRLF to LF for good.
    // Without the same side effect, a script's later export would differ from that of sqlite3.
    if (format.style === 'sqlite3' && format.mode === 'csv' && !isCsv)
      format.rowSeparator = format.rowSeparator?.replace('\r\n', '\n') ?? '\n';
    this.#table = await findTable(this.#session, table);
    // `importCsv` puts the path before each error, so the file is called "it" here.
    const chunks = readCsvRecords(readInputFile(path, 'it', notText), {
      ...(isCsv ? { separator: ',' } : format),
      path,
      skip,
      isTabsMode: format.mode === 'tabs',
      isTableNew: this.#table === undefined,
    });
    try {
      for await (const records of chunks) for (const record of records) await this.#add(record);
    } finally {
      // The rows before a bad line are imported too. An error among them comes first.
      try {
        await this.#begin();
      } finally {
        await this.#flush();
      }
    }
  }

  get summary(): string {
    const lines =
      this.rowCount === 0 ? '' : ` (${describeLines(this.#firstImported, this.#lastImported)})`;
    const isTableNew = this.#table === undefined && this.#plan !== undefined;
    const table = `${isTableNew ? 'the new table ' : ''}${this.#options.table}`;
    const notes = [`imported ${countOf(this.rowCount, 'row')}${lines} into ${table}`];
    notes.push(...(this.#plan?.notes ?? []));
    if (this.#emptyCount > 0) notes.push(`left out ${countOf(this.#emptyCount, 'empty row')}`);
    const diverted = this.rowCount - this.#insertedCount;
    if (diverted > 0) notes.push(`${diverted} of them went to a trigger or were ignored`);
    if (this.#session.connection.transaction === 'open') notes.push('not committed yet');
    return notes.join('; ');
  }

  get reportAfterFailure(): string {
    if (this.#session.connection.transaction === 'lost')
      return 'Nothing was imported, because the transaction has ended.';
    const uncertain = this.#uncertain;
    if (uncertain.length > 0)
      return `${this.summary}; ${describeLines(uncertain[0], uncertain.at(-1))} may or may not have been imported`;
    if (this.#doneCount === 0) return 'Nothing was imported.';
    return `${this.summary}; to continue, use --skip ${this.#doneCount}`;
  }

  async #add(record: CsvRecord): Promise<void> {
    const { skipped, taken } = this.#start;
    if (record.index < (this.#options.skip ?? 0)) {
      if (!record.isEmpty && skipped.length < sampleCount) skipped.push(record);
    } else if (record.isEmpty) {
      this.#emptyCount += 1;
    } else if (this.#plan !== undefined) {
      await this.#addRow(record, this.#plan);
    } else if (taken.push(record) >= sampleCount) {
      await this.#begin();
    }
  }

  /** Makes the plan, and adds the records that have waited for it. */
  async #begin(): Promise<void> {
    const { skipped, taken } = this.#start;
    const [first, ...following] = taken.splice(0);
    if (first === undefined) return;
    const start = { skipped, first, following, skip: this.#options.skip };
    const plan = await planImport(this.#session, this.#options.table, this.#table, start);
    this.#plan = plan;
    if (this.#table === undefined) this.#doneCount = first.index + 1;
    for (const record of [first, ...following])
      if (record !== plan.headings) await this.#addRow(record, plan);
  }

  async #addRow(record: CsvRecord, { valuesOf }: ImportPlan): Promise<void> {
    const { line, fields } = record;
    const values = valuesOf(record);
    if (fields.length < values.length) {
      const counts = `expected ${values.length} columns but found ${fields.length}`;
      inform(`${this.#options.path}:${line}: ${counts} - filling the rest with NULL`);
    }
    this.#batch.push({ record, values });
    for (const field of fields) this.#batchCharacters += field.length;
    const isFull = this.#batch.length * values.length >= batchValuesMax;
    if (isFull || this.#batchCharacters >= batchCharactersMax) await this.#flush();
  }

  async #flush(): Promise<void> {
    this.#batchCharacters = 0;
    await this.#insert(this.#batch.splice(0));
  }

  /**
   * SQLite does not say which row made a statement fail. A failed batch leaves nothing behind, so
   * its halves are tried in order, which imports all rows before the bad one and finds its line.
   */
  async #insert(rows: readonly Row[]): Promise<void> {
    const [first, last] = [rows[0], rows.at(-1)];
    if (first === undefined || last === undefined) return;
    const { connection, interrupts } = this.#session;
    if (interrupts > this.#interruptsBefore) throw new CodedError('killed', 'interrupted');
    const names = this.#plan?.names?.map(quoteName).join();
    const into = `${quoteName(this.#options.table)}${names === undefined ? '' : `(${names})`}`;
    const tuple = `(${first.values.map(() => '?').join()})`;
    const statement = `INSERT INTO ${into} VALUES ${rows.map(() => tuple).join()}`;
    const values = rows.flatMap((row) => row.values);
    const result = await connection.writeAtomically(statement, values).catch((error: unknown) => {
      if (error instanceof CodedError && mayHaveRun(error)) this.#uncertain = rows;
      throw error;
    });
    if (result.kind !== 'failed') {
      this.#firstImported ??= first;
      this.#lastImported = last;
      this.#doneCount = last.record.index + 1;
      this.rowCount += rows.length;
      if (result.kind === 'done') this.#insertedCount += result.changes;
      return;
    }
    if (result.code === 'OUTCOME_UNKNOWN') this.#uncertain = rows;
    const isRowError = result.code === undefined || rowErrorCodes.test(result.code);
    if (rows.length === 1 || !isRowError || connection.transaction === 'lost')
      throw new CodedError('bad_request', `${describeLines(first, last)}: ${result.message}`);
    const half = Math.ceil(rows.length / 2);
    await this.#insert(rows.slice(0, half));
    await this.#insert(rows.slice(half));
  }
}
