// Maps error codes to process exit codes.
import type { ErrorCode } from '#base/errors.ts';
import { unreachable } from '#base/invariant.ts';

/** Part of the public interface: scripts depend on these values. */
export const exitCodes = {
  done: 0,
  failed: 1,
  usage: 2,
  refused: 3,
  unreachable: 4,
  safetyCheck: 5,
  configuration: 78,
} as const;

export const exitCodeOf = (code: ErrorCode): number => {
  switch (code) {
    case 'usage':
      return exitCodes.usage;
    case 'unauthenticated':
    case 'permission_denied':
    case 'too_many_attempts':
      return exitCodes.refused;
    case 'unreachable':
    case 'no_leader':
    case 'not_leader':
    case 'database_locked':
    case 'not_ready':
    case 'timeout':
      return exitCodes.unreachable;
    case 'recovery_refused':
    case 'safety_check':
    case 'already_exists':
    case 'last_administrator':
    case 'data_directory_foreign':
    case 'format_too_new':
    case 'data_directory_in_use':
      return exitCodes.safetyCheck;
    case 'config_invalid':
    case 'certificate_invalid':
    case 'auth_file_invalid':
    case 'file_permissions':
    case 'address_in_use':
      return exitCodes.configuration;
    case 'bad_request':
    case 'body_too_large':
    case 'unsupported_media_type':
    case 'statement_refused':
    case 'statement_too_expensive':
    case 'not_found':
    case 'method_not_allowed':
    case 'leadership_lost':
    case 'stale_read':
    case 'key_reused':
    case 'mark_required':
    case 'killed':
    case 'not_killable':
    case 'replica_differs':
    case 'schema_changed':
    case 'transaction_ended':
    case 'transaction_conflict':
    case 'users_changed':
    case 'queue_full':
    case 'shutting_down':
    case 'result_too_large':
    case 'changes_off':
    case 'changes_gone':
    case 'result_lost':
    case 'disk_full':
    case 'storage_failed':
    case 'store_failed':
    case 'backup_invalid':
    case 'log_damaged':
    case 'audit_damaged':
    case 'audit_failed':
    case 'internal':
      return exitCodes.failed;
    default:
      return unreachable(code);
  }
};
