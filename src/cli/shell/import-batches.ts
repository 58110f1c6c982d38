// Inserts the rows of `.import` in batches, and finds the row that makes a batch fail.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { quoteName } from '#db/sql/names.ts';
import type { BoundValue } from './connection.ts';
import { badLine } from './csv-records.ts';
import type { ImportPlan } from './import-plan.ts';
import { findOrphan } from './import-references.ts';
import type { Row } from './import-rows.ts';
import type { ShellResult } from './results.ts';
import type { ShellSession } from './session.ts';
import { mayHaveRun } from './stream-connection.ts';

/** A batch holds the writer for some milliseconds, and stays far below the limits of a request. */
const batchValuesMax = 7000;
const batchCharactersMax = 512 * 1024;

/** How many batches one statement may join, so that rows meet a parent later in the file. */
const joinedBatchesMax = 4;

/** The errors that one row can cause. */
const rowErrorCodes = /^SQLITE_(?:CONSTRAINT|MISMATCH|TOOBIG|ERROR)$/;

/** SQLite's words. */
const keyFailure = 'FOREIGN KEY constraint failed';

const laterParentRemedy =
  'if the parent comes later in the file, run PRAGMA foreign_keys = OFF before the import, and PRAGMA foreign_key_check after it';

export const describeLines = (first: Row | undefined, last: Row | undefined): string => {
  const [from, to] = [first?.record.line, last?.record.lastLine];
  return from === to ? `line ${to}` : `lines ${from} to ${to}`;
};

export class BatchWriter {
  first: Row | undefined;
  /** All rows up to this one are imported, and none after it. */
  last: Row | undefined;
  rowCount = 0;
  /** Less than `rowCount` if a trigger or ON CONFLICT IGNORE took some rows. */
  insertedCount = 0;
  /** Rows that were sent without a known outcome. */
  uncertain: readonly Row[] = [];
  readonly #session: ShellSession;
  readonly #plan: ImportPlan;
  readonly #into: string;
  readonly #interruptsBefore: number;
  #batch: Row[] = [];
  #batchCharacters = 0;
  /** Rows that lack only a parent, which a later row of the same table may be. */
  #waiting: readonly Row[] = [];
  #waitingBatches = 0;
  /** The batch that is being written. Once it has failed, nothing more is sent. */
  #writing = Promise.resolve();

  constructor(session: ShellSession, table: string, plan: ImportPlan, interruptsBefore: number) {
    this.#session = session;
    this.#plan = plan;
    this.#interruptsBefore = interruptsBefore;
    this.#into = quoteName(table) + (plan.names ? `(${plan.names.map(quoteName).join()})` : '');
  }

  /** Returns whether the batch is full, so that `send` is due. */
  add(row: Row): boolean {
    this.#batch.push(row);
    for (const field of row.record.fields) this.#batchCharacters += field.length;
    const valueCount = this.#batch.length * row.values.length;
    return valueCount >= batchValuesMax || this.#batchCharacters >= batchCharactersMax;
  }

  /**
   * Waits for the previous batch and starts this one, so that the next is read meanwhile.
   *
   * @throws CodedError for the first bad row, after importing those before it
   */
  async send(): Promise<void> {
    await this.#writing;
    this.#writing = this.#writeBatch();
    // The next call reports it.
    this.#writing.catch(() => undefined);
    // The request leaves only in a turn of the event loop.
    await nextTurn();
  }

  /** Like `send`, but waits for this batch too. */
  async flush(): Promise<void> {
    await this.send();
    await this.#writing;
  }

  async #writeBatch(): Promise<void> {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#batchCharacters = 0;
    this.#waiting = await this.#insert(waiting, this.#batch.splice(0));
    this.#waitingBatches = this.#waiting.length === 0 ? 0 : this.#waitingBatches + 1;
    if (this.#waitingBatches >= joinedBatchesMax) await this.#refuseWaiting(true);
  }

  /** Like `flush`, at the end of the file. */
  async finish(): Promise<void> {
    await this.flush();
    if (this.#waiting.length > 0) await this.#refuseWaiting(false);
  }

  async #refuseWaiting(mayHaveMoreRows: boolean): Promise<never> {
    const rows = this.#waiting;
    this.#waiting = [];
    const orphan = await this.#findOrphan(rows);
    if (orphan === undefined)
      throw new CodedError('bad_request', `${describeLines(rows[0], rows.at(-1))}: ${keyFailure}`);
    await this.#insert([], rows.slice(0, orphan.at));
    const remedy = mayHaveMoreRows && orphan.reference.isToItself ? `; ${laterParentRemedy}` : '';
    throw badLine(rows[orphan.at]?.record.line ?? 0, `${keyFailure}: ${orphan.reason}${remedy}`);
  }

  #findOrphan(rows: readonly Row[]): ReturnType<typeof findOrphan> {
    const { references, names = [] } = this.#plan;
    const values = rows.map((row) => row.values);
    return findOrphan(this.#session, references, names, values);
  }

  /**
   * SQLite does not say which row made a statement fail. A failed batch leaves nothing behind, so
   * its halves are tried in order, which imports all rows before the bad one and finds its line.
   *
   * @returns the rows that still wait for a parent
   */
  async #insert(waiting: readonly Row[], rows: readonly Row[]): Promise<readonly Row[]> {
    if (rows.length === 0) return waiting;
    const all = [...waiting, ...rows];
    const result = await this.#write(all);
    if (result.kind !== 'failed') return [];
    const isRowError =
      (result.code === undefined || rowErrorCodes.test(result.code)) &&
      this.#session.connection.transaction !== 'lost';
    const lacksParent = isRowError && result.message.includes(keyFailure);
    if (lacksParent && this.#plan.references.some((it) => it.isToItself)) return all;
    if (isRowError && rows.length > 1) {
      const half = Math.ceil(rows.length / 2);
      return this.#insert(await this.#insert(waiting, rows.slice(0, half)), rows.slice(half));
    }
    const lines = describeLines(rows[0], rows.at(-1));
    const detail = lacksParent ? await this.#describeOrphan(rows) : '';
    throw new CodedError('bad_request', `${lines}: ${result.message}${detail}`);
  }

  async #describeOrphan(rows: readonly Row[]): Promise<string> {
    // Without the schema, it is not known whether the table refers to itself.
    if (this.#plan.references.length === 0) return '; its parent is not among the rows before it';
    const orphan = await this.#findOrphan(rows);
    return orphan === undefined ? '' : `: ${orphan.reason}`;
  }

  async #write(rows: readonly Row[]): Promise<ShellResult> {
    const { connection, interrupts } = this.#session;
    if (interrupts > this.#interruptsBefore) throw new CodedError('killed', 'interrupted');
    const tuple = `(${this.#plan.readers.map(() => '?').join()})`;
    const statement = `INSERT INTO ${this.#into} VALUES ${rows.map(() => tuple).join()}`;
    // `flatMap` is much slower.
    const values: BoundValue[] = [];
    for (const row of rows) values.push(...row.values);
    const result = await connection.writeAtomically(statement, values).catch((error: unknown) => {
      if (error instanceof CodedError && mayHaveRun(error)) this.uncertain = rows;
      throw error;
    });
    if (result.kind === 'failed') {
      if (result.code === 'OUTCOME_UNKNOWN') this.uncertain = rows;
      return result;
    }
    this.first ??= rows[0];
    this.last = rows.at(-1);
    this.rowCount += rows.length;
    if (result.kind === 'done') this.insertedCount += result.changes;
    return result;
  }
}
