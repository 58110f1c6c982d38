// Recognizes what a request of `@libsql/client` is for. Each is a *pipeline* of libSQL's protocol:
// a list of steps, and a *baton* if it continues the transaction of an earlier one.

/**
 * - `read`: one SELECT
 * - `write`: any other statement, batch or script outside a transaction. It may only read.
 * - `begin`, `step`, `commit`, `rollback`: the parts of a transaction
 * - `close`: gives up a transaction. No caller waits for it.
 */
export type Purpose = 'read' | 'write' | 'begin' | 'step' | 'commit' | 'rollback' | 'close';

export interface Pipeline {
  /** JSON, which is sent unchanged. */
  readonly body: string;
  readonly baton: string | undefined;
  readonly purpose: Purpose;
}

/** The parsed body of a response with status 200. */
export interface Results {
  readonly results: readonly unknown[];
  /** Null if the stream has ended. */
  readonly baton: string | null;
}

interface StreamRequest {
  readonly type: string;
  readonly stmt?: { readonly sql?: string };
}

/** @param body that of a request for `/v2/pipeline` */
export const pipelineFrom = (body: string): Pipeline => {
  const parsed = JSON.parse(body) as { baton?: string | null; requests: readonly StreamRequest[] };
  const baton = parsed.baton ?? undefined;
  return { body, baton, purpose: purposeOf(parsed.requests, baton !== undefined) };
};

/** If in doubt, it chooses the purpose that can change data. */
const purposeOf = (requests: readonly StreamRequest[], hasBaton: boolean): Purpose => {
  if (requests.at(-1)?.type !== 'close') return hasBaton ? 'step' : 'begin';
  if (requests.length === 1) return 'close';
  const onlySql = requests.length === 2 ? (requests[0]?.stmt?.sql ?? '') : '';
  if (hasBaton) return onlySql === 'ROLLBACK' ? 'rollback' : 'commit';
  return /^\s*SELECT\b/i.test(onlySql) ? 'read' : 'write';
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
