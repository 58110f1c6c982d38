// Decodes the results that readers, the writer and other nodes deliver, and renders them for
// clients. They arrive as one line for each statement (db/sqlite/hrana-results.ts):
//
//   {"cols":[...],"rows":[ROW,ROW],"affected_row_count":0,"last_insert_rowid":null}
//   ,{"message":"...","code":"..."}
//
// A large result is cut into chunks after any row, so a chunk need not be valid JSON. Rows stay
// text: they are already what the client needs, and would take far more memory as objects.
import type { Awaitable } from '#base/io/awaitable.ts';
import { splitJsonElements } from '#base/json/sliced-json.ts';
import { itemsOfText, Pace, type Sliced } from '#base/sliced.ts';
import { largeResponseBytes } from '#http/limits.ts';
import { isHranaError } from '#protocol/outcome.ts';
import { Failure } from './messages.ts';

/** The last members of Hrana's StmtResult. */
export interface Counts {
  readonly affected_row_count: number;
  /** A decimal integer of 64 bits, or null if the statement reported none. */
  readonly last_insert_rowid: string | null;
}

/** The result of a statement, or a part of a large one, which ends after a row. */
export interface ResultPart {
  /** A JSON array. Only the first part has it. */
  readonly cols: string | undefined;
  /** The elements of `rows`, as JSON. A later part begins with the comma before its first row. */
  readonly rows: string;
  /** Only the last part has them. */
  readonly counts: Counts | undefined;
}

/** A statement yields its result in any number of parts. An error can follow any but the last. */
export type Output = ResultPart | Failure;

/** Takes outputs one at a time. No further rows are fetched until it has. */
export type OutputSink = (output: Output) => Awaitable<unknown>;

/** The result of a statement that returns no rows and changes none. */
export const emptyOutput: ResultPart = {
  cols: '[]',
  rows: '',
  counts: { affected_row_count: 0, last_insert_rowid: null },
};

/** Whether nothing more follows for this statement. */
export const isLast = (output: Output): boolean =>
  output instanceof Failure || output.counts !== undefined;

// The fixed text around the columns and rows. No name or value can imitate it, because the quotes
// would be escaped inside a JSON string.
const colsKey = '{"cols":';
const rowsKey = ',"rows":[';
const rowsClose = '],';
const countsKey = `${rowsClose}"affected_row_count":`;

const newline = 0x0a;
const outputSeparator = '\n,';

/**
 * Returns the outputs in a chunk. The first may continue a result of the previous chunk, and the
 * last may be continued by the next.
 *
 * @param admit reserves memory for an output, and returns it or the failure that replaces it
 */
export function* decodeOutputs(
  json: Buffer,
  admit: (output: Output) => Output,
): Sliced<readonly Output[]> {
  const outputs: Output[] = [];
  const pace = new Pace();
  for (let start = 0; start < json.length;) {
    const newlineAt = json.indexOf(newline, start);
    const isComplete = newlineAt >= 0;
    const end = isComplete ? newlineAt : json.length;
    // If the chunk were decoded as one string, any substring would keep all of it in memory.
    const text = json.toString('utf8', start, end);
    if (text !== '') outputs.push(admit(decodeOutput(text, isComplete)));
    start = end + outputSeparator.length;
    if (pace.isDue(itemsOfText(text))) yield;
  }
  return outputs;
}

/**
 * In V8 a substring keeps its source in memory. The columns may be needed until a result's last
 * part, long after the rows of the first were released, so they are copied out of a large text.
 */
const colsOf = (text: string, end: number): string => {
  const cols = text.slice(colsKey.length, end);
  return text.length > largeResponseBytes ? structuredClone(cols) : cols;
};

const decodeOutput = (text: string, isComplete: boolean): Output => {
  if (isHranaError(text)) {
    const { code, message, extended_code: extendedCode } = JSON.parse(text) as Failure;
    return new Failure(code, message, extendedCode);
  }
  let cols: string | undefined;
  let rowsStart = 0;
  if (text.startsWith(colsKey)) {
    const colsEnd = text.indexOf(rowsKey);
    cols = colsOf(text, colsEnd);
    rowsStart = colsEnd + rowsKey.length;
  }
  if (!isComplete) return { cols, rows: text.slice(rowsStart), counts: undefined };
  const rowsEnd = text.lastIndexOf(countsKey);
  const counts = JSON.parse(`{${text.slice(rowsEnd + rowsClose.length)}`) as Counts;
  return { cols, rows: text.slice(rowsStart, rowsEnd), counts };
};

const countMembers = ({ affected_row_count: changes, last_insert_rowid: rowid }: Counts): string =>
  `"affected_row_count":${changes},"last_insert_rowid":${JSON.stringify(rowid)}`;

/** Closes a StmtResult that fails after some of its rows, so that the response stays valid JSON. */
export const interruptedResultEnd = ']}';

/** Renders one part. The texts of all parts of a result, concatenated, are a StmtResult in JSON. */
export const renderResult = ({ cols, rows, counts }: ResultPart): string => {
  const head = cols === undefined ? '' : colsKey + cols + rowsKey;
  return counts === undefined ? head + rows : `${head}${rows}],${countMembers(counts)}}`;
};

/**
 * Renders a BatchResult, from the first element of `step_results` on. A step cannot have both rows
 * and an error, so one that fails after some of its rows were sent fails the whole request.
 */
export class BatchResult {
  /** The first such failure. The other steps still run. */
  interruption: Failure | undefined;
  readonly #errors: string[];
  /** The number of elements of `step_results` so far. A skipped or failed step has null there. */
  #begunSteps = 0;

  constructor(stepCount: number) {
    this.#errors = Array<string>(stepCount).fill('null');
  }

  /** Returns the text that an output adds. */
  add(step: number, output: Output): string {
    const begunSteps = this.#begunSteps;
    if (output instanceof Failure) {
      this.#errors[step] = JSON.stringify(output);
      if (step >= begunSteps) return '';
      this.interruption ??= output;
      return interruptedResultEnd;
    }
    if (step < begunSteps) return renderResult(output);
    this.#begunSteps = step + 1;
    const separator = begunSteps > 0 ? ',' : '';
    return `${separator}${'null,'.repeat(step - begunSteps)}${renderResult(output)}`;
  }

  end(): string {
    const nullsAfter = ',null'.repeat(this.#errors.length - this.#begunSteps);
    const lastElements = this.#begunSteps > 0 ? nullsAfter : nullsAfter.slice(','.length);
    return `${lastElements}],"step_errors":[${this.#errors.join()}]}`;
  }
}

/** Renders an output as Hrana's CursorEntry objects, in JSON. `step` is its index in the batch. */
export function* renderEntries(step: number, output: Output): Sliced<readonly string[]> {
  if (output instanceof Failure)
    return [JSON.stringify({ type: 'step_error', step, error: output })];
  const { cols, rows, counts } = output;
  const entries: string[] = [];
  if (cols !== undefined) entries.push(`{"type":"step_begin","step":${step},"cols":${cols}}`);
  const pace = new Pace();
  for (const row of yield* splitJsonElements(rows)) {
    entries.push(`{"type":"row","row":${row}}`);
    if (pace.isDue()) yield;
  }
  if (counts !== undefined) entries.push(`{"type":"step_end",${countMembers(counts)}}`);
  return entries;
}
