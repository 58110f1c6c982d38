// Verdicts that let nothing run: a refusal, what is too expensive, and SQLite's own errors.
import type { Verdict } from '#command/verdict.ts';
import type { Cost } from './judge-cost.ts';
import type { Refusal } from './statement-class.ts';
import { type Piece, recordedError } from './statement-text.ts';

/** The verdict on a text that may not run. */
export const refused = ({ reason, hint }: Refusal): Extract<Verdict, { kind: 'refused' }> => ({
  kind: 'refused',
  code: 'statement_refused',
  reason,
  hint,
});

/** The verdict on one that would cost too much. */
export const tooExpensive = (
  reason: string,
  hint = 'bound it, or have a user with the permission heavy run it',
): Verdict => ({ kind: 'refused', code: 'statement_too_expensive', reason, hint });

/** The verdict on a text that SQLite cannot prepare. */
export const failed = (message: string): Verdict => ({
  kind: 'error',
  message,
  instead: recordedError(message),
});

/** What only users with the permission `heavy` may run. */
export const refuseCost = (piece: Piece, cost: Cost): Verdict | undefined => {
  if (cost === 'small' || piece.access === 'read') return undefined;
  if (cost === 'unbounded') return tooExpensive('nothing bounds how long this write may run');
  const kept = piece.access === 'schema' || piece.access === 'maintenance';
  return kept
    ? tooExpensive('this changes the schema over a large table, or one with costly expressions')
    : undefined;
};
