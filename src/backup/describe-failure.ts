// The text of an error in an alarm.
import { toCodedError } from '#errors.ts';

/** What failed, and what to do. */
export const describeFailure = (error: unknown): string => {
  const { message, details } = toCodedError(error);
  return `${message}. ${details.hint ?? ''}`.trim();
};
