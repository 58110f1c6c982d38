// `.import`: adds the records of a CSV file to a table, a batch at a time. It stops at the first
// bad record, after importing all that precede it.
import { resolve } from 'node:path';
import { CodedError } from '#errors.ts';
import { openStream } from '#io/file-streams.ts';
import { quoteName } from '#sql/names.ts';
import { type CsvRecord, readCsvRecords } from './csv-records.ts';
import type { Session } from './session.ts';
import { mayHaveRun } from './stream-connection.ts';

export const importUsage = '[--skip N] FILE TABLE';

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
}

const parseArguments = (args: readonly string[]): ImportOptions => {
  // Scripts for sqlite3 have to name the format.
  const words = args.filter((word) => !/^--?csv$/.test(word));
  const skipAt = words.findIndex((word) => /^--?skip$/.test(word));
  const [, skip = ''] = skipAt < 0 ? ['', '0'] : words.splice(skipAt, 2);
  const [file, table, ...extra] = words;
  if (file === undefined || table === undefined || extra.length > 0 || !/^\d{1,15}$/.test(skip)) {
    const hint = `usage: .import ${importUsage}`;
    throw new CodedError('usage', 'invalid arguments for .import', { hint });
  }
  return { path: resolve(file), table, skip: Number(skip) };
};

async function* readChunks(path: string): AsyncGenerator<Buffer> {
  try {
    yield* (await openStream(path)).stream;
  } catch (error) {
    throw new CodedError('usage', `it cannot be read: ${(error as Error).message}`);
  }
}

/** Runs `.import`. @throws CodedError whose hint says what was imported */
export const importCsv = async (session: Session, args: readonly string[]): Promise<void> => {
  const options = parseArguments(args);
  const job = new Import(session, options);
  const progress = setInterval(
    () => session.printMessage(`importing: ${job.rowCount} rows so far\n`),
    progressIntervalMs,
  );
  // A terminal delivers Ctrl-C to the prompt instead. A script must report before it exits.
  const onInterrupt = (): void => {
    session.interrupts += 1;
    session.exited = true;
  };
  process.once('SIGINT', onInterrupt);
  try {
    await job.run();
    session.printMessage(`${job.summary}\n`);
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
  readonly #session: Session;
  readonly #options: ImportOptions;
  readonly #interruptsBefore: number;
  /** The number of fields in the first record. */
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

  constructor(session: Session, options: ImportOptions) {
    this.#session = session;
    this.#options = options;
    this.#interruptsBefore = session.interrupts;
  }

  async run(): Promise<void> {
    let index = -1;
    for await (const records of readCsvRecords(readChunks(this.#options.path))) {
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
    if (record.kind === 'bad') return this.#stopAt(record.line, record.reason);
    const { line, fields } = record;
    const isEmptyLine = fields.length === 1 && fields[0] === '';
    if (isEmptyLine && this.#width !== 1) return;
    if (this.#width === undefined) {
      this.#width = fields.length;
      this.#isTableNew = await this.#createIfMissing(fields, line);
      if (this.#isTableNew) {
        this.#doneCount = index + 1;
        return;
      }
    }
    if (fields.length !== this.#width)
      return this.#stopAt(line, `expected ${this.#width} fields, but found ${fields.length}`);
    this.#batch.push({ line, fields, index });
    for (const field of fields) this.#batchCharacters += field.length;
    const isFull = this.#batch.length * this.#width >= batchValuesMax;
    if (isFull || this.#batchCharacters >= batchCharactersMax) await this.#flush();
  }

  async #stopAt(line: number, reason: string): Promise<void> {
    await this.#flush();
    throw badLine(line, reason);
  }

  /** As in sqlite3, the first record names the columns of a new table. */
  async #createIfMissing(names: readonly string[], line: number): Promise<boolean> {
    const table = quoteName(this.#options.table);
    // This needs no permission to read. Any other error will be that of the first batch too.
    const probe = `INSERT INTO ${table} SELECT ${names.map(() => 'NULL').join()} WHERE 0`;
    const found = await this.#session.run(probe);
    if (found.kind !== 'failed' || !found.message.startsWith('no such table')) return false;
    const columns = names.map((name) => `${quoteName(name)} TEXT`).join(', ');
    const created = await this.#session.run(`CREATE TABLE ${table}(${columns})`);
    if (created.kind === 'failed') throw badLine(line, created.message);
    return true;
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
    const tuples = Array(rows.length).fill(`(${first.fields.map(() => '?').join()})`);
    const statement = `INSERT INTO ${quoteName(this.#options.table)} VALUES ${tuples.join()}`;
    const values = rows.flatMap(({ fields }) => fields);
    const result = await connection.writeAtomically(statement, values).catch((error: unknown) => {
      if (error instanceof CodedError && mayHaveRun(error)) this.#uncertain = rows;
      throw error;
    });
    if (result.kind !== 'failed') {
      this.#first ??= first;
      this.#last = last;
      this.#doneCount = last.index + 1;
      this.rowCount += rows.length;
      if (result.kind === 'changed') this.#insertedCount += Number(result.rows);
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
