// Parses the statement results in an API response.

export interface RowsResult {
  readonly kind: 'rows';
  readonly columns: readonly string[];
  readonly types: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
}

export type StatementResult =
  | RowsResult
  | { readonly kind: 'changed'; readonly rows: string; readonly lastInsertId: string }
  | { readonly kind: 'nothing' }
  | StatementFailure;

export interface StatementFailure {
  readonly kind: 'failed';
  readonly message: string;
  /** Hrana's error code, if the statement ran on a stream. */
  readonly code?: string;
}

const textOf = (value: unknown): string => {
  if (value instanceof NumberText) return value.digits;
  return typeof value === 'string' ? value : '';
};

const textsOf = (value: unknown): readonly string[] =>
  Array.isArray(value) ? value.map(textOf) : [];

const parseResult = (value: unknown): StatementResult => {
  const result = (value ?? {}) as Readonly<Record<string, unknown>>;
  if (typeof result['error'] === 'string') return { kind: 'failed', message: result['error'] };
  if (Array.isArray(result['columns'])) {
    const rows = Array.isArray(result['values']) ? (result['values'] as Cell[][]) : [];
    return {
      kind: 'rows',
      columns: textsOf(result['columns']),
      types: textsOf(result['types']),
      rows,
    };
  }
  if (result['rows_affected'] === undefined && result['last_insert_id'] === undefined) {
    return { kind: 'nothing' };
  }
  return {
    kind: 'changed',
    rows: textOf(result['rows_affected']) || '0',
    lastInsertId: textOf(result['last_insert_id']) || '0',
  };
};

/**
 * Returns one result per statement.
 *
 * @throws SyntaxError
 */
export const parseResults = (text: string): readonly StatementResult[] => {
  const response = parseExactJson(text) as { readonly results?: unknown; readonly error?: unknown };
  if (typeof response.error === 'string') return [{ kind: 'failed', message: response.error }];
  return Array.isArray(response.results) ? response.results.map(parseResult) : [];
};

/** A number as the server wrote it, so that 64-bit integers and reals keep all their digits. */
export class NumberText {
  readonly digits: string;

  constructor(digits: string) {
    this.digits = digits;
  }
}

/** One value of a row. */
export type Cell = string | boolean | null | NumberText;

/**
 * Parses JSON, with every number as a NumberText.
 *
 * @throws SyntaxError
 */
export const parseExactJson = (text: string): unknown =>
  JSON.parse(text, (_key, value: unknown, context?: { readonly source?: string }) =>
    typeof value === 'number' ? new NumberText(context?.source ?? String(value)) : value,
  );
