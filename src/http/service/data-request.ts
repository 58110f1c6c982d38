// Data requests and their replies, independent of HTTP. Requests from clients and requests
// forwarded by other nodes have the same shape.
import type { TableRules } from '#auth/principal.ts';
import type { RunningQuery } from '#http/backend.ts';
import { type ErrorResponse, errorResponse, errorResponseFrom } from '#http/error-response.ts';
import { InvariantError } from '#invariant.ts';
import type { Statement } from '#protocol/command.ts';
import type { ForwardKind, Level, SqlOverrides } from '#protocol/forward.ts';

/** A read, a write, or a step of a load or transaction. */
export interface DataRequest extends Readonly<SqlOverrides> {
  /**
   * `load` is `execute` under the permission `load`. A `load-step` has a single statement, whose
   * only parameter is the encoded step.
   */
  readonly kind: ForwardKind;
  readonly user: string;
  readonly requestId: string;
  readonly clientAddress: string;
  readonly texts: readonly string[];
  readonly statements: readonly Statement[];
  /** Writes with the same key are applied once. Empty for none. */
  readonly idempotencyKey: string;
  /** The user's table rules; undefined if unrestricted. */
  readonly tables: TableRules | undefined;
  readonly transaction: boolean;
  /** `renderBits`. */
  readonly render: number;
  readonly level: Level | 'auto';
  /** The staleness allowed at level `none`; 0 for no limit. */
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  readonly linearizableTimeoutMs: number;
  /** The time limit for finding the leader and forwarding to it. */
  readonly timeoutMs: number;
  /** Replaces `timeoutMs` while the leader has a request that may write. */
  readonly forwardedWriteMs?: number;
  /** `db_timeout`: lowers the deadline of a read, or the CPU time limit of a write. */
  readonly dbTimeoutMs: number | undefined;
  /** On a follower, redirect to the leader instead of forwarding. */
  readonly redirect: boolean;
  /** Another node forwarded the request, so it must not be forwarded again. */
  readonly forwarded: boolean;
  /** The interactive transaction that the request continues, if any. */
  readonly transactionId?: string;
  /** The client's connection; absent for a forwarded request. */
  readonly client?: {
    readonly readable: boolean;
    readonly timeout?: number | undefined;
    setTimeout?(ms: number): unknown;
  };
  /** Set by `RunningRequests.begin`. */
  running?: RunningRequest;
}

/** A `proposed` request is with the node process, a `forwarded` one with the leader. */
export type RunningState = RunningQuery['state'];

/** The tracking record of one request. */
export interface RunningRequest {
  readonly request: DataRequest;
  readonly startedMs: number;
  readonly done: DataDone;
  state: RunningState;
  /** How often the schema has changed after it was authorized. */
  schemaRetries: number;
  /** The slot in the table, or -1 once the request has ended. */
  slot: number;
  /** The redacted SQL, computed on first use. */
  redacted?: string;
}

/** The result of a `DataRequest`. */
export type DataReply =
  | {
      readonly kind: 'results';
      /** The elements of `results` without brackets, or a whole body when a transaction ends. */
      readonly json: Uint8Array;
      /** Top-level `error`, empty when there is none. */
      readonly error: string;
      /** 0 when no log entry was made. */
      readonly raftIndex: number;
      /** The leader's peer address if the request was forwarded, otherwise empty. */
      readonly servedBy: string;
      /** A one-line warning for the client, or empty. */
      readonly warning: string;
    }
  | { readonly kind: 'redirect'; readonly apiUrl: string }
  | { readonly kind: 'error'; readonly response: ErrorResponse }
  /** An error body that another node wrote. */
  | { readonly kind: 'relayed'; readonly status: number; readonly json: Uint8Array };

/** Receives the reply exactly once. */
export type DataDone = (reply: DataReply) => void;

const noResults = new Uint8Array(0);

/**
 * A successful reply. `json` holds the elements of `results`; `error` is rqlite's top-level field.
 */
export const resultsReply = (json: Uint8Array, raftIndex: number, error = ''): DataReply => ({
  kind: 'results',
  json,
  error,
  raftIndex,
  servedBy: '',
  warning: '',
});

/** A failure of the whole request in rqlite's form: status 200 with `error`. */
export const failedReply = (error: string): DataReply => resultsReply(noResults, 0, error);

/** The reply once a request has used up its retries after schema changes. */
export const schemaChangedReply = (): DataReply => ({
  kind: 'error',
  response: errorResponse(
    'schema_changed',
    'The schema changed repeatedly after the statements were authorized; send the request again',
    'no',
  ),
});

/** Tells the client how to retry safely if the outcome of a keyed write or a commit is unknown. */
export const withRetryHint = (
  reply: DataReply,
  { kind, idempotencyKey }: Pick<DataRequest, 'kind' | 'idempotencyKey'>,
): DataReply => {
  if (reply.kind !== 'error' || reply.response.applied !== 'unknown') return reply;
  const isCommit = kind === 'transaction-commit';
  if (idempotencyKey === '' && !isCommit) return reply;
  const message = `${reply.response.message}; ${isCommit ? commitRetryHint : writeRetryHint}`;
  return { kind: 'error', response: { ...reply.response, message } };
};

const commitRetryHint = 'commit again, at any node: it is applied once';

const writeRetryHint = 'send it again with the same Idempotency-Key: it is applied once';

/** Logs an internal error. */
export type OnFault = (requestId: string, error: unknown) => void;

/**
 * Wraps a backend callback so that an exception is logged and passed to `fail`. Uncaught, it would
 * crash the API server with all its requests, which only a broken invariant may do.
 */
export const guardCallback =
  <Reply>(
    onFault: OnFault,
    requestId: string,
    fail: (response: ErrorResponse) => void,
    callback: (reply: Reply) => void,
  ): ((reply: Reply) => void) =>
  (reply) => {
    try {
      callback(reply);
    } catch (error) {
      if (error instanceof InvariantError) throw error;
      onFault(requestId, error);
      fail(internalFault);
    }
  };

const internalFault = errorResponseFrom(undefined);

/** {@link guardCallback} for a data request. The outcome of a write is reported as unknown. */
export const guardRequestCallback = <Reply>(
  onFault: OnFault,
  request: DataRequest,
  done: DataDone,
  callback: (reply: Reply) => void,
): ((reply: Reply) => void) => {
  const applied = request.kind === 'query' ? undefined : 'unknown';
  const fail = (response: ErrorResponse): void =>
    done({ kind: 'error', response: { ...response, applied } });
  return guardCallback(onFault, request.requestId, fail, callback);
};
