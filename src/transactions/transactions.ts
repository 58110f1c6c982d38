// Interactive transactions on the leader. One is open at a time and holds the writer; the others
// wait in the write queue. This module assigns their ids, binds them to their user and expires
// them. See docs/guides/transactions.md.

import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { invariant, unreachable } from '#invariant.ts';
import type { Random } from '#io/random.ts';
import type { Message } from '#json/message-shape.ts';
import { firstStepBytesMax, transactionTotalMs } from '#limits.ts';
import type { Command } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { StatementCost } from '#protocol/statement-cost.ts';
import {
  refused,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { WritePath } from '#replication/write-path.ts';
import { idleInTransaction, StatementStatistics } from '#telemetry/statement-statistics.ts';
import { BatonTokens } from './baton-tokens.ts';
import { IdleStreams } from './idle-streams.ts';
import type { caller, transactionStepSchema } from './step-schema.ts';

export type TransactionStep = Message<typeof transactionStepSchema>;

/** A step without its caller. */
export type TransactionAction<Step = TransactionStep> = Step extends unknown
  ? Omit<Step, keyof typeof caller>
  : never;

/** `json` holds the elements of `results`. `open` is false after `OR ROLLBACK`. */
export interface RanReply {
  readonly kind: 'ran';
  readonly json: Uint8Array;
  readonly open: boolean;
  readonly costs: readonly StatementCost[];
}

export type TransactionReply =
  /** With the leader's `db.transaction*` settings. */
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
  | { readonly kind: 'committed'; readonly index: number }
  | { readonly kind: 'rolled-back' }
  /** Empty unless a stream was resumed. */
  | { readonly kind: 'stream'; readonly state: string }
  /** Nothing ran: the statements must be authorized again, for this schema. */
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** `expired` is set with `transaction_ended` if a time limit ended it. */
  | (WriteRefusal & { readonly expired?: boolean });

type StepOf<Kind> = Extract<TransactionStep, { readonly kind: Kind }>;
type ReplyCallback = (reply: TransactionReply) => void;

interface OpenTransaction {
  readonly id: string;
  readonly user: string;
  readonly foreignKeys: boolean | undefined;
  readonly openedMs: number;
  /** Runs between steps. */
  timer: NodeJS.Timeout | undefined;
  busy: boolean;
  /** The end of the last step, and the sum of the pauses before it. */
  idleSinceMs: number;
  idleMs: number;
  revision: number;
  prefix: readonly string[];
  /** It has changed the schema, so the longer time limit applies from then on. */
  long: boolean;
}

const idBytes = 16;
/** For each user, the reasons of this many lost transactions are kept for their next steps. */
const reasonsMax = 1024;

/** With these codes and `applied: no`, the API server retries on the next leader. */
const leadershipCodes = new Set(['no_leader', 'not_leader', 'leadership_lost']);

const noSuchTransaction = refused(
  'transaction_ended',
  'no such transaction is open at the leader: it was ended, ran out of time, or the leader changed',
);
const stepInProgress = refused(
  'queue_full',
  'another step of this transaction is running; send one at a time',
);
const clientRollback = refused('transaction_ended', 'its client asked for a rollback');
const userChanged = refused('transaction_ended', 'the permissions of its user changed');

const isAuthorizedFor = ({ prefix, foreignKeys }: OpenTransaction, step: StepOf<'run'>): boolean =>
  step.revision !== undefined || (prefix.length === 0 && foreignKeys === step.foreignKeys);

export class LeaderTransactions {
  /** The number of transactions finished on this node, by result. */
  readonly resultCounts = { committed: 0, rolled_back: 0, killed: 0, expired: 0, lost: 0 };
  /** For how long each user's finished transactions held the writer between their steps. */
  readonly statistics = new StatementStatistics();
  readonly #writes: WritePath;
  readonly #streams: IdleStreams;
  readonly #tokens = new BatonTokens();
  readonly #random: Pick<Random, 'bytes'>;
  #open: OpenTransaction | undefined;
  /** By user, then by id. */
  readonly #reasons = new Map<string, LRUCache<string, WriteRefusal>>();

  constructor(writes: WritePath, random: Pick<Random, 'bytes'>) {
    this.#writes = writes;
    this.#random = random;
    this.#streams = new IdleStreams(
      Math.max(transactionTotalMs, writes.settings.transactionTotalMs),
    );
  }

  /** How many are open: 0 or 1. */
  get size(): number {
    return this.#open === undefined ? 0 : 1;
  }

  /** Runs a step and calls `done` once. An id is valid only for the user who opened it. */
  transact(step: TransactionStep, done: ReplyCallback): void {
    if (step.kind === 'open') {
      this.#beginAndRun(step, done);
      return;
    }
    if ('baton' in step) {
      const { kind, user, baton } = step;
      if (kind === 'stream-save') this.#streams.save(user, baton, step.state);
      done({
        kind: 'stream',
        state: kind === 'stream-save' ? '' : this.#streams.resume(user, baton),
      });
      return;
    }
    if (step.claim !== undefined && !this.#tokens.claim(step.user, step.id, step.claim))
      done(noSuchTransaction);
    else if (step.kind === 'claim') done({ kind: 'stream', state: '' });
    else this.#continue(step, done);
  }

  #continue(step: StepOf<'inspect' | 'run' | 'commit' | 'rollback'>, done: ReplyCallback): void {
    const transaction = this.#open;
    if (transaction?.id !== step.id || transaction.user !== step.user) {
      const reason = this.#reasons.get(step.user)?.get(step.id);
      if (reason !== undefined) done(rollbackReply(reason));
      else if (step.kind === 'commit') this.#lookUp(step, done);
      else done(noSuchTransaction);
    } else if (step.kind === 'rollback') {
      this.#writes.sequencer.rollBackHeld(clientRollback);
      done({ kind: 'rolled-back' });
    } else if (transaction.busy) done(stepInProgress);
    else if (step.kind === 'run' && isAuthorizedFor(transaction, step))
      this.#run(transaction, step, done);
    else if (step.kind === 'commit') this.#commit(step, done);
    else {
      const { revision, prefix, foreignKeys } = transaction;
      done({ kind: 'state', revision, prefix, foreignKeys });
    }
  }

  /** Rolls back the open transaction if it belongs to one of these users. */
  rollBackForUsers(users: readonly string[]): void {
    if (this.#open === undefined || !users.includes(this.#open.user)) return;
    this.#writes.sequencer.rollBackHeld(userChanged);
  }

  /** The first statements reach the writer with BEGIN, so it does not wait for a round trip. */
  #beginAndRun({ first, ...begin }: StepOf<'open'>, done: ReplyCallback): void {
    if (first === undefined || first.command.length > firstStepBytesMax) {
      this.#begin(begin, done);
      return;
    }
    // The command waits in a queue, where it must not retain the chunk that it came in.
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
        // The client does not learn the ID, and so could not roll back.
        if (this.#open?.id === opened.id) this.#writes.sequencer.rollBackHeld(reply);
        done(reply);
      });
    });
  }

  #begin(step: StepOf<'open'>, done: ReplyCallback): void {
    const { sequencer, commitIndex, settings } = this.#writes;
    const random = Buffer.from(this.#random.bytes(idBytes)).toString('hex');
    const id = `${commitIndex.toString(36)}-${random}`;
    const { user, foreignKeys } = step;
    const onOpened = (reply: WriteReply): void => {
      if (reply.kind === 'refused') {
        done(reply);
        return;
      }
      const openedMs = performance.now();
      this.#open = {
        id,
        user,
        foreignKeys,
        openedMs,
        timer: undefined,
        busy: false,
        idleSinceMs: openedMs,
        idleMs: 0,
        revision: 0,
        prefix: [],
        long: false,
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
    if (step.revision !== undefined && step.revision !== transaction.revision) {
      done(stepInProgress);
      return;
    }
    clearTimeout(transaction.timer);
    transaction.busy = true;
    transaction.idleMs += performance.now() - transaction.idleSinceMs;
    transaction.revision += 1;
    transaction.long ||= step.long;
    const request = this.#writes.requestOf({ ...step, long: transaction.long });
    this.#writes.sequencer.runHeld(request, (reply) => {
      const isOpen = this.#open === transaction;
      if (isOpen) this.#awaitNextStep(transaction);
      if (reply.kind === 'refused') {
        // These codes invite a retry of the step, which cannot succeed.
        const invitesRetry = ['not_ready', 'not_leader', 'database_locked'].includes(reply.code);
        done(invitesRetry ? rollbackReply(reply) : reply);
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

  #awaitNextStep(transaction: OpenTransaction): void {
    transaction.busy = false;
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
    if (remainingMs === 0) expire();
    else transaction.timer = setTimeout(expire, Math.min(remainingMs, idleMs)).unref();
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
   * Looks up whether a transaction was committed. The lookup is itself a log entry: once it is
   * applied, no commit of an earlier leader can follow.
   */
  #lookUp(step: StepOf<'commit'>, done: ReplyCallback): void {
    const request = this.#requestFor(step, step.id, idempotencyFields(step));
    this.#writes.sequencer.submit(request, (reply) => {
      // A failed lookup does not reveal the outcome of the transaction.
      const isUnknown = reply.kind === 'refused' && !leadershipCodes.has(reply.code);
      done(isUnknown ? { ...reply, applied: 'unknown' } : commitReplyFrom(reply));
    });
  }

  /** A request whose command has no statements, and only names the transaction. */
  #requestFor(step: TransactionStep, id: string, fields: Partial<Command>): WriteRequest {
    const { user, requestId, deadlineMs } = step;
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
    const render = renderBits.wanted;
    return this.#writes.requestOf({ user, requestId, command, render, deadlineMs, long: true });
  }

  #onLost(user: string, id: string, reason: WriteRefusal): void {
    this.#close(reason.code === 'timeout');
    this.resultCounts[resultLabelOf(reason)] += 1;
    const reasons = this.#reasons.get(user) ?? new LRUCache({ max: reasonsMax });
    this.#reasons.set(user, reasons.set(id, reason));
  }

  #close(hasExpired = false): void {
    if (this.#open === undefined) return;
    const { user, timer, busy, idleMs, idleSinceMs } = this.#open;
    clearTimeout(timer);
    this.#open = undefined;
    const totalMs = idleMs + (busy ? 0 : performance.now() - idleSinceMs);
    const cost = { calls: 1, errors: Number(hasExpired), rows: 0, totalMs, longestMs: totalMs };
    this.statistics.add(user, idleInTransaction, cost, totalMs);
  }
}

const resultLabelOf = (reason: WriteRefusal): keyof LeaderTransactions['resultCounts'] => {
  if (reason === clientRollback) return 'rolled_back';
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
      return noSuchTransaction;
    case 'key-reused':
      return refused('key_reused', 'this Idempotency-Key was used for another request');
    case 'schema-changed':
      return outcome;
    default:
      return unreachable(outcome);
  }
};
