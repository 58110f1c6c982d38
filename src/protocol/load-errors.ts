// The errors of loads, which the load process, API servers and the command must agree on.
import { CodedError, type ErrorCode } from '#base/errors.ts';

/** SQLite's messages may quote a value of any length. */
const reasonCharactersMax = 300;

/** The error for a script that fails on `line`, counted from 1. Nothing has been applied. */
export const scriptError = (
  line: number,
  reason: string,
  code: ErrorCode = 'bad_request',
): CodedError => {
  const excerpt = reason.slice(0, reasonCharactersMax).replaceAll(/\p{Cc}/gu, ' ');
  return new CodedError(code, `line ${line} of the SQL text: ${excerpt}`, {
    hint: 'Nothing was changed.',
    applied: 'no',
  });
};

/** Reverses {@link scriptError}. Undefined for the message of another error. */
export const parseScriptError = (message: string): { line: number; reason: string } | undefined => {
  const [, line, reason] = /^line (\d+) of the SQL text: (.*)/s.exec(message) ?? [];
  return reason === undefined ? undefined : { line: Number(line), reason };
};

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
