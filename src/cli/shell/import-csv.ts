// `.import`: adds the records of a CSV file to a table, a batch at a time. It stops at the first
// bad record, after importing all that precede it.

import { resolve } from 'node:path';
import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import { type CsvRecord, lineCountOf, readCsvRecords } from './csv-records.ts';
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
  readonly line: number;
  readonly fields: readonly string[];
  /** The number of records before it in the file. */
  readonly index: number;
}

interface ImportOptions {
  readonly path: string;
  readonly table: string;
  /** Records to ignore at the start of the file. */
  readonly skip: number;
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
  return { path: resolve(file), table, skip: Number(skip), isCsv };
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

const badLine = (line: number, reason: string): CodedError =>
  new CodedError('bad_request', `line ${line}: ${reason}`);

const describeLines = (first: Row | undefined, last: Row | undefined): string => {
  const lastLine = last === undefined ? 0 : last.line + lineCountOf(last.fields) - 1;
  return first?.line === lastLine ? `line ${lastLine}` : `lines ${first?.line} to ${lastLine}`;
};

/** The CREATE TABLE that sqlite3 makes of a header, with its layout, which `.schema` shows. */
const tableDefinitionOf = (table: string, header: readonly string[]): string => {
  const columnsPerLine = 4;
  const foldedNames = header.map(foldCase);
  const columns = foldedNames.map((folded, at) => {
    const isDuplicate = foldedNames.indexOf(folded) !== foldedNames.lastIndexOf(folded);
    const name = header[at] || '?';
    const uniqueName = isDuplicate ? `${name}_${at + 1}` : name;
    const column = `${quoteName(uniqueName)} TEXT`;
    if (at === 0) return column;
    return at % columnsPerLine === 0 ? `\n ${column}` : ` ${column}`;
  });
  return `CREATE TABLE ${quoteName(table)}(\n${columns.join()})`;
};

/** For example `(?,?,NULL)` for two fields and three columns. */
const placeholdersFor = (fieldCount: number, columnCount: number): string => {
  const values = Array.from({ length: columnCount }, (_, at) => (at < fieldCount ? '?' : 'NULL'));
  return `(${values.join()})`;
};

/** One run of `.import`. It tracks its progress, so that an error can say how to continue. */
class Import {
  readonly #session: ShellSession;
  readonly #options: ImportOptions;
  readonly #interruptsBefore: number;
  /** Undefined until the table exists. */
  #columnCount: number | undefined;
  #batch: Row[] = [];
  #batchCharacters = 0;
  #isTableNew = false;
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
    let index = -1;
    const { path, isCsv } = this.#options;
    const { format } = this.#session;
    // In the mode csv, sqlite3's `.import` changes the row separator from CRLF to LF for good.
    // Without the same side effect, a script's later export would differ from that of sqlite3.
    if (format.style === 'sqlite3' && format.mode === 'csv' && !isCsv)
      format.rowSeparator = format.rowSeparator?.replace('\r\n', '\n') ?? '\n';
    const separators = isCsv ? { separator: ',' } : format;
    this.#columnCount = await this.#countColumns();
    // A file named .csv is not taken for one with bars just because they would fit the table.
    const width = /\.csv$/i.test(path) ? undefined : this.#columnCount;
    // `importCsv` puts the path before each error, so the file is called "it" here.
    for await (const records of readCsvRecords(readInputFile(path, 'it'), separators, width)) {
      for (const record of records) {
        index += 1;
        if (record.kind === 'bad' || index >= this.#options.skip) await this.#add(record, index);
      }
    }
    await this.#flush();
  }

  get summary(): string {
    const rows = `${this.rowCount} ${this.rowCount === 1 ? 'row' : 'rows'}`;
    const lines =
      this.rowCount === 0 ? '' : ` (${describeLines(this.#firstImported, this.#lastImported)})`;
    const table = `${this.#isTableNew ? 'the new table ' : ''}${this.#options.table}`;
    const notes = [`imported ${rows}${lines} into ${table}`];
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

  async #add(record: CsvRecord, index: number): Promise<void> {
    if (record.kind === 'bad') {
      await this.#flush();
      throw badLine(record.line, record.reason);
    }
    const { line, fields } = record;
    // Only in a table of one column can an empty line be a row.
    const isEmptyLine = fields.length === 1 && fields[0] === '';
    if (isEmptyLine && this.#columnCount !== 1) return;
    if (this.#columnCount === undefined) {
      await this.#createTable(fields, line);
      this.#doneCount = index + 1;
      return;
    }
    if (fields.length !== this.#columnCount) {
      const remedy =
        fields.length < this.#columnCount ? 'filling the rest with NULL' : 'extras ignored';
      const counts = `expected ${this.#columnCount} columns but found ${fields.length}`;
      inform(`${this.#options.path}:${line}: ${counts} - ${remedy}`);
    }
    this.#batch.push({ line, fields, index });
    for (const field of fields) this.#batchCharacters += field.length;
    const isFull = this.#batch.length * this.#columnCount >= batchValuesMax;
    if (isFull || this.#batchCharacters >= batchCharactersMax) await this.#flush();
  }

  /**
   * Undefined if there is no such table. Reading the schema would need the permission `query`, so
   * this inserts zero rows of one value, and takes the count from SQLite's error.
   */
  async #countColumns(): Promise<number | undefined> {
    const table = quoteName(this.#options.table);
    const probe = await this.#session.run(`INSERT INTO ${table} SELECT NULL WHERE 0`);
    if (probe.kind !== 'failed') return 1;
    if (probe.message.startsWith('no such table')) return undefined;
    const width = / has (\d+) columns but 1 values/.exec(probe.message)?.[1];
    if (width === undefined) throw new CodedError('bad_request', probe.message);
    return Number(width);
  }

  /** As in sqlite3, the first record names the columns. */
  async #createTable(fields: readonly string[], line: number): Promise<void> {
    const created = await this.#session.run(tableDefinitionOf(this.#options.table, fields));
    if (created.kind === 'failed') throw badLine(line, created.message);
    this.#isTableNew = true;
    this.#columnCount = fields.length;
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
    const width = this.#columnCount ?? 0;
    const tuples = rows.map(({ fields }) => placeholdersFor(fields.length, width));
    const statement = `INSERT INTO ${quoteName(this.#options.table)} VALUES ${tuples.join()}`;
    const values = rows.flatMap(({ fields }) => fields.slice(0, width));
    const result = await connection.writeAtomically(statement, values).catch((error: unknown) => {
      if (error instanceof CodedError && mayHaveRun(error)) this.#uncertain = rows;
      throw error;
    });
    if (result.kind !== 'failed') {
      this.#firstImported ??= first;
      this.#lastImported = last;
      this.#doneCount = last.index + 1;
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
