// The results of statements, as fields. Readers, the writer and other nodes deliver them as one
// text (db/sqlite/hrana-results.ts), and only this module knows how to take that apart.
import { Failure } from './messages.ts';

/** The last members of Hrana's StmtResult. */
export interface Counts {
  readonly affected_row_count: number;
  /** A decimal integer. */
  readonly last_insert_rowid: string | null;
}

/** The result of a statement, or a part of a large one, which ends after a row. */
export interface StatementResult {
  /** A JSON array. Only the first part has it. */
  readonly cols: string | undefined;
  /** The elements of `rows`, as JSON. A later part begins with the comma before its first row. */
  readonly rows: string;
  /** Only the last part has them. */
  readonly counts: Counts | undefined;
}

/** A statement yields its result in any number of parts. An error can follow any but the last. */
export type Output = StatementResult | Failure;

/** The result of a statement that returns no rows and changes none. */
export const emptyResult: StatementResult = {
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

/** Takes a chunk apart. It may continue the last result of the one before it. */
export const decodeOutputs = (json: string): readonly Output[] => {
  // Each complete output ends with a newline.
  const texts = json.split('\n');
  return texts.flatMap((text, at) =>
    text === '' ? [] : decodeOutput(at > 0 ? text.slice(1) : text, at < texts.length - 1),
  );
};

const decodeOutput = (text: string, isComplete: boolean): Output => {
  if (text.startsWith('{"message"')) {
    const { code, message } = JSON.parse(text) as Failure;
    return new Failure(code, message);
  }
  const colsEnd = text.startsWith(colsKey) ? text.indexOf(rowsKey) : undefined;
  const rowsEnd = isComplete ? text.lastIndexOf(countsKey) : undefined;
  return {
    cols: colsEnd === undefined ? undefined : text.slice(colsKey.length, colsEnd),
    rows: text.slice(colsEnd === undefined ? 0 : colsEnd + rowsKey.length, rowsEnd),
    counts: rowsEnd === undefined ? undefined : JSON.parse(`{${text.slice(rowsEnd + 2)}`),
  };
};

const countMembers = ({ affected_row_count: changes, last_insert_rowid: rowid }: Counts): string =>
  `"affected_row_count":${changes},"last_insert_rowid":${JSON.stringify(rowid)}`;

/** The texts of all parts of a result form a StmtResult. */
export const renderResult = ({ cols, rows, counts }: StatementResult): string => {
  const head = cols === undefined ? '' : colsKey + cols + rowsKey;
  return counts === undefined ? head + rows : `${head}${rows}],${countMembers(counts)}}`;
};

/** The entries of a cursor, as JSON. */
export const renderEntries = (step: number, output: Output): readonly string[] => {
  if (output instanceof Failure)
    return [JSON.stringify({ type: 'step_error', step, error: output })];
  const { cols, rows, counts } = output;
  const rowTexts = rows.split(/,(?=\[\{"type":)/).filter((row) => row !== '');
  return [
    ...(cols === undefined ? [] : [`{"type":"step_begin","step":${step},"cols":${cols}}`]),
    ...rowTexts.map((row) => `{"type":"row","row":${row}}`),
    ...(counts === undefined ? [] : [`{"type":"step_end",${countMembers(counts)}}`]),
  ];
};
