// The errors of loads, which the load process, API servers and the command must agree on.
import { CodedError, type ErrorCode } from '#base/errors.ts';

/** SQLite's messages may quote a value of any length. Ours fit, with the advice at their end. */
const reasonCharactersMax = 1000;

const excerptOf = (reason: string): string =>
  reason.slice(0, reasonCharactersMax).replaceAll(/\p{Cc}/gu, ' ');

/** The error for a script that fails on `line`, counted from 1. Nothing has been applied. */
export const scriptError = (
  line: number,
  reason: string,
  code: ErrorCode = 'bad_request',
): CodedError => {
  const advice = mayBeAboutKeys(reason) ? ` ${keysAdvice('at the top of the text')}` : '';
  return new CodedError(code, `line ${line} of the SQL text: ${excerptOf(reason)}`, {
    hint: `Nothing was changed.${advice}`,
    applied: 'no',
  });
};

/**
 * As {@link scriptError}, for a script that ran as a write. The line and the reason are also in
 * `details`, so that the sender of a step can convert the line to that of its file.
 */
export const failedWriteError = (line: number, reason: string): CodedError => {
  const { code, message, details } = scriptError(line, reason);
  const statement = { line, reason: excerptOf(reason) };
  return new CodedError(code, message, { ...details, statement });
};

/** For a message of SQLite, which reports a missing parent table only by its qualified name. */
export const mayBeAboutKeys = (reason: string): boolean =>
  /^(?:FOREIGN KEY constraint failed|foreign key mismatch|no such table: main\.)/.test(reason);

export const keysAdvice = (place: string, sql = 'PRAGMA foreign_keys=OFF;'): string =>
  `If rows come before the rows or tables that their foreign keys refer to, put "${sql}" ${place}.`;

/** The result of a load's last step if the file itself is refused, so that a retry cannot help. */
export const refusedFileResult: Uint8Array = new TextEncoder().encode('{"code":"bad_request"}');

/** Steps are idempotent, so they are retried after these. A load survives a change of leader. */
export const transientLoadErrors: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no_leader',
  'not_leader',
  'leadership_lost',
  'unreachable',
  'queue_full',
  'not_ready',
  'result_lost',
  'timeout',
  'internal',
]);
