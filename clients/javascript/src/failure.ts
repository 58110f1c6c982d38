// Why an attempt has failed, and the errors with which a call ends. docs/reference/libsql.md
// explains the codes.

import type { Loss, Reply } from './endpoint.ts';

/** What the application gets, as the `code` and `message` of a LibsqlError. */
export interface CallError {
  readonly code: string;
  readonly message: string;
}

/** The failure of one attempt. It says nothing about earlier attempts of the same call. */
export interface Failure extends CallError {
  /** If false, the attempt has certainly changed nothing. */
  readonly mayHaveRun: boolean;
  /** Another attempt could succeed. */
  readonly isTemporary: boolean;
}

/** A node's error. Only `/v3/repeatable` always has `applied` and `retry`. */
interface ErrorBody {
  readonly code: string;
  readonly error: string;
  readonly message?: string;
  readonly applied?: string;
  readonly retry?: boolean;
}

/** Interprets a loss, or a reply whose status is not 200. */
export const failureFrom = (result: Reply | Loss, { origin }: URL): Failure => {
  if (result.kind === 'loss') {
    const { reason: message, wasSent: mayHaveRun } = result;
    return { code: 'UNREACHABLE', message, mayHaveRun, isTemporary: true };
  }
  const { status } = result;
  const isTemporary = status >= 500 || status === 408;
  const body = errorBodyFrom(result.body);
  if (body === undefined) {
    // A proxy may report a server's error after the server has run the request.
    const message = `${origin} answered with status ${status}, and not as a Stockade node does`;
    return { code: 'SERVER_ERROR', message, mayHaveRun: status >= 500, isTemporary };
  }
  const { code, error, message = error, applied, retry = isTemporary } = body;
  const mayHaveRun = applied === undefined ? status >= 500 && status !== 503 : applied !== 'no';
  return { code: codeOf(status, code), message, mayHaveRun, isTemporary: retry };
};

const errorBodyFrom = (bytes: Buffer): ErrorBody | undefined => {
  try {
    const body = JSON.parse(bytes.toString()) as ErrorBody;
    return typeof body.code === 'string' && typeof body.error === 'string' ? body : undefined;
  } catch {
    return undefined;
  }
};

/** Gives the errors of a node of 1.5 the codes that later releases use. */
const codeOf = (status: number, code: string): string => {
  if (status === 401) return 'UNAUTHORIZED';
  return code === 'STREAM_EXPIRED' ? 'TRANSACTION_CLOSED' : code.toUpperCase();
};

/** No URL leads to a server that this client can trust. */
export const tlsFailed = (reason = ''): Failure => ({
  code: 'TLS_FAILED',
  message: `No secure connection; check that "ca" is this cluster's CA, and that each URL has a name from its node's certificate (${reason})`,
  mayHaveRun: false,
  isTemporary: false,
});

export const outcomeUnknown = ({ message }: CallError): CallError => ({
  code: 'OUTCOME_UNKNOWN',
  message: `The write may or may not have been committed; check before sending it again (${message})`,
});

export const transactionClosed = ({ message }: CallError): CallError => ({
  code: 'TRANSACTION_CLOSED',
  message: `Nothing of this transaction was committed; run it again (${message})`,
});

/** The call is out of time, and none of its attempts has changed anything. */
export const notApplied = ({ code, message }: CallError): CallError => ({
  code,
  message: `No node served the call in time, and nothing was changed (${message})`,
});
