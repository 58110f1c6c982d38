// Interactive transactions on the leader. One is open at a time and holds the writer; the others
// wait in the write queue. This module assigns their ids, binds them to their user and expires
// them. See docs/guides/transactions.md.

import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { invariant, unreachable } from '#base/invariant.ts';
import type { Random } from '#base/io/random.ts';
import type { TransactionState } from '#base/json/cluster-overview.ts';
import type { Message } from '#base/json/message-shape.ts';
import { firstStepBytesMax, transactionTotalMs } from '#base/limits.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import {
  expiredAfter,
  idleInTransaction,
  StatementStatistics,
} from '#base/telemetry/statement-statistics.ts';
import { bulkStepBytesMax } from '#protocol/bulk-step.ts';
import type { Command } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { StatementCost } from '#protocol/statement-cost.ts';
import {
  refused,
  stepInProgress,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { WritePath } from '#replication/write-path.ts';
import { BatonTokens } from './baton-tokens.ts';
import { BeginAttempts, superseded } from './begin-attempts.ts';
import { IdleStreams } from './idle-streams.ts';
import type { caller, transactionStepSchema } from './step-schema.ts';

/** One call of an API server. step-schema.ts describes each kind. */
export type TransactionStep = Message<typeof transactionStepSchema>;

/** A step without its caller. The condition applies `Omit` to each kind of step separately. */
export type TransactionAction<Step = TransactionStep> = Step extends unknown
  ? Omit<Step, keyof typeof caller>
  : never;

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
  /** `index` is that of the transaction's log entry. */
  | { readonly kind: 'committed'; readonly index: number }
  | { readonly kind: 'rolled-back' }
  /** Answers `stream-save`, `stream-resume` and `claim`. `state` is empty unless one was found. */
  | { readonly kind: 'stream'; readonly state: string }
  /** Nothing ran: the statements must be authorized again, for this schema. */
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** `expired` is set with `transaction_ended` if a time limit ended it. */
  | (WriteRefusal & { readonly expired?: boolean });

/** The open transaction, as `/queries` lists it and the log describes it. */
export interface ListedTransaction {
  /** For `kill`. It does not reveal the ID with which the transaction can be continued. */
  readonly id: string;
  readonly user: string;
  readonly address: string;
  readonly state: TransactionState;
  /** Its last statement, truncated and without values. */
  readonly text: string;
  readonly statements: number;
  /** The time since it got the writer. */
  readonly ms: number;
}

type StepOf<Kind> = Extract<TransactionStep, { readonly kind: Kind }>;
type ContinuingStep = StepOf<'inspect' | 'run' | 'commit' | 'rollback'>;
type ReplyCallback = (reply: TransactionReply) => void;

interface OpenTransaction {
  readonly id: string;
  readonly user: string;
  readonly address: string;
  /** Of the request that opened it. */
  readonly requestId: string;
  /** The IDs of the credentials that have opened it or run statements in it. */
  readonly credentials: Set<string>;
  readonly foreignKeys: boolean | undefined;
  readonly openedMs: number;
  phase: 'awaiting-step' | 'running-step';
  /** Runs only between steps. During one, the writer's watchdog limits the time. */
  expiryTimer: NodeJS.Timeout | undefined;
  /** When the last step ended, by `performance.now()`. */
  idleSinceMs: number;
  /** The sum of the completed pauses between steps, for the statistics. */
  idleMs: number;
  /** Counts the steps that were started, to detect one between `inspect` and `run`. */
  revision: number;
  /** Its statements that affect authorization. Readers cannot see uncommitted schema changes. */
  prefix: readonly string[];
  /**
   * A step was granted the longer time limit, as for a schema change. The limit covers all steps
   * together, so returning to the shorter one could kill the next step at once.
   */
  long: boolean;
  statements: number;
  lastStatement: string;
}

const idBytes = 16;
/** For each user, the reasons of this many lost transactions are kept for their next steps. */
const reasonsMax = 1024;
/**
 * Each user's cache of reasons takes tens of KiB, so a hijacked API server could fill the node's
 * memory by inventing users. Without its reason, a step only gets a less specific error.
 */
export const usersWithReasonsMax = 2048;

/** With these codes and `applied: no`, the API server retries on the next leader. */
const leadershipCodes = new Set(['no_leader', 'not_leader', 'leadership_lost']);

/**
 * These codes invite a retry, which cannot succeed for a step whose transaction has ended with the
 * refusal. They are reported as a rollback instead.
 */
const retryCodes = new Set(['not_ready', 'not_leader', 'database_locked']);

const noSuchTransaction = refused(
  'transaction_ended',
  'no such transaction is open at the leader: it was ended, ran out of time, or the leader changed',
);
const clientRollback = refused('transaction_ended', 'its client asked for a rollback');
const bulkStepTooLarge = refused(
  'body_too_large',
  `consecutive statements of a batch have grown to more than ${bulkStepBytesMax} bytes`,
);
const killedByOperator = refused('killed', 'a user with the permission kill ended it');
const userChanged = refused(
  'transaction_ended',
  'its credential or the rights of its user changed',
);

/** Whether the API server has authorized a step for a schema or setting that does not apply. */
const hasWrongAssumption = (transaction: OpenTransaction, step: StepOf<'run'>): boolean => {
  const hasInspected = step.revision !== undefined;
  if (hasInspected) return false;
  return transaction.prefix.length > 0 || transaction.foreignKeys !== step.foreignKeys;
};

/**
 * Serves the transaction steps of all API servers of a node. It uses callbacks, as the sequencer
 * does, so that both always agree on which transaction is open.
 */
export class LeaderTransactions {
  /** The number of transactions finished on this node, by result. */
  readonly resultCounts = { committed: 0, rolled_back: 0, killed: 0, expired: 0, lost: 0 };
  /** For how long each user's finished transactions held the writer between their steps. */
  readonly statistics = new StatementStatistics();
  readonly #writes: WritePath;
  readonly #streams: IdleStreams;
  readonly #tokens = new BatonTokens();
  readonly #attempts: BeginAttempts;
  readonly #random: Pick<Random, 'bytes'>;
  readonly #log: Pick<Logger, 'warn'>;
  #open: OpenTransaction | undefined;
  /** Why transactions ended without a commit: by user, then by id. */
  readonly #reasons = new LRUCache<string, LRUCache<string, WriteRefusal>>({
    max: usersWithReasonsMax,
  });

  constructor(writes: WritePath, random: Pick<Random, 'bytes'>, log: Pick<Logger, 'warn'>) {
    this.#writes = writes;
    this.#attempts = new BeginAttempts(writes.sequencer);
    this.#log = log;
    this.#random = random;
    this.#streams = new IdleStreams(
      Math.max(transactionTotalMs, writes.settings.transactionTotalMs),
    );
  }

  /** How many are open: 0 or 1. */
  get size(): number {
    return this.#open === undefined ? 0 : 1;
  }

  /** The transaction that holds the writer, if any. */
  get listed(): ListedTransaction | undefined {
    return this.#open && describeTransaction(this.#open);
  }

  /** Rolls back the open transaction if it is listed with this ID. Returns whether it did. */
  kill(listedId: string): boolean {
    if (this.listed?.id !== listedId) return false;
    this.#writes.sequencer.rollBackHeld(killedByOperator);
    return true;
  }

  /**
   * Runs a step and calls `done` once, possibly before it returns. A failure is a reply of the kind
   * `refused`, with the code of any write or one of these:
   *
   * - `transaction_ended`: the transaction is over or another user's, or the baton is used.
   * - `queue_full`: another step of the same transaction is running, or came in between.
   * - `key_reused`: the Idempotency-Key of a commit belongs to another request.
   */
  transact(step: TransactionStep, done: ReplyCallback): void {
    if (step.kind === 'open') {
      this.#beginAndRun(step, done);
      return;
    }
    if ('baton' in step) {
      done({ kind: 'stream', state: this.#saveOrResume(step) });
      return;
    }
    const { user, id, claim } = step;
    const mayContinue = claim === undefined || this.#tokens.claim(user, id, claim);
    if (!mayContinue) done(noSuchTransaction);
    else if (step.kind === 'claim') done({ kind: 'stream', state: '' });
    else this.#continue(step, done);
  }

  #saveOrResume({ kind, user, baton, state }: StepOf<'stream-save' | 'stream-resume'>): string {
    if (kind === 'stream-resume') return this.#streams.resume(user, baton);
    this.#streams.save(user, baton, state);
    return '';
  }

  #continue(step: ContinuingStep, done: ReplyCallback): void {
    const transaction = this.#open;
    // Another user's transaction counts as unknown, so that a leaked ID is of no use.
    if (transaction?.id !== step.id || transaction.user !== step.user) {
      this.#answerNotOpen(step, done);
      return;
    }
    // This precedes the check of the phase, so that a client can interrupt a slow step.
    if (step.kind === 'rollback') {
      this.#writes.sequencer.rollBackHeld(clientRollback);
      done({ kind: 'rolled-back' });
      return;
    }
    if (transaction.phase === 'running-step') {
      done(stepInProgress);
    } else if (step.kind === 'commit') {
      this.#commit(step, done);
    } else if (step.kind === 'inspect' || hasWrongAssumption(transaction, step)) {
      const { revision, prefix, foreignKeys } = transaction;
      done({ kind: 'state', revision, prefix, foreignKeys });
    } else {
      this.#run(transaction, step, done);
    }
  }

  #answerNotOpen(step: ContinuingStep, done: ReplyCallback): void {
    const reason = this.#reasons.get(step.user)?.get(step.id);
    if (reason !== undefined) done(rollbackReply(reason));
    // This may repeat a COMMIT that succeeded. A refusal would make the client write it all again.
    else if (step.kind === 'commit') this.#lookUp(step, done);
    else done(noSuchTransaction);
  }

  /**
   * Rolls back the open transaction if one of its credentials has lost its rights. Call it when the
   * users change, or statements that may no longer run could still be committed.
   */
  rollBackIf(isRevoked: (user: string, credential: string) => boolean): void {
    if (this.#open === undefined) return;
    const { user, credentials } = this.#open;
    if ([...credentials].some((credential) => isRevoked(user, credential)))
      this.#writes.sequencer.rollBackHeld(userChanged);
  }

  /**
   * Opens a transaction and runs its first statements, if they are small. Otherwise the writer
   * would be idle, and all writes blocked, until the API server has had the reply and sent them.
   */
  #beginAndRun({ first, ...begin }: StepOf<'open'>, done: ReplyCallback): void {
    if (first === undefined || first.command.length > firstStepBytesMax) {
      this.#begin(begin, done);
      return;
    }
    // The command is a view of a larger buffer from the API server's pipe. Without a copy, all of
    // that would stay in memory while BEGIN waits for the writer.
    const statements = { ...first, command: Buffer.from(first.command) };
    this.#begin(begin, (opened) => {
      if (opened.kind !== 'opened') {
        done(opened);
        return;
      }
      this.#continue({ ...begin, ...statements, kind: 'run', id: opened.id }, (reply) => {
        if (reply.kind !== 'refused') {
          done(reply.kind === 'ran' ? { ...opened, first: reply } : opened);
          return;
        }
        // A refusal has no ID with which the client could roll back, so the transaction would block
        // all writes until it expires.
        if (this.#open?.id === opened.id) this.#writes.sequencer.rollBackHeld(reply);
        done(reply);
      });
    });
  }

  #begin(step: StepOf<'open'>, done: ReplyCallback): void {
    if (step.attempt !== undefined && !this.#attempts.admit(step.user, step.attempt)) {
      done(superseded);
      return;
    }
    const { sequencer, commitIndex, settings } = this.#writes;
    const random = Buffer.from(this.#random.bytes(idBytes)).toString('hex');
    // With the index, a later lookup can tell "never committed" from "committed so long ago that
    // the record may be gone". See `transactionStartIndex`.
    const id = `${commitIndex.toString(36)}-${random}`;
    const { user, address = '', requestId, credential = '', foreignKeys } = step;
    const onOpened = (reply: WriteReply): void => {
      if (reply.kind === 'refused') {
        done(reply);
        return;
      }
      const openedMs = performance.now();
      this.#open = {
        id,
        user,
        address,
        requestId,
        credentials: new Set([credential]),
        foreignKeys,
        openedMs,
        phase: 'awaiting-step',
        expiryTimer: undefined,
        idleSinceMs: openedMs,
        idleMs: 0,
        revision: 0,
        prefix: [],
        long: false,
        statements: 0,
        lastStatement: 'BEGIN',
      };
      this.#tokens.add(user, id);
      this.#awaitNextStep(this.#open);
      done({
        kind: 'opened',
        id,
        blockMs: settings.transactionBlockMs,
        idleMs: settings.transactionIdleMs,
        totalMs: settings.transactionTotalMs,
      });
    };
    const request = this.#requestFor(step, id, { foreignKeys });
    sequencer.hold(request, onOpened, (reason) => this.#onLost(user, id, reason));
  }

  #run(transaction: OpenTransaction, step: StepOf<'run'>, done: ReplyCallback): void {
    // A step that ran since `inspect` may have changed the schema for which this was authorized.
    if (step.revision !== undefined && step.revision !== transaction.revision) {
      done(stepInProgress);
      return;
    }
    if (step.isBulk === true && step.command.length > bulkStepBytesMax) {
      done(bulkStepTooLarge);
      return;
    }
    clearTimeout(transaction.expiryTimer);
    transaction.phase = 'running-step';
    transaction.idleMs += performance.now() - transaction.idleSinceMs;
    transaction.revision += 1;
    transaction.credentials.add(step.credential ?? '');
    transaction.long ||= step.long;
    transaction.statements += step.shown?.statements ?? 0;
    transaction.lastStatement = step.shown?.text ?? '';
    const request = this.#writes.requestOf({ ...step, long: transaction.long });
    this.#writes.sequencer.runHeld(request, (reply) => {
      const isOpen = this.#open === transaction;
      if (isOpen) this.#awaitNextStep(transaction);
      if (reply.kind === 'refused') {
        done(retryCodes.has(reply.code) ? rollbackReply(reply) : reply);
        return;
      }
      transaction.prefix = reply.schemaPrefix ?? transaction.prefix;
      const { outcome } = reply;
      invariant(
        outcome.kind === 'results' || outcome.kind === 'schema-changed',
        'a step has no idempotency key, so no other outcome is possible',
      );
      done(
        outcome.kind === 'results'
          ? { kind: 'ran', json: outcome.json, open: isOpen, costs: outcome.costs ?? [] }
          : outcome,
      );
    });
  }

  /** Starts the timer for the idle limit or the total limit, whichever is reached first. */
  #awaitNextStep(transaction: OpenTransaction): void {
    transaction.phase = 'awaiting-step';
    transaction.idleSinceMs = performance.now();
    const { transactionIdleMs: idleMs, transactionTotalMs: totalMs } = this.#writes.settings;
    const remainingMs = Math.max(0, transaction.openedMs + totalMs - performance.now());
    const reason = refused(
      'timeout',
      remainingMs < idleMs
        ? `it was open for ${totalMs} ms (db.transactionTotalMs)`
        : `it was idle for ${idleMs} ms (db.transactionIdleMs)`,
    );
    const expire = (): void => this.#writes.sequencer.rollBackHeld(reason);
    // Each step clears the timer, so a fast client could keep even a timer of 0 ms from firing.
    if (remainingMs === 0) expire();
    else transaction.expiryTimer = setTimeout(expire, Math.min(remainingMs, idleMs)).unref();
  }

  #commit(step: StepOf<'commit'>, done: ReplyCallback): void {
    this.#close();
    this.#writes.sequencer.commitHeld(
      this.#requestFor(step, step.id, idempotencyFields(step)),
      (reply) => {
        const result = commitReplyFrom(reply);
        this.resultCounts[result.kind === 'committed' ? 'committed' : 'lost'] += 1;
        done(result);
      },
    );
  }

  /**
   * Looks up whether a transaction was committed. A plain read could say no while an earlier
   * leader's entry is still on its way. The lookup is therefore itself a log entry: once that is
   * applied, no commit of an earlier leader can follow.
   */
  #lookUp(step: StepOf<'commit'>, done: ReplyCallback): void {
    const request = this.#requestFor(step, step.id, idempotencyFields(step));
    this.#writes.sequencer.submit(request, (reply) => {
      // The refusal's `applied: no` is about the lookup, but the client would take it to be about
      // the transaction. It stays only where it makes the API server ask the next leader.
      const isUnknown = reply.kind === 'refused' && !leadershipCodes.has(reply.code);
      done(isUnknown ? { ...reply, applied: 'unknown' } : commitReplyFrom(reply));
    });
  }

  /** A request whose command has no statements, and only names the transaction. */
  #requestFor(step: TransactionStep, id: string, fields: Partial<Command>): WriteRequest {
    const { user, requestId, deadlineMs } = step;
    const { startWithinMs, attempt } = step.kind === 'open' ? step : {};
    const command = encodeCommand({
      texts: [],
      statements: [],
      transaction: true,
      changesSchema: false,
      schemaIndex: 0,
      user,
      requestId,
      interactive: { id, timeMs: 0, seed: new Uint8Array(16) },
      ...fields,
    });
    return this.#writes.requestOf({
      user,
      requestId,
      command,
      render: renderBits.wanted,
      deadlineMs,
      startWithinMs,
      attempt,
      long: true,
    });
  }

  /** The sequencer calls it for every end but a commit, including rollbacks requested here. */
  #onLost(user: string, id: string, reason: WriteRefusal): void {
    const result = resultLabelOf(reason);
    if (this.#open !== undefined && (result === 'expired' || result === 'killed')) {
      const { requestId } = this.#open;
      const fields = { ...this.listed, requestId, reason: reason.message };
      this.#log.warn(fields, `transaction ${result}`);
    }
    this.#close(result === 'expired');
    this.resultCounts[result] += 1;
    const reasons = this.#reasons.get(user) ?? new LRUCache({ max: reasonsMax });
    this.#reasons.set(user, reasons.set(id, reason));
  }

  /** Forgets the open transaction, and records for how long it kept the writer idle. */
  #close(hasExpired = false): void {
    if (this.#open === undefined) return;
    const { user, expiryTimer, phase, idleMs, idleSinceMs, lastStatement } = this.#open;
    clearTimeout(expiryTimer);
    this.#open = undefined;
    const lastPauseMs = phase === 'awaiting-step' ? performance.now() - idleSinceMs : 0;
    const totalMs = idleMs + lastPauseMs;
    const cost = { calls: 1, errors: Number(hasExpired), rows: 0, totalMs, longestMs: totalMs };
    const text = hasExpired ? expiredAfter(lastStatement) : idleInTransaction;
    this.statistics.add(user, text, cost, totalMs);
  }
}

const describeTransaction = (transaction: OpenTransaction): ListedTransaction => ({
  id: `tx-${createHash('sha256').update(transaction.id).digest('hex').slice(0, 12)}`,
  user: transaction.user,
  address: transaction.address,
  state: transaction.phase === 'awaiting-step' ? 'idle in transaction' : 'in transaction',
  text: transaction.lastStatement,
  statements: transaction.statements,
  ms: Math.round(performance.now() - transaction.openedMs),
});

const resultLabelOf = (reason: WriteRefusal): keyof LeaderTransactions['resultCounts'] => {
  if (reason === clientRollback || reason === superseded) return 'rolled_back';
  if (reason.code === 'timeout') return 'expired';
  return reason.code === 'statement_too_expensive' || reason.code === 'killed' ? 'killed' : 'lost';
};

const rollbackReply = ({ code, message }: WriteRefusal): TransactionReply => ({
  ...refused('transaction_ended', `the transaction was rolled back: ${message}`),
  expired: code === 'timeout',
});

/** The digest covers the id, so reusing a key for another transaction is detected. */
const idempotencyFields = ({ id, key }: StepOf<'commit'>): Partial<Command> => {
  if (key === '') return {};
  const digest = createHash('sha256').update(`transaction ${id}`).digest();
  return { idempotency: { key, digest, render: 0 } };
};

const commitReplyFrom = (reply: WriteReply): TransactionReply => {
  if (reply.kind === 'refused') return reply;
  const { outcome } = reply;
  switch (outcome.kind) {
    case 'results':
    case 'repeated':
      if (outcome.error !== '') {
        return refused('transaction_ended', `COMMIT failed, nothing was applied: ${outcome.error}`);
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
