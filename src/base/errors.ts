// The catalogue of error codes, mirrored in docs/reference/errors.md. Codes are part of the API and
// are never reused. HTTP statuses and exit codes are mapped elsewhere.

/** Every error code and what it means. */
export const errorDescriptions = {
  // The request itself.
  bad_request: 'The body, a parameter or a header is invalid.',
  body_too_large: 'The body exceeds the limit.',
  unsupported_media_type: 'The charset or content encoding of the body is not supported.',
  statement_refused: 'The statement is not allowed.',
  statement_too_expensive: 'The statement exceeded a time or memory limit, or crashed its process.',
  not_found: 'There is no such path, member or request.',
  method_not_allowed: 'The path exists, but not for this method.',
  // Authentication and authorization.
  unauthenticated: 'Credentials are missing or invalid.',
  permission_denied: 'The credentials are valid, but lack the permission.',
  too_many_attempts: 'Too many logins have failed.',
  // The cluster.
  no_leader: 'The cluster has no leader.',
  not_leader: 'This node is not the leader.',
  leadership_lost: 'The leader changed before the write was known to be committed.',
  unreachable: 'Another node cannot be reached.',
  stale_read: 'The data on this node is older than the request allows.',
  key_reused: 'The Idempotency-Key was used for another request.',
  mark_required: 'A repeatable write has no mark, or one that is older than the remembered keys.',
  schema_changed: 'The schema kept changing while the request waited.',
  transaction_ended: 'The transaction has ended or does not exist.',
  transaction_conflict: 'A concurrent transaction saw data that has changed; it was rolled back.',
  database_locked: 'A load of SQL text holds the write lock; nothing was changed.',
  users_changed: 'The users were changed concurrently.',
  killed: 'An operator cancelled the request.',
  not_killable: 'The request is already in the log, or runs on another node.',
  queue_full: 'Too much work is waiting; nothing was done.',
  replica_differs: 'The data on this node differs from the other replicas.',
  timeout: 'The request timed out.',
  audit_failed: 'The audit log cannot be written.',
  shutting_down: 'This node is stopping and takes no new requests.',
  not_ready: 'This node is not ready.',
  result_too_large: 'The result is larger than the limit for rows or bytes.',
  changes_off: 'Change capture is disabled on this node.',
  changes_gone: 'The requested changes are no longer retained.',
  result_lost: 'The write was applied, but its result is not available.',
  // Storage.
  disk_full: 'The disk has too little free space.',
  storage_failed: 'The disk or the database reported an error.',
  data_directory_in_use: 'Another server holds this data directory.',
  data_directory_foreign:
    'The directory belongs to another program or node, or holds a symbolic link.',
  format_too_new: 'A later release of Stockade wrote this data.',
  audit_damaged: 'The audit log was modified.',
  store_failed: 'The backup store is unreachable or refused the request.',
  backup_invalid: 'The backup failed verification.',
  log_damaged: 'The Raft log is corrupt.',
  // Configuration, certificates and credentials.
  config_invalid: 'A setting is unknown, missing or wrong.',
  certificate_invalid: 'A certificate or key cannot be used.',
  auth_file_invalid: 'The auth file is invalid.',
  file_permissions: 'A file or directory has an unsafe owner or mode.',
  address_in_use: 'Another program listens on this address.',
  recovery_refused: 'The recovery failed a safety check; nothing was changed.',
  safety_check: 'The command would have caused harm; nothing was changed.',
  last_administrator: 'No administrator would remain; nothing was changed.',
  already_exists: 'The target already exists.',
  usage: 'The command line is invalid.',
  internal: 'An internal error occurred.',
} as const;

/** A code of the catalogue. */
export type ErrorCode = keyof typeof errorDescriptions;

/** Whether a text is one of the codes. */
export const isErrorCode = (text: string): text is ErrorCode =>
  Object.hasOwn(errorDescriptions, text);

/** Whether the request's changes were applied. */
export type Applied = 'no' | 'unknown' | 'yes';

/**
 * What other code must know about a failure, where its error code does not tell. Nodes exchange the
 * names, and clients never see them.
 *
 * - `damage`: SQLite has found the database file corrupt or truncated
 * - `foreign-key`: a deferred foreign key has failed the commit
 * - `rolled-back`: a repeated request was rolled back when it first ran, and its results are gone
 * - `stream-expired`: the server does not know the baton of a libSQL stream
 */
const conditions = ['damage', 'foreign-key', 'rolled-back', 'stream-expired'] as const;

export type Condition = (typeof conditions)[number];

/** Undefined for anything else, such as a condition of a later release. */
export const conditionFrom = (name: unknown): Condition | undefined =>
  conditions.find((condition) => condition === name);

/** Optional details of a {@link CodedError}. */
export interface ErrorDetails {
  /** What to do next, as a sentence. */
  readonly hint?: string;
  /** Set by every operation that could have changed data. */
  readonly applied?: Applied;
  readonly condition?: Condition | undefined;
  /** The message without its remark that the outcome is unknown, for a caller who knows more. */
  readonly reason?: string | undefined;
  /** Suggested delay before a retry. */
  readonly retryAfterSeconds?: number;
  /** The statement of a loaded script that failed: its line, counted from 1, and why. */
  readonly statement?: { readonly line: number; readonly reason: string };
  readonly cause?: unknown;
}

/** An error with a stable code, a human-readable message and an optional hint. */
export class CodedError extends Error {
  override readonly name = 'CodedError';
  readonly code: ErrorCode;
  readonly details: ErrorDetails;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.details = details;
  }
}

/** The message of anything that was thrown. */
export const messageOf = (error: unknown): string =>
  error instanceof Error ? error.message : String(error);

/** The condition of anything that was thrown. */
export const conditionOf = (error: unknown): Condition | undefined =>
  error instanceof CodedError ? error.details.condition : undefined;

/** All that a client is told about a bug. */
export const internalErrorMessage =
  'Internal server error; search the log of the node for the request id';

/** What failed, and what to do if there is a hint, as one text. */
export const withHint = (message: string, hint = ''): string =>
  hint === '' ? message : `${message}. ${hint}`;

/** The message of an error as a client gets it, with its hint. */
export const fullMessageOf = ({ message, details }: CodedError): string =>
  withHint(message, details.hint);

/** Returns a CodedError as it is, and gives any other error this code. */
export const toCodedError = (error: unknown, code: ErrorCode = 'internal'): CodedError =>
  error instanceof CodedError ? error : new CodedError(code, messageOf(error), { cause: error });

/** What failed, and what to do, as an alarm says it. */
export const describeFailure = (error: unknown): string => {
  const { message, details } = toCodedError(error);
  return `${message.replace(/\.$/, '')}. ${details.hint ?? ''}`.trim();
};
