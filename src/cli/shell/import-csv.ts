// `.import`: adds the records of a CSV file to a table, a batch at a time. It stops at the first
// bad record, after importing all that precede it.

import { resolve } from 'node:path';
import { inform } from '#command-line/process-io.ts';
import { CodedError } from '#errors.ts';
import { foldCase, quoteName } from '#sql/names.ts';
import { type CsvRecord, readCsvRecords } from './csv-records.ts';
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
  const words = args.filter((word) => !/^--?(?:csv|v)$/.test(word));
  const skipAt = words.findIndex((word) => /^--?skip$/.test(word));
  const [, skip = ''] = skipAt < 0 ? ['', '0'] : words.splice(skipAt, 2);
  const [file, table, ...extra] = words;
  if (file === undefined || table === undefined || extra.length > 0 || !/^\d{1,15}$/.test(skip)) {
    const hint = 'usage: .import [--csv] [--skip N] FILE TABLE';
    throw new CodedError('usage', 'invalid arguments for .import', { hint });
  }
  const isCsv = args.some((word) => /^--?csv$/.test(word));
  return { path: resolve(file), table, skip: Number(skip), isCsv };
};

/** Runs `.import`. @throws CodedError whose hint says what was imported */
export const importCsv = async (session: ShellSession, ...args: readonly string[]): Promise<void> => {
  const options = parseArguments(args);
  const job = new Import(session, options);
  const progress = setInterval(
    () => inform(`importing: ${job.rowCount} rows so far`),
    progressIntervalMs,
  );
  // A terminal delivers Ctrl-C to the prompt instead. A script must report before it exits.
  const onInterrupt = (): void => {
    session.interrupts += 1;
    session.ending = 'shell';
  };
  process.once('SIGINT', onInterrupt);
  try {
    await job.run();
    inform(`${job.summary}`);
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

const linesOf = (first: Row | undefined, last: Row | undefined): string => {
  const lastLine = (last?.line ?? 0) + (last?.fields.join().split('\n').length ?? 1) - 1;
  return first?.line === lastLine ? `line ${lastLine}` : `lines ${first?.line} to ${lastLine}`;
};

class Import {
  readonly #session: ShellSession;
  readonly #options: ImportOptions;
  readonly #interruptsBefore: number;
  /** The number of columns of the table. */
  #width: number | undefined;
  #batch: Row[] = [];
  #batchCharacters = 0;
  #isTableNew = false;
  #first: Row | undefined;
  #last: Row | undefined;
  /** The number of records that need not be read again. */
  #doneCount = 0;
  /** Rows that were sent without a known outcome. */
  #uncertain: readonly Row[] = [];
  /** Less than `rowCount` if a trigger or ON CONFLICT IGNORE took some rows. */
  #insertedCount = 0;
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
    // A side effect that sqlite3 has, and that decides the bytes of a later export.
    if (format.style === 'sqlite3' && format.mode === 'csv' && !isCsv)
      format.rowSeparator = format.rowSeparator?.replace('\r\n', '\n') ?? '\n';
    const separators = isCsv ? { separator: ',' } : format;
    this.#width = await this.#tableWidth();
    const width = /\.csv$/i.test(path) ? undefined : this.#width;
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
    const lines = this.rowCount === 0 ? '' : ` (${linesOf(this.#first, this.#last)})`;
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
      return `${this.summary}; ${linesOf(uncertain[0], uncertain.at(-1))} may or may not have been imported`;
    if (this.#doneCount === 0) return 'Nothing was imported.';
    return `${this.summary}; to continue, use --skip ${this.#doneCount}`;
  }

  async #add(record: CsvRecord, index: number): Promise<void> {
    if (record.kind === 'bad') {
      await this.#flush();
      throw badLine(record.line, record.reason);
    }
    const { line, fields } = record;
    const isEmptyLine = fields.length === 1 && fields[0] === '';
    if (isEmptyLine && this.#width !== 1) return;
    if (this.#width === undefined) {
      await this.#createTable(fields, line);
      this.#doneCount = index + 1;
      return;
    }
    if (fields.length !== this.#width) {
      const remedy = fields.length < this.#width ? 'filling the rest with NULL' : 'extras ignored';
      const counts = `expected ${this.#width} columns but found ${fields.length}`;
      inform(`${this.#options.path}:${line}: ${counts} - ${remedy}`);
    }
    this.#batch.push({ line, fields, index });
    for (const field of fields) this.#batchCharacters += field.length;
    const isFull = this.#batch.length * this.#width >= batchValuesMax;
    if (isFull || this.#batchCharacters >= batchCharactersMax) await this.#flush();
  }

  /** Undefined if there is no such table. This needs no permission to read. */
  async #tableWidth(): Promise<number | undefined> {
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
    const table = quoteName(this.#options.table);
    const folded = fields.map(foldCase);
    const columns = folded.map((name, at) => {
      const suffix = folded.indexOf(name) === folded.lastIndexOf(name) ? '' : `_${at + 1}`;
      return `${at > 0 && at % 4 === 0 ? '\n' : ''}${at > 0 ? ' ' : ''}${quoteName((fields[at] || '?') + suffix)} TEXT`;
    });
    const created = await this.#session.run(`CREATE TABLE ${table}(\n${columns.join()})`);
    if (created.kind === 'failed') throw badLine(line, created.message);
    this.#isTableNew = true;
    this.#width = fields.length;
  }

  async #flush(): Promise<void> {
    this.#batchCharacters = 0;
    await this.#insert(this.#batch.splice(0));
  }

  /** Halves a batch that fails, until it has found the bad row. */
  async #insert(rows: readonly Row[]): Promise<void> {
    const [first, last] = [rows[0], rows.at(-1)];
    if (first === undefined || last === undefined) return;
    const { connection, interrupts } = this.#session;
    if (interrupts > this.#interruptsBefore) throw new CodedError('killed', 'interrupted');
    const width = this.#width ?? 0;
    const tuples = rows.map(
      ({ fields }) =>
        `(${Array.from({ length: width }, (_, at) => (at < fields.length ? '?' : 'NULL')).join()})`,
    );
    const statement = `INSERT INTO ${quoteName(this.#options.table)} VALUES ${tuples.join()}`;
    const values = rows.flatMap(({ fields }) => fields.slice(0, width));
    const result = await connection.writeAtomically(statement, values).catch((error: unknown) => {
      if (error instanceof CodedError && mayHaveRun(error)) this.#uncertain = rows;
      throw error;
    });
    if (result.kind !== 'failed') {
      this.#first ??= first;
      this.#last = last;
      this.#doneCount = last.index + 1;
      this.rowCount += rows.length;
      if (result.kind === 'done') this.#insertedCount += result.changes;
      return;
    }
    if (result.code === 'OUTCOME_UNKNOWN') this.#uncertain = rows;
    const isRowError = result.code === undefined || rowErrorCodes.test(result.code);
    if (rows.length === 1 || !isRowError || connection.transaction === 'lost')
      throw new CodedError('bad_request', `${linesOf(first, last)}: ${result.message}`);
    const half = Math.ceil(rows.length / 2);
    await this.#insert(rows.slice(0, half));
    await this.#insert(rows.slice(half));
  }
}
