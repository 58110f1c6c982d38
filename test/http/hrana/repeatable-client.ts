// Sends attempts to /v3/repeatable, and leaves it to the test when to repeat one.
import { codesOf, type StreamResult } from './client.ts';

/** Posts to the route at some node. */
export type Post = (
  body: string,
  headers: Record<string, string>,
) => Promise<{ readonly text: string; readonly headers: Readonly<Record<string, unknown>> }>;

export interface Answer {
  /** The codes of the results, or `CODE applied retry|final` if the request failed as a whole. */
  readonly codes: string;
  readonly results: readonly StreamResult[];
  readonly baton: string | null;
  readonly mark: string;
}

export const sendAttempt = async (
  post: Post,
  body: string,
  sent: Record<string, string>,
): Promise<Answer> => {
  const { text, headers } = await post(body, sent);
  const { code, applied, retry, results = [], baton = null } = JSON.parse(text);
  const codes =
    code === undefined
      ? codesOf(results).join(' ')
      : `${code} ${applied} ${retry ? 'retry' : 'final'}`;
  return { codes, results, baton, mark: String(headers['stockade-mark']) };
};

let keyCount = 0;

/** One request of a client. A `close` follows its `requests`, unless it `staysOpen`. */
export class Call {
  readonly #body: string;
  readonly #headers: Record<string, string> = { 'idempotency-key': `key-${++keyCount}` };

  constructor(
    requests: readonly object[],
    options: { mark?: string; baton?: string | null; staysOpen?: true } = {},
  ) {
    const { mark, baton = null, staysOpen } = options;
    const all = staysOpen ? requests : [...requests, { type: 'close' }];
    this.#body = JSON.stringify({ baton, requests: all });
    if (mark !== undefined) this.#headers['stockade-mark'] = mark;
  }

  first(post: Post, headers: Record<string, string> = {}): Promise<Answer> {
    return sendAttempt(post, this.#body, { ...this.#headers, ...headers });
  }

  repeat(post: Post): Promise<Answer> {
    return sendAttempt(post, this.#body, { ...this.#headers, 'stockade-repeat': '1' });
  }
}

export const fetchMark = async (post: Post): Promise<string> =>
  (await new Call([]).first(post)).mark;

export const outcomeUnknown = 'OUTCOME_UNKNOWN unknown final';
export const transactionClosed = 'TRANSACTION_CLOSED no final';
export const markRequired = 'MARK_REQUIRED no retry';
