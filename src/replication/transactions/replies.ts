// The replies of the leader to the calls of a transaction, and why a transaction ends.

import { unreachable } from '#base/invariant.ts';
import { conditionOfOutcome } from '#protocol/outcome.ts';
import type { StatementCost } from '#protocol/statement-cost.ts';
import { refused, type WriteRefusal, type WriteReply } from '#protocol/write-request.ts';

/** The reply to statements that were executed. Their SQL errors are part of `json`. */
export interface RanReply {
  readonly kind: 'ran';
  /** The elements of `results` as UTF-8, in the format that the step's `render` asked for. */
  readonly json: Uint8Array;
  /** False if the transaction ended with this step, as after a conflict with `OR ROLLBACK`. */
  readonly open: boolean;
  readonly costs: readonly StatementCost[];
}

export type TransactionReply =
  /** The limits are the leader's `db.transaction*` settings, which a follower's may not equal. */
  | {
      readonly kind: 'opened';
      readonly id: string;
      readonly blockMs: number;
      readonly idleMs: number;
      readonly totalMs: number;
      /** Absent unless the step's first statements ran. */
      readonly first?: RanReply;
    }
  /** `prefix` is the SQL that the authorizer has to replay on the committed schema. */
  | {
      readonly kind: 'state';
      readonly revision: number;
      readonly prefix: readonly string[];
      readonly foreignKeys: boolean | undefined;
    }
  | RanReply
  /** `index` is that of the transaction's log entry. A concurrent one that only read has none. */
  | { readonly kind: 'committed'; readonly index?: number }
  | { readonly kind: 'rolled-back' }
  /** Answers `stream-save`, `stream-resume` and `claim`. `state` is empty unless one was found. */
  | { readonly kind: 'stream'; readonly state: string }
  /** Nothing ran: the statements must be authorized again, for this schema. */
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** `expired` is set with `transaction_ended` if a time limit ended it. */
  | (WriteRefusal & { readonly expired?: boolean });

export type ReplyCallback = (reply: TransactionReply) => void;

export const noSuchTransaction = refused(
  'transaction_ended',
  'no such transaction is open at the leader: it was ended, ran out of time, or the leader changed',
);
export const clientRollback = refused('transaction_ended', 'its client asked for a rollback');
export const superseded = refused('transaction_ended', 'its client has sent this BEGIN again');

/** The label of a transaction that has ended without a commit, for the metrics. */
export const resultLabelOf = (reason: WriteRefusal) => {
  if (reason === clientRollback || reason === superseded) return 'rolled_back';
  if (reason.code === 'transaction_conflict') return 'conflict';
  if ('isExpiry' in reason || reason.code === 'timeout') return 'expired';
  return reason.code === 'statement_too_expensive' || reason.code === 'killed' ? 'killed' : 'lost';
};

/** The reply to a call of a transaction that has ended for this reason. */
export const rollbackReply = (reason: WriteRefusal): TransactionReply => {
  const { code } = reason;
  // These two codes tell a client whether to run the transaction again.
  if (code === 'transaction_conflict') return reason;
  const message = `the transaction was rolled back: ${reason.message}`;
  if (code === 'statement_too_expensive' && 'isExpiry' in reason) return refused(code, message);
  return { ...refused('transaction_ended', message), expired: code === 'timeout' };
};

/**
 * These codes invite a retry, which cannot succeed for a step whose transaction has ended with the
 * refusal. They are reported as a rollback instead.
 */
const retryCodes = new Set(['not_ready', 'not_leader', 'database_locked']);

export const stepRefusalFrom = (refusal: WriteRefusal): TransactionReply =>
  retryCodes.has(refusal.code) ? rollbackReply(refusal) : refusal;

export const commitReplyFrom = (reply: WriteReply): TransactionReply => {
  if (reply.kind === 'refused') return reply;
  const { outcome } = reply;
  switch (outcome.kind) {
    case 'results':
    case 'repeated':
      if (outcome.error !== '') {
        const message = `COMMIT failed, nothing was applied: ${outcome.error}`;
        return { ...refused('transaction_ended', message), condition: conditionOfOutcome(outcome) };
      }
      return {
        kind: 'committed',
        index: outcome.kind === 'repeated' ? outcome.index : reply.index,
      };
    case 'conflict':
      // The lookup has found no commit with this ID.
      return noSuchTransaction;
    case 'key-reused':
      return refused('key_reused', 'this Idempotency-Key was used for another request');
    case 'schema-changed':
      return outcome;
    default:
      return unreachable(outcome);
  }
};
