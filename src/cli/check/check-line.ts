// One line of the report of `stockade check`.
import { CodedError } from '#base/errors.ts';

/** The result of one check. */
export interface CheckLine {
  readonly what: string;
  /**
   * `ok` is only for what was tried. `soon` and `weak` are warnings: the node still works. Only
   * `wrong` fails the command.
   */
  readonly state: 'ok' | 'unchecked' | 'soon' | 'weak' | 'wrong';
  readonly detail: string;
  /** How to fix the problem, or empty. */
  readonly hint: string;
}

export const checkLine = (
  what: string,
  state: CheckLine['state'],
  detail: string,
  hint = '',
): CheckLine => ({ what, state, detail, hint });

/** The line for a CodedError. Any other error is a bug, and is thrown again. */
export const failedLine = (what: string, error: unknown): CheckLine => {
  if (!(error instanceof CodedError)) throw error;
  return checkLine(what, 'wrong', error.message, error.details.hint);
};
