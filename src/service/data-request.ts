// Data requests and their replies. Only routes and forwarded-request.ts render a reply.

import type { Condition } from '#base/errors.ts';
import { CodedError } from '#base/errors.ts';
import type { ResultColumn } from '#protocol/authorization.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import type { Concurrency, Sql } from '#protocol/command.ts';
import type { BatonClaim, Level } from '#protocol/forward.ts';
import type { LoadStep } from '#protocol/load-step.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { BeginAttempt } from '#protocol/write-request.ts';
import type { Permission } from '#security/auth/principal.ts';

/** Collects distinct texts, in order. */
export class TextTable {
  readonly texts: string[] = [];
  /** Created for the second distinct text, because most requests have only one. */
  #indexes: Map<string, number> | undefined;

  /** Returns the index of a text, adding it if it is new. */
  indexOf(text: string): number {
    this.texts[0] ??= text;
    if (text === this.texts[0]) return 0;
    this.#indexes ??= new Map();
    const index = this.#indexes.get(text) ?? this.texts.push(text) - 1;
    this.#indexes.set(text, index);
    return index;
  }
}

/** For a request that waits for the writer. */
interface Waiting {
  /** Unless it gets the writer within this time, it fails with `timeout`, and never runs. */
  readonly startWithinMs?: number | undefined;
  /** Only for `transaction-open`. */
  readonly attempt?: BeginAttempt | undefined;
  /** Only for `transaction-open`. Absent for an ordinary transaction. */
  readonly concurrency?: Concurrency | undefined;
}

export interface SqlRequest extends Sql, Waiting {
  /**
   * `load` is `execute` under the permission `load`. `describe` runs nothing. `transaction-open`
   * may leave its statements out.
   */
  readonly kind:
    | 'execute'
    | 'query'
    | 'request'
    | 'load'
    | 'describe'
    | 'transaction-open'
    | 'transaction-run';
  /** The statements succeed or fail together. */
  readonly transaction?: boolean | undefined;
  /** Only for a libSQL `transaction-run`. See protocol/bulk-step.ts. */
  readonly isBulk?: boolean | undefined;
  /** The interactive transaction in which they run. */
  readonly transactionId?: string | undefined;
  readonly claim?: BatonClaim | undefined;
  /** Writes with the same key are applied once. */
  readonly idempotencyKey?: string | undefined;
  /**
   * Only for a libSQL `request` with a key. It fails with `mark_required` if the cluster may have
   * forgotten a use of the key since this mark (protocol/mark.ts).
   */
  readonly mark?: string | undefined;
  /** Replaces `db.foreignKeys`. */
  readonly foreignKeys?: boolean | undefined;
  /** Only for a libSQL stream: its client has not asked for the foreign keys that it has on. */
  readonly guardsReplace?: boolean | undefined;
}

/** What to do. forwarded-request.ts has the form in which it travels between nodes. */
export type DataRequest =
  | SqlRequest
  | { readonly kind: 'load-step'; readonly step: LoadStep }
  | { readonly kind: 'read-begin' }
  | ({ readonly kind: 'transaction-open'; readonly foreignKeys?: boolean | undefined } & Waiting)
  | {
      /** `transaction-claim` only checks `claim`. */
      readonly kind: 'transaction-commit' | 'transaction-rollback' | 'transaction-claim';
      readonly transactionId: string;
      readonly claim?: BatonClaim | undefined;
      /** Only for a commit. */
      readonly idempotencyKey?: string | undefined;
    }
  /** See `IdleStreams`. */
  | { readonly kind: 'stream-save'; readonly baton: string; readonly state: string }
  | { readonly kind: 'stream-resume'; readonly baton: string };

/** Where and for how long a request may run, and the form of its result. */
export interface RequestOptions {
  /** `renderBits`. */
  readonly render: number;
  /**
   * It comes from a libSQL stream, which keeps the state of its connection between requests, and
   * decides itself what follows a failure.
   */
  readonly isStream?: boolean;
  readonly level: Level | 'auto';
  /** A follower serves the read itself if it satisfies `level`. Otherwise the leader does. */
  readonly prefersThisNode?: boolean;
  /** The staleness allowed at level `none`; 0 for no limit. */
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  readonly linearizableTimeoutMs: number;
  /** The time limit for finding the leader and forwarding to it. */
  readonly timeoutMs: number;
  /** Replaces `timeoutMs` while another node has the request. */
  readonly forwardedMs?: number;
  /** `db_timeout`: lowers the deadline of a read, or the CPU time limit of a write. */
  readonly dbTimeoutMs?: number | undefined;
  /** On a follower, throw {@link Redirect} instead of forwarding. */
  readonly redirect: boolean;
  /** Replaces `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings?: boolean | undefined;
  /** See rqlite-habits.ts. It is not forwarded. */
  readonly rqliteHabits?: boolean;
}

export const defaultOptions: RequestOptions = {
  render: renderBits.wanted,
  level: 'weak',
  freshnessMs: 0,
  freshnessStrict: false,
  linearizableTimeoutMs: 10_000,
  timeoutMs: 30_000,
  redirect: false,
};

const transactionPermissions: readonly Permission[] = ['transaction', 'query', 'execute'];

/** What the caller must hold for as long as a request runs, unless that is read-only. */
export const permissionsByKind: Readonly<Record<DataRequest['kind'], readonly Permission[]>> = {
  execute: ['execute'],
  query: ['query'],
  request: ['query', 'execute'],
  load: ['load'],
  'load-step': ['load'],
  'transaction-open': transactionPermissions,
  'transaction-run': transactionPermissions,
  'transaction-commit': transactionPermissions,
  'transaction-rollback': transactionPermissions,
  'transaction-claim': transactionPermissions,
  describe: ['query'],
  'stream-save': ['query'],
  'stream-resume': ['query'],
  'read-begin': ['query'],
};

/** The transaction that a request continues, or the baton of its stream. Empty for none. */
export const continuedId = (request: DataRequest): string => {
  if ('baton' in request) return request.baton;
  return 'transactionId' in request ? (request.transactionId ?? '') : '';
};

export const claimOf = (request: DataRequest): BatonClaim | undefined =>
  'claim' in request ? request.claim : undefined;

/** What each kind of request resolves to. Every refusal is a rejection with a `CodedError`. */
interface Replies {
  readonly execute: DataResult;
  readonly query: DataResult;
  readonly request: DataResult;
  readonly load: DataResult;
  readonly 'load-step': DataResult;
  readonly 'transaction-run': DataResult;
  readonly 'transaction-open': Opened;
  readonly 'read-begin': Opened;
  readonly 'transaction-commit': Ended;
  readonly 'transaction-rollback': Ended;
  readonly 'transaction-claim': Kept;
  readonly 'stream-save': Kept;
  readonly 'stream-resume': Kept;
  readonly describe: Described;
}

export type ReplyTo<Kind extends DataRequest['kind']> = Replies[Kind];
export type DataReply = ReplyTo<DataRequest['kind']>;

interface Served {
  /** The peer address of the node to which the request was forwarded, if it was. */
  readonly servedBy?: string;
}

/** A new transaction, with the `db.transaction*` settings of the node that holds it. */
export interface Opened extends Served {
  readonly kind: 'opened';
  readonly id: string;
  readonly idleMs: number;
  readonly totalMs: number;
  /** Absent if it is read-only. */
  readonly blockMs?: number | undefined;
  /** Absent unless the request's statements have run. */
  readonly first?: DataResult | undefined;
}

export interface Ended extends Served {
  readonly kind: 'committed' | 'rolled-back';
  /** Of the log entry, for the commit of a transaction that has one. */
  readonly index?: number | undefined;
}

/** `state` is empty unless a saved stream was found. */
interface Kept extends Served {
  readonly kind: 'stream';
  readonly state: string;
}

/** The result columns of a statement, or its error. */
interface Described extends Served {
  readonly kind: 'described';
  readonly description: readonly ResultColumn[] | string;
}

/** The results of statements, as readers and the writer have rendered them. */
export interface DataResult extends Served {
  readonly kind: 'rows';
  /** The elements of `results` without brackets. */
  readonly json: Uint8Array;
  /** rqlite's top-level `error`, empty when there is none. */
  readonly error: string;
  /** Of `error`. */
  readonly condition?: Condition | undefined;
  /** 0 when no log entry was made. */
  readonly raftIndex: number;
  /** A one-line warning for the client, or empty. */
  readonly warning: string;
  /** A statement has ended the interactive transaction, as with OR ROLLBACK. */
  readonly hasEndedTransaction?: boolean;
  /** Set if `json` is only a chunk, which then ends after a row. Only readers produce these. */
  readonly rest?: RestOfResult;
}

/** It holds a snapshot and counts as a running request, until it is read to its end or closed. */
export interface RestOfResult {
  /** The next chunk, which has a `rest` of its own unless it is the last. @throws CodedError */
  readonly next: () => Promise<DataResult>;
  /** Discards all further chunks. Harmless after the last. */
  readonly close: () => void;
}

/** A result that this node produced. */
export const resultOf = (json: Uint8Array, raftIndex = 0, error = ''): DataResult => ({
  kind: 'rows',
  json,
  error,
  raftIndex,
  warning: '',
});

/** The body of `/db/transaction` and its endings. Peers exchange it too, so it must not change. */
export const transactionBodyOf = (reply: Opened | Ended): string =>
  JSON.stringify(
    reply.kind === 'opened'
      ? { id: reply.id, idle_ms: reply.idleMs, total_ms: reply.totalMs, block_ms: reply.blockMs }
      : {
          state: reply.kind === 'committed' ? 'committed' : 'rolled_back',
          raft_index: reply.index,
        },
  );

/** A result without elements. With `error`, it is a failure in rqlite's form: status 200. */
export const emptyResult = (error = ''): DataResult => resultOf(new Uint8Array(0), 0, error);

/** The request needs the leader, and asked not to be forwarded. */
export class Redirect extends CodedError {
  readonly apiUrl: string;

  constructor(apiUrl: string) {
    super('not_leader', 'Another node is the leader');
    this.apiUrl = apiUrl;
  }
}

/** Nothing was done, because the statements were authorized for a schema older than this one. */
export class SchemaChanged extends CodedError {
  readonly schemaIndex: number;

  constructor(schemaIndex: number) {
    super(
      'schema_changed',
      'The schema changed repeatedly after the statements were authorized; send the request again',
    );
    this.schemaIndex = schemaIndex;
  }
}

/** Returns a reply of the backend. @throws CodedError if it is a refusal */
export const accepted = <Reply extends object>(reply: Reply | BackendRefusal): Reply => {
  if (!isRefusal(reply)) return reply;
  const { code, message, applied, condition, reason } = reply;
  throw new CodedError(code, message, {
    applied,
    ...(condition && { condition }),
    ...(reason && { reason }),
  });
};

export const isRefusal = (reply: object): reply is BackendRefusal =>
  'kind' in reply && reply.kind === 'refused';
