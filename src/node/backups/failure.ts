// What goes wrong in a process that makes, fetches or loads a backup, on its way to the node and
// back.
import { CodedError, type ErrorCode } from '#errors.ts';
import { meansNoRoom, systemErrorCode } from '#io/file-system.ts';
import type { BackupFailed } from '#node/seams/backup-seam.ts';

/** The copy is written by SQLite, the compressed file by us. */
const codeOf = (error: unknown): ErrorCode =>
  meansNoRoom(error) || systemErrorCode(error) === 'SQLITE_FULL' ? 'disk_full' : 'storage_failed';

/** For the pipe. */
export const failureOf = (error: unknown): BackupFailed => {
  const coded = error instanceof CodedError ? error : undefined;
  return {
    kind: 'failed',
    code: coded?.code ?? codeOf(error),
    message: error instanceof Error ? error.message : String(error),
    hint: coded?.details.hint ?? '',
  };
};

/** From the pipe. */
export const errorOf = (
  { code, message, hint }: BackupFailed,
  details: CodedError['details'] = {},
): CodedError => new CodedError(code as ErrorCode, message, { ...details, hint });
