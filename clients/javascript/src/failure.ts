// Why an attempt has failed, and the errors with which a call ends. docs/reference/libsql.md
// explains the codes.

import type { Loss, Reply } from './endpoint.ts';

/** What the application gets, as the `code` and `message` of a LibsqlError. */
export interface CallError {
  readonly code: string;
  readonly message: string;
  readonly extended_code?: string;
}

/** The failure of one attempt. It says nothing about earlier attempts of the same call. */
export interface Failure extends CallError {
  /** If false, the attempt has certainly changed nothing. */
  readonly mayHaveRun: boolean;
  /** Another attempt could succeed. */
  readonly isTemporary: boolean;
}

/** How `/v3/repeatable` refuses a request as a whole. */
interface ErrorBody {
  readonly code: string;
  readonly message: string;
  readonly applied: string;
  readonly retry: boolean;
}

/** Interprets a loss, or a reply that has no results. */
export const failureFrom = (result: Reply | Loss, { origin }: URL): Failure => {
  if (result.kind === 'loss') {
    const { reason: message, wasSent: mayHaveRun } = result;
    return { code: 'UNREACHABLE', message, mayHaveRun, isTemporary: true };
  }
  const { status } = result;
  if (status === 404) {
    const message = `${origin} must be a cluster that runs Stockade 1.7 or later on all its members`;
    return { code: 'NOT_FOUND', message, mayHaveRun: false, isTemporary: false };
  }
  const body = errorBodyFrom(result.body);
  if (body !== undefined) {
    const { code, message, applied, retry } = body;
    return { code, message, mayHaveRun: applied !== 'no', isTemporary: retry };
  }
  // A proxy may give up, or cut the results short, after the server has run the request.
  const isLoss = status < 300 || status === 408 || status >= 500;
  const message = `${origin} answered with status ${status}, and not as a Stockade node does`;
  return { code: 'SERVER_ERROR', message, mayHaveRun: isLoss, isTemporary: isLoss };
};

const errorBodyFrom = (bytes: Buffer): ErrorBody | undefined => {
  try {
    const body = JSON.parse(bytes.toString()) as ErrorBody;
    return typeof body.applied === 'string' && typeof body.retry === 'boolean' ? body : undefined;
  } catch {
    return undefined;
  }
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
  message: `The write may have been committed, or may still be; send it again only if a unique key or a condition prevents a second effect (${message})`,
});

export const transactionClosed = ({ message }: CallError): CallError => ({
  code: 'TRANSACTION_CLOSED',
  message: `Nothing of this transaction was committed; run it again (${message})`,
});

/** The call is out of time, and none of its attempts has changed anything. */
export const notApplied = ({ message }: CallError): CallError => ({
  code: 'UNREACHABLE',
  message: `No node served the call in time, and nothing was changed (${message})`,
});
