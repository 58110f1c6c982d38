// Interactive transactions on the leader. This module assigns their ids, binds them to their user
// and passes their calls to the sequencer. See docs/guides/transactions.md.
//
// An ordinary transaction waits for the writer at BEGIN, and holds it to its end. A concurrent one
// holds nothing: its steps and its commit wait in the queue like writes. For a step that cannot run
// that way, it takes the writer after all, and is an ordinary one from then on.

import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { invariant } from '#base/invariant.ts';
import type { Random } from '#base/io/random.ts';
import { firstStepBytesMax, transactionTotalMs } from '#base/limits.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import {
  expiredAfter,
  idleInTransaction,
  StatementStatistics,
} from '#base/telemetry/statement-statistics.ts';
import { bulkStepBytesMax } from '#protocol/bulk-step.ts';
import { type Idempotency, transactionIdOf } from '#protocol/command.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { renderBits } from '#protocol/outcome.ts';
import {
  notLeader,
  refused,
  stepInProgress,
  type WriteRefusal,
  type WriteReply,
} from '#protocol/write-request.ts';
import { rolledBackBySqlite } from '#replication/sequencer.ts';
import type { WritePath, WriteTimeouts } from '#replication/write-path.ts';
import type {
  BeginRequest,
  CommitRequest,
  StepReply,
  StepRequest,
} from '#replication/writer-requests.ts';
import { BatonTokens } from './baton-tokens.ts';
import { BeginAttempts } from './begin-attempts.ts';
import { IdleStreams } from './idle-streams.ts';
import { type ListedTransaction, OpenTransaction } from './open-transaction.ts';
import { ReplayBudget } from './replay-budget.ts';
import {
  clientRollback,
  commitReplyFrom,
  noSuchTransaction,
  type ReplyCallback,
  resultLabelOf,
  rollbackReply,
  stepRefusalFrom,
  superseded,
  type TransactionReply,
} from './replies.ts';
import type { StepOf, TransactionStep } from './step-schema.ts';

type ContinuingStep = StepOf<'inspect' | 'run' | 'commit' | 'rollback'>;

/** The first step waits for the writer in place of BEGIN, if that does not. */
type RunStep = StepOf<'run'> & Pick<StepOf<'open'>, 'startWithinMs'>;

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

const bulkStepTooLarge = refused(
  'body_too_large',
  `consecutive statements of a batch have grown to more than ${bulkStepBytesMax} bytes`,
);
const tooManyOpen = refused(
  'queue_full',
  'too many concurrent transactions are open; end some, or run fewer at once',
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
  return transaction.prefix.length > 0 || transaction.opening.foreignKeys !== step.foreignKeys;
};

/**
 * Serves the transaction steps of all API servers of a node. It uses callbacks, as the sequencer
 * does, so that both always agree on which transaction holds the writer.
 */
export class LeaderTransactions {
  /** The number of transactions finished on this node, by result. */
  readonly resultCounts = {
    committed: 0,
    rolled_back: 0,
    conflict: 0,
    killed: 0,
    expired: 0,
    /** It expired without holding the writer, and so has delayed nothing. */
    abandoned: 0,
    lost: 0,
  };
  /** Of concurrent ones: commits that never held the writer, and those that came to hold it. */
  readonly concurrentCounts = { committed: 0, fallbacks: 0 };
  /** For how long each user's finished transactions held the writer between their steps. */
  readonly statistics = new StatementStatistics();
  readonly #writes: WritePath;
  readonly #streams: IdleStreams;
  readonly #tokens = new BatonTokens();
  readonly #attempts = new BeginAttempts();
  readonly #budget = new ReplayBudget();
  readonly #random: Pick<Random, 'bytes'>;
  readonly #log: Pick<Logger, 'warn'>;
  /** By ID, until the outcome of the commit is known. */
  readonly #open = new Map<string, OpenTransaction>();
  /** Why transactions ended without a commit: by user, then by id. */
  readonly #reasons = new LRUCache<string, LRUCache<string, WriteRefusal>>({
    max: usersWithReasonsMax,
  });

  constructor(writes: WritePath, random: Pick<Random, 'bytes'>, log: Pick<Logger, 'warn'>) {
    this.#writes = writes;
    this.#log = log;
    this.#random = random;
    this.#streams = new IdleStreams(
      Math.max(transactionTotalMs, writes.settings.transactionTotalMs),
    );
    // The sequencer ends the one that holds the writer, after a step that is running.
    writes.onDeposed(() => this.#endAll(({ holdsWriter }) => !holdsWriter, notLeader));
  }

  get size(): number {
    return this.#uncommitted.length;
  }

  get listed(): readonly ListedTransaction[] {
    return this.#uncommitted.map(({ listed }) => listed);
  }

  get #uncommitted(): readonly OpenTransaction[] {
    return [...this.#open.values()].filter(({ committers }) => committers === undefined);
  }

  /** Rolls back the transaction that is listed with this ID. Returns whether there is one. */
  kill(listedId: string): boolean {
    const transaction = this.#uncommitted.find(({ listed }) => listed.id === listedId);
    if (transaction !== undefined) this.#end(transaction, killedByOperator);
    return transaction !== undefined;
  }

  /**
   * Rolls back the transactions of which a credential has lost its rights. Call it when the users
   * change, or statements that may no longer run could still be committed.
   */
  rollBackIf(isRevoked: (user: string, credential: string) => boolean): void {
    const matches = ({ user, credentials }: OpenTransaction): boolean =>
      credentials.values().some((credential) => isRevoked(user, credential));
    this.#endAll(matches, userChanged);
    for (const transaction of this.#open.values()) {
      if (transaction.pending?.kind === 'commit' && matches(transaction))
        this.#writes.sequencer.withdraw(transaction.pending, userChanged);
    }
  }

  /**
   * Runs a step and calls `done` once, possibly before it returns. A failure is a reply of the kind
   * `refused`, with the code of any write or one of these:
   *
   * - `transaction_ended`: the transaction is over or another user's, or the baton is used.
   * - `transaction_conflict`: a concurrent transaction has seen what is no longer true.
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
    const transaction = this.#open.get(step.id);
    // Another user's transaction counts as unknown, so that a leaked ID is of no use.
    if (transaction?.user !== step.user) {
      this.#answerNotOpen(step, done);
    } else if (transaction.committers !== undefined) {
      // A lookup could overtake a commit that waits in the queue, and say that there is none.
      if (step.kind === 'commit') transaction.committers.push(done);
      else done(noSuchTransaction);
    } else if (step.kind === 'rollback') {
      // This precedes the check of the phase, so that a client can interrupt a slow step.
      this.#end(transaction, clientRollback);
      done({ kind: 'rolled-back' });
    } else if (!transaction.isBetweenSteps) {
      done(stepInProgress);
    } else if (step.kind === 'commit') {
      this.#commit(transaction, step, done);
    } else if (step.kind === 'inspect' || hasWrongAssumption(transaction, step)) {
      const { revision, prefix, opening } = transaction;
      done({ kind: 'state', revision, prefix, foreignKeys: opening.foreignKeys });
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
        const transaction = this.#open.get(opened.id);
        if (transaction !== undefined) this.#end(transaction, reply);
        done(reply);
      });
    });
  }

  #begin(step: OpenTransaction['opening'], done: ReplyCallback): void {
    const { user, foreignKeys, concurrency } = step;
    const refusal = this.#objectionTo(step);
    if (refusal !== undefined) {
      done(refusal);
      return;
    }
    const writes = this.#writes;
    const id = transactionIdOf(writes.commitIndex, this.#random.bytes(idBytes), concurrency);
    const record = writes.recordOf({ id, user, ...(foreignKeys !== undefined && { foreignKeys }) });
    const open = (): OpenTransaction => {
      const parts = { id, record, term: writes.term };
      const transaction = new OpenTransaction(parts, step, writes.settings);
      this.#open.set(id, transaction);
      this.#tokens.add(user, id);
      return transaction;
    };
    const reply = (transaction: OpenTransaction): void => {
      this.#awaitNextStep(transaction);
      const { transactionBlockMs: blockMs, transactionIdleMs: idleMs } = writes.settings;
      done({ kind: 'opened', id, blockMs, idleMs, totalMs: transaction.totalMs });
    };
    if (concurrency === 'replayed') {
      const transaction = open();
      this.#budget.count(transaction);
      reply(transaction);
      return;
    }
    const request = { ...this.#beginRequestOf(step, record), attempt: step.attempt };
    const onBegun = (failure?: WriteRefusal): void => {
      if (failure !== undefined) done(failure);
      else reply(Object.assign(open(), { holdsWriter: true }));
    };
    writes.sequencer.hold(request, onBegun, (reason) => this.#onLost(id, reason));
  }

  /** Also ends the earlier attempts at this BEGIN. */
  #objectionTo({
    user,
    attempt,
    concurrency,
  }: OpenTransaction['opening']): WriteRefusal | undefined {
    const order = attempt && this.#attempts.orderOf(user, attempt);
    if (order === 'late') return superseded;
    if (order === 'repeat') {
      const isEarlier = (other: Pick<BeginRequest, 'user' | 'attempt'>): boolean =>
        other.user === user && other.attempt?.key === attempt?.key;
      this.#writes.sequencer.cancelHolds(isEarlier, superseded);
      this.#endAll(({ opening }) => isEarlier(opening), superseded);
    }
    return concurrency === 'replayed' && !this.#budget.admits(user) ? tooManyOpen : undefined;
  }

  #beginRequestOf(
    step: OpenTransaction['opening'] | RunStep,
    transaction: BeginRequest['transaction'],
  ): BeginRequest {
    const queued = this.#writes.queuedOf(step, { long: true });
    return { kind: 'begin', transaction, pausesMs: step.userTimeoutMs, ...queued };
  }

  #run(transaction: OpenTransaction, step: RunStep, done: ReplyCallback): void {
    // A step that ran since `inspect` may have changed the schema for which this was authorized.
    if (step.revision !== undefined && step.revision !== transaction.revision) {
      done(stepInProgress);
      return;
    }
    const { length } = step.command;
    if (step.isBulk === true && length > bulkStepBytesMax) {
      done(bulkStepTooLarge);
      return;
    }
    transaction.beginStep(step);
    // Each replay sends the step again, and a message without `undefined` is encoded faster.
    const { isBulk = false } = step;
    // In the queue, a view would keep the whole chunk in memory that it came in.
    const command = transaction.holdsWriter ? step.command : Buffer.from(step.command);
    // A replay compares results, and times would differ in each.
    const render = transaction.holdsWriter ? step.render : step.render & ~renderBits.timings;
    // The node decodes a step to put in its rowids, which must not block it for long.
    const rowids = length > bulkStepBytesMax ? [] : (step.rowids ?? []);
    const request: StepRequest = {
      kind: 'step',
      transaction: transaction.record,
      step: { command, render, isBulk, rowids },
      term: transaction.term,
      ...this.#writes.queuedOf(step, { ...step, long: transaction.long }),
    };
    const onReply = (reply: StepReply): void => {
      transaction.pending = undefined;
      if (reply.kind === 'needs-writer' && this.#isOpen(transaction))
        this.#takeWriter(transaction, step, request, onReply);
      else done(this.#endStep(transaction, request, reply));
    };
    const { sequencer } = this.#writes;
    if (transaction.holdsWriter) sequencer.runHeld(request, onReply);
    else if (step.long || !this.#budget.fits(transaction, length))
      this.#takeWriter(transaction, step, request, onReply);
    else {
      this.#budget.count(transaction, length);
      transaction.pending = request;
      sequencer.submitStep(request, onReply);
    }
  }

  /** Lets a concurrent transaction wait for the writer, which replays it a last time. */
  #takeWriter(
    transaction: OpenTransaction,
    step: RunStep,
    request: StepRequest,
    onReply: (reply: StepReply) => void,
  ): void {
    const { sequencer } = this.#writes;
    const { id, record, term } = transaction;
    const begin = { ...this.#beginRequestOf(step, record), term, waitingStep: request.step };
    const onBegun = (failure?: WriteRefusal): void => {
      if (failure !== undefined) {
        onReply(failure);
        return;
      }
      transaction.pending = undefined;
      transaction.holdsWriter = true;
      this.#budget.release(transaction);
      this.concurrentCounts.fallbacks += 1;
      sequencer.runHeld(request, onReply);
    };
    transaction.pending = begin;
    sequencer.hold(begin, onBegun, (reason) => this.#onLost(id, reason));
  }

  #endStep(
    transaction: OpenTransaction,
    { step }: StepRequest,
    reply: StepReply,
  ): TransactionReply {
    if (reply.kind === 'refused') {
      // The sequencer has ended a transaction that holds the writer, unless the step never began.
      // If it has only just taken the writer, that has not got its earlier steps then.
      const needsReplay = transaction.record.replayed.length > 0;
      if (!transaction.holdsWriter || needsReplay) this.#end(transaction, reply);
      this.#awaitNextStep(transaction);
      return stepRefusalFrom(reply);
    }
    if (!transaction.holdsWriter && !this.#isOpen(transaction))
      return rollbackReply(
        this.#reasons.get(transaction.user)?.get(transaction.id) ?? noSuchTransaction,
      );
    invariant(reply.kind !== 'needs-writer', 'an open transaction takes the writer if it must');
    if (reply.kind === 'stale') {
      this.#awaitNextStep(transaction);
      return { kind: 'schema-changed', schemaIndex: reply.schemaIndex };
    }
    if (reply.rolledBack) this.#onLost(transaction.id, rolledBackBySqlite);
    const open = this.#isOpen(transaction);
    if (open) transaction.record.add(step, reply);
    if (open && reply.kind === 'tried') {
      transaction.replayMs.latest = reply.cpuMs;
      transaction.replayMs.total += reply.cpuMs;
      this.#budget.count(transaction);
    }
    transaction.prefix = reply.schemaPrefix;
    this.#awaitNextStep(transaction);
    return { kind: 'ran', json: reply.json, open, costs: reply.costs };
  }

  #isOpen(transaction: OpenTransaction): boolean {
    return this.#open.has(transaction.id);
  }

  #awaitNextStep(transaction: OpenTransaction): void {
    if (this.#isOpen(transaction)) transaction.beginPause((why) => this.#end(transaction, why));
  }

  #commit(transaction: OpenTransaction, step: StepOf<'commit'>, done: ReplyCallback): void {
    const { record, holdsWriter, term, userTimeoutMs = 0 } = transaction;
    const committers = [done];
    transaction.committers = committers;
    transaction.credentials.add(step.credential ?? '');
    transaction.endPause();
    const reply = (result: TransactionReply): void => {
      if (result.kind === 'refused' && result.code === 'transaction_conflict')
        this.#onLost(transaction.id, result);
      else {
        this.#close(transaction);
        this.resultCounts[result.kind === 'committed' ? 'committed' : 'lost'] += 1;
        if (result.kind === 'committed' && !holdsWriter) this.concurrentCounts.committed += 1;
      }
      for (const committer of committers) committer(result);
    };
    // Its results were all true at its last step, and it has nothing to store.
    if (!holdsWriter && !record.hasWritten && step.key === '') {
      reply({ kind: 'committed' });
      return;
    }
    const timeouts: WriteTimeouts = holdsWriter ? { long: true } : { long: false, userTimeoutMs };
    const request: CommitRequest = {
      kind: 'commit',
      transaction: record,
      idempotency: idempotencyOf(step),
      term,
      ...this.#writes.queuedOf(step, timeouts),
    };
    const respond = (outcome: WriteReply): void => reply(commitReplyFrom(outcome));
    if (holdsWriter) this.#writes.sequencer.commitHeld(request, respond);
    else {
      transaction.pending = request;
      this.#writes.sequencer.submit(request, respond);
    }
  }

  /**
   * Looks up whether a transaction was committed. A plain read could say no while an earlier
   * leader's entry is still on its way. The lookup is therefore itself a log entry: once that is
   * applied, no commit of an earlier leader can follow.
   */
  #lookUp(step: StepOf<'commit'>, done: ReplyCallback): void {
    const { id, user, requestId, deadlineMs } = step;
    const command = encodeCommand({
      texts: [],
      statements: [],
      transaction: true,
      changesSchema: false,
      schemaIndex: 0,
      user,
      requestId,
      interactive: { id, timeMs: 0, seed: new Uint8Array(16) },
      idempotency: idempotencyOf(step),
    });
    const lookup = { user, requestId, deadlineMs, command, render: renderBits.wanted, long: true };
    this.#writes.sequencer.submit(this.#writes.requestOf(lookup), (reply) => {
      // The refusal's `applied: no` is about the lookup, but the client would take it to be about
      // the transaction. It stays only where it makes the API server ask the next leader.
      const isUnknown = reply.kind === 'refused' && !leadershipCodes.has(reply.code);
      done(isUnknown ? { ...reply, applied: 'unknown' } : commitReplyFrom(reply));
    });
  }

  #endAll(matches: (transaction: OpenTransaction) => boolean, reason: WriteRefusal): void {
    for (const transaction of this.#uncommitted.filter(matches)) this.#end(transaction, reason);
  }

  /** Rolls back a transaction whose commit has not begun. */
  #end(transaction: OpenTransaction, reason: WriteRefusal): void {
    const { sequencer } = this.#writes;
    if (!this.#isOpen(transaction)) return;
    if (transaction.holdsWriter) {
      sequencer.rollBackHeld(reason);
      return;
    }
    this.#onLost(transaction.id, reason);
    if (transaction.pending !== undefined) sequencer.withdraw(transaction.pending, reason);
  }

  /** Called for every end but a commit. Harmless for a transaction that is not open. */
  #onLost(id: string, reason: WriteRefusal): void {
    const transaction = this.#open.get(id);
    if (transaction === undefined) return;
    const result = resultLabelOf(reason);
    if (result === 'expired' || result === 'killed') {
      const { requestId } = transaction.opening;
      const fields = { ...transaction.listed, requestId, reason: reason.message };
      this.#log.warn(fields, `transaction ${result}`);
    }
    this.#close(transaction, result === 'expired');
    this.resultCounts[result === 'expired' && !transaction.holdsWriter ? 'abandoned' : result] += 1;
    const { user } = transaction;
    const reasons = this.#reasons.get(user) ?? new LRUCache({ max: reasonsMax });
    this.#reasons.set(user, reasons.set(id, reason));
  }

  /** Forgets a transaction, and records for how long it kept the writer idle. */
  #close(transaction: OpenTransaction, hasExpired = false): void {
    const { id, user, lastStatement } = transaction;
    transaction.endPause();
    this.#open.delete(id);
    this.#tokens.close(id);
    this.#budget.release(transaction);
    if (!transaction.holdsWriter) return;
    const totalMs = transaction.heldIdleMs;
    const cost = { calls: 1, errors: Number(hasExpired), rows: 0, totalMs, longestMs: totalMs };
    const text = hasExpired ? expiredAfter(lastStatement) : idleInTransaction;
    this.statistics.add(user, text, cost, totalMs);
  }
}

/** The digest covers the id, so reusing a key for another transaction is detected. */
const idempotencyOf = ({ id, key }: StepOf<'commit'>): Idempotency | undefined => {
  if (key === '') return undefined;
  return { key, digest: createHash('sha256').update(`transaction ${id}`).digest(), render: 0 };
};
