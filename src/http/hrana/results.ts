// The results of statements, as fields. Readers, the writer and other nodes deliver them as one
// text (db/sqlite/hrana-results.ts), and only this module knows how to take that apart.
import { largeResponseBytes } from '#http/limits.ts';
import { splitJsonElements } from '#http/sliced-json.ts';
import { itemsOfText, Pace, type Sliced } from '#protocol/sliced.ts';
import { Failure } from './messages.ts';

/** The last members of Hrana's StmtResult. */
export interface Counts {
  readonly affected_row_count: number;
  /** A decimal integer. */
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

/** The result of a statement that returns no rows and changes none. */
export const emptyOutput: ResultPart = {
  cols: '[]',
  rows: '',
  counts: { affected_row_count: 0, last_insert_rowid: null },
};

/** Whether nothing more follows for this statement. */
export const isLast = (output: Output): boolean =>
  output instanceof Failure || output.counts !== undefined;

// These cannot occur inside a string, where quotes are escaped.
const colsKey = '{"cols":';
const rowsKey = ',"rows":[';
const countsKey = '],"affected_row_count":';

const newline = 0x0a;

/**
 * Takes a chunk apart. It may continue the last result of the one before it. Each output is decoded
 * by itself, because a substring would keep the whole chunk in memory.
 */
export function* decodeOutputs(
  json: Buffer,
  admit: (output: Output) => Output,
): Sliced<readonly Output[]> {
  const outputs: Output[] = [];
  const pace = new Pace();
  for (let start = 0; start < json.length; ) {
    // Each complete output ends with a newline, and a comma precedes the next.
    const found = json.indexOf(newline, start);
    const end = found < 0 ? json.length : found;
    const text = json.toString('utf8', start, end);
    if (text !== '') outputs.push(admit(decodeOutput(text, found >= 0)));
    start = end + 2;
    if (pace.isDue(itemsOfText(text))) yield;
  }
  return outputs;
}

/** The columns may be kept until the last part, and must not keep a long first one in memory. */
const colsOf = (text: string, end: number): string => {
  const cols = text.slice(colsKey.length, end);
  return text.length > largeResponseBytes ? structuredClone(cols) : cols;
};

const decodeOutput = (text: string, isComplete: boolean): Output => {
  if (text.startsWith('{"message"')) {
    const { code, message } = JSON.parse(text) as Failure;
    return new Failure(code, message);
  }
  const colsEnd = text.startsWith(colsKey) ? text.indexOf(rowsKey) : undefined;
  const rowsEnd = isComplete ? text.lastIndexOf(countsKey) : undefined;
  return {
    cols: colsEnd === undefined ? undefined : colsOf(text, colsEnd),
    rows: text.slice(colsEnd === undefined ? 0 : colsEnd + rowsKey.length, rowsEnd),
    counts: rowsEnd === undefined ? undefined : JSON.parse(`{${text.slice(rowsEnd + 2)}`),
  };
};

const countMembers = ({ affected_row_count: changes, last_insert_rowid: rowid }: Counts): string =>
  `"affected_row_count":${changes},"last_insert_rowid":${JSON.stringify(rowid)}`;

/** The texts of all parts of a result form a StmtResult. */
export const renderResult = ({ cols, rows, counts }: ResultPart): string => {
  const head = cols === undefined ? '' : colsKey + cols + rowsKey;
  return counts === undefined ? head + rows : `${head}${rows}],${countMembers(counts)}}`;
};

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
