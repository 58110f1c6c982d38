// Error responses: the mapping from error codes to HTTP statuses, and the JSON body.
import {
  type Applied,
  CodedError,
  type ErrorCode,
  type ErrorDetails,
  fullMessageOf,
  internalErrorMessage,
} from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';
import { retryAfterSeconds } from './limits.ts';

/** An error as it is sent to a client. */
export interface ErrorResponse {
  readonly status: number;
  readonly code: ErrorCode;
  readonly message: string;
  /** Present whenever the request could have changed data. */
  readonly applied: Applied | undefined;
  readonly retryAfterSeconds: number | undefined;
  /** The sequence number of a write that is still queued. */
  readonly sequence?: bigint;
  readonly statement?: ErrorDetails['statement'];
}

/** The HTTP status of a code. */
export const statusOf = (code: ErrorCode): number => {
  switch (code) {
    case 'bad_request':
    case 'statement_refused':
      return 400;
    case 'unauthenticated':
      return 401;
    case 'permission_denied':
      return 403;
    case 'not_found':
    case 'changes_off':
      return 404;
    case 'method_not_allowed':
      return 405;
    case 'schema_changed':
    case 'transaction_ended':
    case 'transaction_conflict':
    case 'users_changed':
    // Not 5xx: clients must not automatically retry a request that was killed on purpose.
    case 'killed':
    case 'not_killable':
      return 409;
    case 'changes_gone':
      return 410;
    case 'body_too_large':
      return 413;
    case 'unsupported_media_type':
      return 415;
    // Not 413 or 5xx: rqlite clients retry those, and the result would be the same.
    case 'statement_too_expensive':
    case 'result_too_large':
    case 'key_reused':
    // The request is valid, but the auth file is not.
    case 'auth_file_invalid':
      return 422;
    case 'mark_required':
      return 428;
    case 'too_many_attempts':
    case 'queue_full':
      return 429;
    case 'no_leader':
    case 'not_leader':
    case 'leadership_lost':
    case 'unreachable':
    case 'stale_read':
    case 'replica_differs':
    case 'shutting_down':
    case 'audit_failed':
    case 'database_locked':
    case 'not_ready':
      return 503;
    case 'timeout':
      return 504;
    case 'disk_full':
      return 507;
    case 'internal':
    case 'storage_failed':
    case 'result_lost':
      return 500;
    // These belong to the CLI or to startup. Over HTTP they indicate a bug.
    case 'usage':
    case 'config_invalid':
    case 'certificate_invalid':
    case 'file_permissions':
    case 'data_directory_in_use':
    case 'data_directory_foreign':
    case 'format_too_new':
    case 'store_failed':
    case 'backup_invalid':
    case 'log_damaged':
    case 'audit_damaged':
    case 'address_in_use':
    case 'recovery_refused':
    case 'safety_check':
    case 'already_exists':
    case 'last_administrator':
      return 500;
    default:
      return unreachable(code);
  }
};

/** Codes that get a Retry-After header. */
const retryableCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'queue_full',
  'not_ready',
  'database_locked',
  'shutting_down',
  'too_many_attempts',
]);

/** Builds the response for a code. `retryAfter` is in seconds. */
export const errorResponse = (
  code: ErrorCode,
  message: string,
  applied?: Applied,
  retryAfter?: number,
): ErrorResponse => ({
  status: statusOf(code),
  code,
  message,
  applied,
  retryAfterSeconds: retryAfter ?? (retryableCodes.has(code) ? retryAfterSeconds : undefined),
});

/** Converts a thrown value. Anything but a CodedError becomes `internal`, without details. */
export const errorResponseFrom = (error: unknown): ErrorResponse => {
  if (!(error instanceof CodedError)) return errorResponse('internal', internalErrorMessage);
  const { applied, retryAfterSeconds: seconds, statement } = error.details;
  return {
    ...errorResponse(error.code, fullMessageOf(error), applied, seconds),
    ...(statement && { statement }),
  };
};

/**
 * Sets `applied` if and only if the request could change data. An error without it occurred before
 * execution, so the default is `no`.
 */
export const withApplied = (response: ErrorResponse, mayWrite: boolean): ErrorResponse => ({
  ...response,
  applied: mayWrite ? (response.applied ?? 'no') : undefined,
});

/** Renders the JSON body of an error. */
export const renderErrorBody = (response: ErrorResponse, requestId: string): Buffer => {
  const { message: error, code, applied, sequence, statement } = response;
  const json = JSON.stringify({ error, code, requestId, applied, statement });
  return Buffer.from(
    sequence === undefined ? json : `${json.slice(0, -1)},"sequence_number":${sequence}}`,
  );
};
