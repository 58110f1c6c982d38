// Interactive transactions on the leader. One is open at a time and holds the writer; the others
// wait in the write queue. This module names them, binds them to their user and expires them.
// See docs/guides/transactions.md.

import { createHash } from 'node:crypto';
import { invariant, unreachable } from '#invariant.ts';
import type { Random } from '#io/random.ts';
import { idempotencyRetentionMs, transactionTotalMs } from '#limits.ts';
import type { Command } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { decodeOutcome, renderBits } from '#protocol/outcome.ts';
import {
  refused,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { WritePath, WriteTimeouts } from '#replication/write-path.ts';
import { IdleStreams } from './idle-streams.ts';

/** What a client can do with a transaction. */
export type TransactionAction =
  /** Waits for the writer. `foreignKeys` overrides the cluster's setting. */
  | { readonly kind: 'open'; readonly foreignKeys?: boolean | undefined }
  /** See `IdleStreams`. Resuming ignores `state`. */
  | {
      readonly kind: 'stream-save' | 'stream-resume';
      readonly baton: string;
      readonly state: string;
    }
  /** Asks what the next statements have to be authorized against. */
  | { readonly kind: 'inspect'; readonly id: string }
  | ({
      readonly kind: 'run';
      readonly id: string;
      /** From `inspect`. Nothing runs if another step came in between. */
      readonly revision: number;
      /** An encoded, authorized Command. With `transaction`, a failure undoes the whole step. */
      readonly command: Uint8Array;
      /** `renderBits`. */
      readonly render: number;
    } & WriteTimeouts)
  /** May be repeated, on any leader. `key` is the Idempotency-Key, or empty. */
  | { readonly kind: 'commit'; readonly id: string; readonly key: string }
  | { readonly kind: 'rollback'; readonly id: string };

export type TransactionStep = TransactionAction & {
  readonly user: string;
  readonly requestId: string;
  readonly deadlineMs: number;
};

export type TransactionReply =
  /** With the leader's `db.transaction*` settings. */
  | {
      readonly kind: 'opened';
      readonly id: string;
      readonly blockMs: number;
      readonly idleMs: number;
      readonly totalMs: number;
    }
  /** `prefix` is the SQL that the authorizer has to replay on the committed schema. */
  | { readonly kind: 'state'; readonly revision: number; readonly prefix: readonly string[] }
  /** `json` holds the elements of `results`. `open` is false after `OR ROLLBACK`. */
  | { readonly kind: 'ran'; readonly json: Uint8Array; readonly open: boolean }
  | { readonly kind: 'committed'; readonly index: number }
  | { readonly kind: 'rolled-back' }
  /** Empty unless a stream was resumed. */
  | { readonly kind: 'stream'; readonly state: string }
  /** Nothing ran: the statements must be authorized again, for this schema. */
  | { readonly kind: 'schema-changed'; readonly schemaIndex: number }
  /** `expired` is set with `transaction_ended` if a time limit ended it. */
  | (WriteRefusal & { readonly expired?: boolean });

type StepOf<Kind> = Extract<TransactionStep, { readonly kind: Kind }>;
type Done = (reply: TransactionReply) => void;

interface OpenTransaction {
  readonly id: string;
  readonly user: string;
  readonly openedMs: number;
  /** Runs between steps. */
  timer: NodeJS.Timeout | undefined;
  busy: boolean;
  revision: number;
  prefix: readonly string[];
  /** It has changed the schema, so the longer time limit applies from then on. */
  long: boolean;
}

const idBytes = 16;
/** The reasons of this many lost transactions are kept for their clients' next steps. */
const reasonsMax = 1024;
/** The record of committed transactions is not relied on shortly before it expires. */
const rememberedMs = idempotencyRetentionMs - 10 * 60_000;

/** After these the API server asks the next leader, provided that `applied` is `no`. */
const leadershipCodes = new Set(['no_leader', 'not_leader', 'leadership_lost']);

const noSuch = refused(
  'transaction_ended',
  'no such transaction is open at the leader: it was ended, ran out of time, or the leader changed',
);
const stepInProgress = refused(
  'queue_full',
  'another step of this transaction is running; send one at a time',
);
const byClient = refused('transaction_ended', 'its client asked for a rollback');
const userChanged = refused('transaction_ended', 'the permissions of its user changed');

export class Transactions {
  /** How many ended on this node, and how. */
  readonly ended = { committed: 0, rolled_back: 0, killed: 0, expired: 0, lost: 0 };
  readonly #writes: WritePath;
  readonly #streams: IdleStreams;
  readonly #random: Pick<Random, 'bytes'>;
  #open: OpenTransaction | undefined;
  /** By id and user, oldest first. */
  readonly #reasons = new Map<string, WriteRefusal>();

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

  /** Carries out a step; `done` is called once. An id serves only the user who opened it. */
  transact(step: TransactionStep, done: Done): void {
    if (step.kind === 'open') {
      this.#begin(step, done);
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
    const open = this.#open;
    if (open?.id !== step.id || open.user !== step.user) {
      const reason = this.#reasons.get(`${step.id} ${step.user}`);
      if (reason !== undefined) done(endedBy(reason));
      else if (step.kind === 'commit') this.#lookUp(step, done);
      else done(noSuch);
    } else if (step.kind === 'rollback') {
      this.#writes.sequencer.rollBackHeld(byClient);
      done({ kind: 'rolled-back' });
    } else if (open.busy) done(stepInProgress);
    else if (step.kind === 'run') this.#run(open, step, done);
    else if (step.kind === 'commit') this.#commit(step, done);
    else done({ kind: 'state', revision: open.revision, prefix: open.prefix });
  }

  /** Rolls back the open transaction if it belongs to one of these users. */
  rollBackForUsers(users: readonly string[]): void {
    if (this.#open === undefined || !users.includes(this.#open.user)) return;
    this.#writes.sequencer.rollBackHeld(userChanged);
  }

  #begin(step: StepOf<'open'>, done: Done): void {
    const { sequencer, writer, settings } = this.#writes;
    const random = Buffer.from(this.#random.bytes(idBytes)).toString('hex');
    const id = `${writer.logTimeMs().toString(36)}-${random}`;
    const { user, foreignKeys } = step;
    const opened = (reply: WriteReply): void => {
      if (reply.kind === 'refused') {
        done(reply);
        return;
      }
      const openedMs = performance.now();
      this.#open = {
        id,
        user,
        openedMs,
        timer: undefined,
        busy: false,
        revision: 0,
        prefix: [],
        long: false,
      };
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
    sequencer.hold(request, opened, (reason) => this.#lost(`${id} ${user}`, reason));
  }

  #run(open: OpenTransaction, step: StepOf<'run'>, done: Done): void {
    if (step.revision !== open.revision) {
      done(stepInProgress);
      return;
    }
    clearTimeout(open.timer);
    open.busy = true;
    open.revision += 1;
    open.long ||= step.long;
    const request = this.#writes.requestOf({ ...step, long: open.long });
    this.#writes.sequencer.runHeld(request, (reply) => {
      const isOpen = this.#open === open;
      if (isOpen) this.#awaitNextStep(open);
      if (reply.kind === 'refused') {
        // These codes invite a retry of the step, which cannot succeed.
        const invitesRetry = ['not_ready', 'not_leader', 'database_locked'].includes(reply.code);
        done(invitesRetry ? endedBy(reply) : reply);
        return;
      }
      open.prefix = reply.schemaPrefix ?? open.prefix;
      const outcome = decodeOutcome(reply.outcome);
      invariant(
        outcome.kind === 'results' || outcome.kind === 'schema-changed',
        'a step has no key',
      );
      done(
        outcome.kind === 'results' ? { kind: 'ran', json: outcome.json, open: isOpen } : outcome,
      );
    });
  }

  #awaitNextStep(open: OpenTransaction): void {
    open.busy = false;
    const { transactionIdleMs: idleMs, transactionTotalMs: totalMs } = this.#writes.settings;
    const leftMs = Math.max(0, open.openedMs + totalMs - performance.now());
    const reason = refused(
      'timeout',
      leftMs < idleMs
        ? `it was open for ${totalMs} ms (db.transactionTotalMs)`
        : `it was idle for ${idleMs} ms (db.transactionIdleMs)`,
    );
    const expire = (): void => this.#writes.sequencer.rollBackHeld(reason);
    if (leftMs === 0) expire();
    else open.timer = setTimeout(expire, Math.min(leftMs, idleMs)).unref();
  }

  #commit(step: StepOf<'commit'>, done: Done): void {
    this.#close();
    this.#writes.sequencer.commitHeld(this.#requestFor(step, step.id, keyOf(step)), (reply) => {
      const result = commitReplyFrom(reply);
      this.ended[result.kind === 'committed' ? 'committed' : 'lost'] += 1;
      done(result);
    });
  }

  /**
   * Asks the database whether a transaction was committed. The question is a log entry itself: once
   * that is applied, no commit of an earlier leader can follow.
   */
  #lookUp(step: StepOf<'commit'>, done: Done): void {
    const { sequencer, writer } = this.#writes;
    sequencer.submit(this.#requestFor(step, step.id, keyOf(step)), (reply) => {
      const result = commitReplyFrom(reply);
      if (result === noSuch && writer.logTimeMs() - Number.parseInt(step.id, 36) > rememberedMs) {
        const message = `${noSuch.message}; it is too old to tell whether it was committed`;
        done({ ...noSuch, message, applied: 'unknown' });
      } else if (reply.kind === 'refused' && !leadershipCodes.has(reply.code)) {
        // A failed lookup does not reveal the outcome of the transaction.
        done({ ...reply, applied: 'unknown' });
      } else done(result);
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

  #lost(key: string, reason: WriteRefusal): void {
    this.#close();
    this.ended[endingOf(reason)] += 1;
    this.#reasons.set(key, reason);
    const [oldest = ''] = this.#reasons.keys();
    if (this.#reasons.size > reasonsMax) this.#reasons.delete(oldest);
  }

  #close(): void {
    clearTimeout(this.#open?.timer);
    this.#open = undefined;
  }
}

const endingOf = (reason: WriteRefusal): keyof Transactions['ended'] => {
  if (reason === byClient) return 'rolled_back';
  if (reason.code === 'timeout') return 'expired';
  return reason.code === 'statement_too_expensive' || reason.code === 'killed' ? 'killed' : 'lost';
};

const endedBy = ({ code, message }: WriteRefusal): TransactionReply => ({
  ...refused('transaction_ended', `the transaction was rolled back: ${message}`),
  expired: code === 'timeout',
});

/** Under one key, every transaction counts as a different request. */
const keyOf = ({ id, key }: StepOf<'commit'>): Partial<Command> => {
  if (key === '') return {};
  const digest = createHash('sha256').update(`transaction ${id}`).digest();
  return { idempotency: { key, digest, render: 0 } };
};

const commitReplyFrom = (reply: WriteReply): TransactionReply => {
  if (reply.kind === 'refused') return reply;
  const outcome = decodeOutcome(reply.outcome);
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
      return noSuch;
    case 'key-reused':
      return refused('key_reused', 'this Idempotency-Key was used for another request');
    case 'schema-changed':
      return outcome;
    default:
      return unreachable(outcome);
  }
};
