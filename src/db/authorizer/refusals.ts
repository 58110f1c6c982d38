// Authorization results that let nothing run.
import type { AuthorizationResult } from '#protocol/authorization.ts';
import type { Refusal } from '#sql/statement-class.ts';
import { recordedError } from '#sql/statement-text.ts';

export const refused = ({ reason, hint }: Refusal): Extract<AuthorizationResult, { kind: 'refused' }> => ({
  kind: 'refused',
  reason,
  hint,
});

/** The result for a text that SQLite cannot prepare. */
export const failed = (message: string): AuthorizationResult => ({
  kind: 'error',
  message,
  instead: recordedError(message),
});
