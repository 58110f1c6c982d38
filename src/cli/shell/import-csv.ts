// `.import`: adds the records of a CSV file to a table, a batch at a time. It stops at the first
// bad record, after importing all that precede it.

import { inform } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import { type CsvRecord, isBlank, notText, readCsvRecords } from './csv-records.ts';
import { BatchWriter, describeLines } from './import-batches.ts';
import { type ImportOptions, importOptionsFrom } from './import-options.ts';
import { type ImportPlan, planImport, sampleCount } from './import-plan.ts';
import { countOf, RowReader } from './import-rows.ts';
import { findTable, type ImportTable } from './import-table.ts';
import { readInputFile } from './script.ts';
import type { ShellSession } from './session.ts';

const progressIntervalMs = 1000;

/** Bounds the memory for the start of a file that has little but empty rows. */
const heldRecordsMax = 100_000;

/** Reports only a count that has grown, because an import may wait long for another write. */
export const progressReporter = (
  job: { readonly rowCount: number },
  report: (line: string) => void,
): (() => void) => {
  let reported = 0;
  return () => {
    if (job.rowCount === reported) return;
    reported = job.rowCount;
    report(`importing: ${countOf(reported, 'row')} so far`);
  };
};

/** Runs `.import`. @throws CodedError whose hint says what was imported */
export const importCsv = async (
  session: ShellSession,
  ...args: readonly string[]
): Promise<void> => {
  const options = importOptionsFrom(args);
  const job = new Import(session, options);
  const progress = setInterval(progressReporter(job, inform), progressIntervalMs);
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

const hasValue = (record: CsvRecord): boolean => !record.isEmpty && !isBlank(record);

interface Stages {
  readonly plan: ImportPlan;
  readonly reader: RowReader;
  readonly writer: BatchWriter;
}

/** One run of `.import`. It tracks its progress, so that an error can say how to continue. */
class Import {
  readonly #session: ShellSession;
  readonly #options: ImportOptions;
  readonly #interruptsBefore: number;
  /** Undefined if the import creates it. */
  #table: ImportTable | undefined;
  /** The first of the skipped records, and of the others, that have a value. They give the plan. */
  readonly #start: Record<'skipped' | 'taken', CsvRecord[]> = { skipped: [], taken: [] };
  /** The records that wait for the plan. */
  readonly #held: CsvRecord[] = [];
  #stages: Stages | undefined;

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
      try {
        for await (const records of chunks) await this.#add(records);
      } finally {
        await this.#begin();
      }
    } catch (error) {
      // The rows before a bad line are imported too. An error among them comes first.
      await this.#stages?.writer.flush();
      throw error;
    }
    await this.#stages?.writer.finish();
  }

  get rowCount(): number {
    return this.#stages?.writer.rowCount ?? 0;
  }

  get summary(): string {
    const { plan, reader, writer } = this.#stages ?? {};
    const lines = this.rowCount === 0 ? '' : ` (${describeLines(writer?.first, writer?.last)})`;
    const table = `${this.#hasCreatedTable ? 'the new table ' : ''}${this.#options.table}`;
    const notes = [`imported ${countOf(this.rowCount, 'row')}${lines} into ${table}`];
    notes.push(...(plan?.notes ?? []));
    if (reader?.emptyCount) {
      const option = reader.doubtful ? ' (--empty-rows keep stores rows of NULLs)' : '';
      notes.push(`left out ${countOf(reader.emptyCount, 'empty row')}${option}`);
    }
    const diverted = this.rowCount - (writer?.insertedCount ?? 0);
    if (diverted > 0) notes.push(`${diverted} of them went to a trigger or were ignored`);
    if (this.#session.connection.transaction === 'open') notes.push('not committed yet');
    return notes.join('; ');
  }

  get reportAfterFailure(): string {
    if (this.#session.connection.transaction === 'lost')
      return 'Nothing was imported, because the transaction has ended.';
    const { plan, writer } = this.#stages ?? {};
    const uncertain = writer?.uncertain ?? [];
    if (uncertain.length > 0)
      return `${this.summary}; ${describeLines(uncertain[0], uncertain.at(-1))} may or may not have been imported`;
    const done = writer?.last?.record ?? (this.#hasCreatedTable ? plan?.headings : undefined);
    if (done === undefined) return 'Nothing was imported.';
    // The table is no longer new then, and the remaining rows must get the same values.
    const option = this.#hasCreatedTable ? ' --empty-text' : '';
    return `${this.summary}; to continue, use --skip ${done.index + 1}${option}`;
  }

  get #hasCreatedTable(): boolean {
    return this.#table === undefined && this.#stages !== undefined;
  }

  async #add(records: readonly CsvRecord[]): Promise<void> {
    const { skipped, taken } = this.#start;
    for (const record of records) {
      if (record.index < (this.#options.skip ?? 0)) {
        if (skipped.length < sampleCount && hasValue(record)) skipped.push(record);
      } else if (this.#stages === undefined) {
        this.#held.push(record);
        if (hasValue(record)) taken.push(record);
        if (taken.length >= sampleCount || this.#held.length >= heldRecordsMax) await this.#begin();
      } else {
        const { plan, reader, writer } = this.#stages;
        if (record === plan.headings) continue;
        const row = reader.read(record);
        if (row !== undefined && writer.add(row)) await writer.send();
      }
    }
  }

  /** Makes the plan, and adds the records that have waited for it. */
  async #begin(): Promise<void> {
    const held = this.#held.splice(0);
    // An existing table can get rows that have no value at all.
    const [first = this.#table && held[0], ...following] = this.#start.taken.splice(0);
    if (first === undefined) return;
    const options = this.#options;
    const start = { skipped: this.#start.skipped, first, following, skip: options.skip };
    const plan = await planImport(this.#session, options, this.#table, start);
    const writer = new BatchWriter(this.#session, options.table, plan, this.#interruptsBefore);
    this.#stages = { plan, reader: new RowReader(plan, options), writer };
    await this.#add(held);
  }
}
