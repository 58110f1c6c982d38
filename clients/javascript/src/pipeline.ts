// The requests and responses of libSQL's protocol. A request is a *pipeline*: a list of steps, and
// a *baton* if it continues the transaction of an earlier one.

/**
 * - `read`: a query, or a batch of queries. If it writes after all, the cluster asks for a mark.
 * - `write`: any other statement, batch or script outside a transaction. It may only read.
 * - `begin`, `step`, `commit`, `rollback`: the parts of a transaction
 * - `close`: gives up a transaction. No caller waits for it.
 */
export type Purpose = 'read' | 'write' | 'begin' | 'step' | 'commit' | 'rollback' | 'close';

/** What a transaction holds between its calls: the writer, a snapshot, or nothing. */
export type TransactionKind = 'writer' | 'snapshot' | 'concurrent';

export interface Pipeline {
  /** JSON, which is sent unchanged. */
  readonly body: string;
  readonly baton: string | undefined;
  readonly purpose: Purpose;
  /** Of the transaction that it begins. */
  readonly kind?: TransactionKind | undefined;
}

/** The protocol's Error. */
export interface SqlError {
  readonly message: string;
  code: string;
  readonly extended_code?: string;
}

/** A node may answer `plain_values` in either form. A plain number is an integer if it is whole. */
export type EncodedValue =
  | null
  | string
  | number
  | { readonly type: 'null' }
  | { readonly type: 'integer' | 'text'; readonly value: string }
  | { readonly type: 'float'; readonly value: number }
  | { readonly type: 'blob'; readonly base64: string };

export interface StatementResult {
  readonly cols: readonly { readonly name?: string | null; readonly decltype?: string | null }[];
  readonly rows: readonly (readonly EncodedValue[])[];
  readonly affected_row_count: number;
  readonly last_insert_rowid: string | null;
}

/** For each step, one list has its result or its error. A skipped step has null in both. */
interface BatchResult {
  readonly step_results: readonly (StatementResult | null)[];
  readonly step_errors: readonly (SqlError | null)[];
}

export interface StreamResponse {
  readonly type: string;
  readonly result?: Partial<StatementResult & BatchResult>;
}

/** The result of one request of a pipeline. */
export interface StreamResult {
  readonly type: string;
  readonly error?: SqlError;
  readonly response?: StreamResponse;
}

/** The parsed body of a response with status 200. */
export interface Results {
  readonly results: readonly StreamResult[];
  /** Null if the stream has ended. */
  readonly baton: string | null;
  /** The pragmas of a stream that began from a state. */
  readonly state?: string;
}

interface Statement {
  readonly sql?: string;
}

/** `sql` is that of a script or a stored text. */
interface StreamRequest extends Statement {
  readonly type: string;
  readonly stmt?: Statement;
  readonly batch?: { readonly steps: readonly { readonly stmt: Statement }[] };
}

const closeRequest = '{"type":"close"}';

/** @param requests JSON, with commas between them. `close` follows, unless a transaction goes on */
export const pipelineOf = (purpose: Purpose, requests: string, baton?: string): Pipeline => {
  const end = purpose === 'begin' || purpose === 'step' ? '' : `,${closeRequest}`;
  const body = `{"baton":${JSON.stringify(baton ?? null)},"requests":[${requests}${end}],"plain_values":true}`;
  return { body, baton, purpose };
};

/** Rolls a transaction back. */
export const closingPipeline = (baton: string): Pipeline =>
  pipelineOf('rollback', '{"type":"execute","stmt":{"sql":"ROLLBACK"}}', baton);

export const requestsIn = (body: string): readonly StreamRequest[] => JSON.parse(body).requests;

const kinds: ReadonlyMap<string | undefined, TransactionKind> = new Map([
  ['BEGIN TRANSACTION READONLY', 'snapshot'],
  ['BEGIN CONCURRENT', 'concurrent'],
]);

export const kindOf = (begin: string | undefined): TransactionKind => kinds.get(begin) ?? 'writer';

/** Recognizes what a request of `@libsql/client` for `/v2/pipeline` is for. */
export const pipelineFrom = (body: string): Pipeline => {
  const parsed = JSON.parse(body) as { baton?: string | null; requests: readonly StreamRequest[] };
  const baton = parsed.baton ?? undefined;
  const purpose = purposeOf(parsed.requests, baton !== undefined);
  if (purpose !== 'begin') return { body, baton, purpose };
  const first = parsed.requests.find(({ type }) => type !== 'store_sql');
  return { body, baton, purpose, kind: kindOf((first?.batch?.steps[0] ?? first)?.stmt?.sql) };
};

/** If in doubt, it chooses the purpose that can change data. */
const purposeOf = (requests: readonly StreamRequest[], hasBaton: boolean): Purpose => {
  if (requests.at(-1)?.type !== 'close') return hasBaton ? 'step' : 'begin';
  if (requests.length === 1) return 'close';
  if (!hasBaton) return requests.every(onlyReads) ? 'read' : 'write';
  return requests.length === 2 && requests[0]?.stmt?.sql === 'ROLLBACK' ? 'rollback' : 'commit';
};

const onlyReads = ({ type, sql, stmt = { sql: sql ?? '' }, batch }: StreamRequest): boolean => {
  if (batch !== undefined) return batch.steps.every((step) => isRead(step.stmt));
  return type === 'close' || (type !== 'sequence' && isRead(stmt));
};

/** What `@libsql/client` puts around a batch, unless that is to take the writer. */
const framing = /^(?:BEGIN (?:DEFERRED|TRANSACTION READONLY)|COMMIT|ROLLBACK)$/;
export const leadingComments = /^(?:\s|--.*\n|\/\*(?:[^*]|\*(?!\/))*\*\/)*/;
const firstWord = new RegExp(`${leadingComments.source}(\\w+)`);

/** A statement without `sql` names a stored text, which is examined where it is stored. */
const isRead = ({ sql }: Statement): boolean =>
  sql === undefined || framing.test(sql) || isQuery(sql);

/** False if in doubt. */
export const isQuery = (sql: string): boolean => {
  const verb = firstWord.exec(sql.slice(0, 1000))?.[1]?.toUpperCase();
  if (verb === 'WITH') return !/\b(?:INSERT|UPDATE|DELETE|INTO)\b/i.test(sql);
  return verb === 'SELECT' || verb === 'VALUES' || verb === 'EXPLAIN';
};

/** Undefined if the body is cut off, or is not from a node. */
export const resultsFrom = (body: Buffer): Results | undefined => {
  try {
    const parsed = JSON.parse(body.toString()) as Results;
    return Array.isArray(parsed.results) ? parsed : undefined;
  } catch {
    return undefined;
  }
};

/** One for each statement of a request. It is null unless that has failed. */
export const errorsOf = ({ error, response }: StreamResult): readonly (SqlError | null)[] =>
  response?.result?.step_errors ?? [error ?? null];

/** The error with which a concurrent transaction has ended, because what it saw has changed. */
export const conflictIn = ({ results }: Results): SqlError | undefined =>
  results.flatMap(errorsOf).find((error) => error?.extended_code === 'SQLITE_BUSY_SNAPSHOT') ??
  undefined;

/** What a node answers to a pipeline with the purpose `rollback`. */
export const rolledBack: Results = {
  results: [
    {
      type: 'ok',
      response: { type: 'execute', result: { cols: [], rows: [], affected_row_count: 0 } },
    },
    { type: 'ok', response: { type: 'close' } },
  ],
  baton: null,
};
