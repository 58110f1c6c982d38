// The sequencer decides what the writer does. On the leader a write is executed first, in an open
// SQLite transaction, and proposed only when it has finished. COMMIT follows Raft's commit. A write
// that hangs therefore never enters the log. See "A write" in docs/internals/architecture.md.
//
//   following -> executing -> replicating -> following
//       |            ^
//       +-> holding -+
//
// A *held* transaction is an interactive one that writes: its client has the writer to itself, and
// sends statements in *steps*, which become one entry at the commit. The steps and the commit of a
// *concurrent* transaction hold nothing, and are requests of a batch.
//
// The writer serves its calls in order, so the next batch may follow COMMIT without waiting for its
// reply. It still runs on committed data only.
//
// There is one recovery path. Whatever goes wrong, the open transaction is rolled back or dies with
// its process, the state returns to `following`, and committed entries are applied from the log.
//
// This module has no I/O and no clock of its own, so the simulator runs it.

import { invariant } from '#base/invariant.ts';
import type { EntryId } from '#db/writer/state-machine.ts';
import { type CommandKind, commandKindOf } from '#protocol/command-kind.ts';
import type { Outcome } from '#protocol/outcome.ts';
import {
  backendRefusalOf,
  notLeader,
  type Respond,
  refused,
  type WriteRefusal,
} from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';
import { BacklogTurn } from './backlog-turn.ts';
import { Barriers } from './barriers.ts';
import {
  type BatchedWrite,
  beginsHold,
  FairQueue,
  isOverdue,
  isStep,
  type PendingBegin,
  type PendingEntry,
  type PendingStep,
  type PendingWrite,
} from './fair-queue.ts';
import { HeldTransaction } from './held-transaction.ts';
import { type EntryOutcome, ProposedWrites } from './proposed-writes.ts';
import { RunningBatch } from './running-batch.ts';
import type {
  BatchDone,
  BeginRequest,
  CommitRequest,
  SequencedBatch,
  SequencedResult,
  SequencedWriter,
  StepRequest,
  WriterRequest,
} from './writer-requests.ts';

export interface SequencerOptions {
  readonly raft: Pick<Raft, 'softState' | 'lastIndex' | 'proposeAll' | 'proposeBarrier'>;
  readonly writer: SequencedWriter;
  readonly clock: { monotonicMs(): number };
  /** Asks for `advance` to be called soon, and for Raft's output to be processed after it. */
  readonly wake: () => void;
  /** Equal for requests with the same SQL and values. */
  readonly fingerprint: (request: WriterRequest) => string;
  /** `db.writeMemoryBytes`. */
  readonly residentBytesMax: number;
  /**
   * `db.transactionBlockMs`: how long a held transaction may keep other writes waiting
   * in one pause between its steps, and in all of them unless its work has earned more.
   */
  readonly blockMsMax: number;
}

/** No transaction is open. A leader whose log is fully applied may begin one. */
interface Following {
  readonly kind: 'following';
}

/** The batch is in the log, and its transaction is open. */
interface Replicating {
  readonly kind: 'replicating';
  readonly term: number;
  readonly lastIndex: number;
  readonly entries: readonly Entry[];
  /** The next batch or BEGIN waits for the reply to this COMMIT, instead of following it. */
  readonly commitsAlone: boolean;
}

type State = Following | RunningBatch | HeldTransaction | Replicating;

const following: Following = { kind: 'following' };
const expiryIntervalMs = 100;
/** Sampling the writer costs more than a small write, and most batches end within this time. */
const unwatchedMs = 5;
/** A deposed leader lets a request finish within this time, which is cheaper than a new writer. */
const deposedGraceMs = 100;

/** Whether the time from proposing a command to applying it counts against its user's share. */
const chargedUntilApplied: Readonly<Record<CommandKind, boolean>> = {
  sql: false,
  'load-step': false,
  maintenance: true,
};

/**
 * Whether its COMMIT reloads the schema, loads data or does maintenance. That time would count
 * against the limit of a request that is sent behind it.
 */
const hasLongCommit = ({ write, outcome }: ExecutedWrite): boolean =>
  write.request.long === true || outcome === undefined;

const queueFull = refused('queue_full', 'too many writes are waiting; try again');
const waitedTooLong = refused('timeout', 'the writer was busy for too long; try again');
const writerDied = refused('not_ready', 'the writer process of the leader exited; try again');
export const rolledBackBySqlite = refused(
  'transaction_ended',
  'one of its statements caused a ROLLBACK',
);
const crashedTwice = refused(
  'statement_too_expensive',
  'the writer process died twice while executing this write, probably for lack of memory; split it',
);

export class Sequencer {
  readonly #options: SequencerOptions;
  readonly #raft: SequencerOptions['raft'];
  readonly #writer: SequencedWriter;
  readonly #queue: FairQueue;
  readonly #proposed = new ProposedWrites();
  readonly #backlogTurn = new BacklogTurn();
  readonly #barriers = new Barriers(this.#proposed);
  /** Steps have filled the last batch, so the writes that they displaced run before newer steps. */
  #stepsGiveWay = false;
  #state: State = following;
  /** The last entry in the database. Undefined while there is no writer. */
  #appliedIndex: number | undefined;
  /** The last entry of a COMMIT that the next batch may follow, until the writer confirms it. */
  #committingIndex: number | undefined;
  #commitIndex = logIndex(0);
  #nextTicket = 1;
  #startedCount = 0;
  #lastExpiryMs = 0;
  /** The user whose request killed the last writer is also charged for the restart. */
  #recovery: { readonly user: string; readonly sinceMs: number } | undefined;
  /** A VACUUM or scheduled ANALYZE that is in the log. It does its work when it is applied. */
  #maintenance: { readonly sinceMs: number } | undefined;
  #pausedSinceMs: number | undefined;

  constructor(options: SequencerOptions) {
    this.#options = options;
    this.#raft = options.raft;
    this.#writer = options.writer;
    this.#queue = new FairQueue(options.fingerprint);
  }

  get state(): State['kind'] {
    return this.#state.kind;
  }

  /** The number of pending requests, including the held transaction. At 0, `tick` is a no-op. */
  get size(): number {
    const state = this.#state;
    let activeCount = 0;
    if (state.kind === 'executing') activeCount = state.writes.length;
    else if (state.kind !== 'following') activeCount = 1;
    return this.#queue.size + this.#barriers.size + this.#proposed.size + activeCount;
  }

  /** The request that the writer was executing at the last tick. */
  get running(): WriterRequest | undefined {
    const state = this.#state;
    if (state.kind === 'holding') return state.call?.request;
    return state.kind === 'executing' ? state.running?.request : undefined;
  }

  /** The requests that wait for the writer: in the queue, or in a batch with a slow request. */
  get waiting(): readonly WriterRequest[] {
    const state = this.#state;
    const batch = state.kind === 'executing' && state.running !== undefined ? state.writes : [];
    return [...batch, ...this.#queue.writes]
      .map(({ request }) => request)
      .filter((request) => request !== this.running);
  }

  /** Whether the writer has been sent a batch or a step, and has not replied. */
  get isExecuting(): boolean {
    const state = this.#state;
    return state.kind === 'executing' || (state.kind === 'holding' && state.call !== undefined);
  }

  /** The number of batches and steps that the writer has been sent. */
  get startedCount(): number {
    return this.#startedCount;
  }

  /** After `pause`: the open transaction has ended, or has had `blockMsMax` of wall time. */
  get mayTransfer(): boolean {
    return this.#state === following || this.#pausedMs >= this.#options.blockMsMax;
  }

  /**
   * Begins no further write until `resume`, because a transfer of leadership would roll it back.
   * The pause does not count against the deadlines of the writes that wait.
   */
  pause(): void {
    this.#pausedSinceMs = this.#now();
  }

  resume(): void {
    this.#pausedSinceMs = undefined;
    this.#options.wake();
  }

  /**
   * Queues a write, or the commit of a concurrent transaction. `respond` is called after this
   * node's COMMIT, or with a refusal.
   */
  submit(request: PendingEntry['request'], respond: Respond): void {
    this.#enqueue({ request, respond, queuedMs: this.#now() });
  }

  /** Queues a step of a concurrent transaction. It runs on committed data, and is never logged. */
  submitStep(request: StepRequest, respond: PendingStep['respond']): void {
    this.#enqueue({ request, respond, queuedMs: this.#now() });
  }

  /** For a strong read: responds when an entry proposed after this call has been applied. */
  submitBarrier(respond: Respond): void {
    if (!this.#barriers.push(respond)) respond(queueFull);
    this.#options.wake();
  }

  /**
   * Queues the start of a held transaction. Unless `respond` gets a refusal, the caller then holds
   * the writer until it calls `commitHeld` or `onLost` is called. It sends one step at a time.
   */
  hold(
    request: BeginRequest,
    respond: PendingBegin['respond'],
    onLost: PendingBegin['onLost'],
  ): void {
    this.#enqueue({ request, respond, onLost, queuedMs: this.#now() });
  }

  /** Executes statements in the held transaction. Their limit applies to all its steps together. */
  runHeld(request: StepRequest, respond: PendingStep['respond']): void {
    const state = this.#requireIdleHold();
    const blocked = this.#queue.blocked(request, this.#now());
    if (blocked !== undefined) {
      respond(blocked);
      return;
    }
    state.beginStep({ request, respond, queuedMs: this.#now() });
    this.#startedCount += 1;
    this.#writer.run(request, (reply) => {
      if (this.#state !== state) return;
      const rolledBack = 'rolledBack' in reply && reply.rolledBack ? rolledBackBySqlite : undefined;
      respond(this.#endCall(state, reply.kind === 'refused' ? reply : rolledBack) ?? reply);
    });
  }

  /** Proposes the held transaction as one entry. This ends it, whatever the reply. */
  commitHeld(request: CommitRequest, respond: Respond): void {
    const state = this.#requireIdleHold();
    const nowMs = this.#now();
    this.#queue.charge(request.user, nowMs - state.sinceMs, nowMs);
    const write = { request, respond, queuedMs: nowMs };
    this.#writer.finish(...this.#startBatch([write], state.term, state.baseIndex, 'held'));
  }

  /** Rolls the held transaction back, killing a step that runs. Its `onLost` gets `reason`. */
  rollBackHeld(reason: WriteRefusal): void {
    const state = this.#state;
    invariant(state.kind === 'holding', 'only the transaction that holds the writer may roll back');
    if (state.call === undefined) this.#writer.rollback();
    else this.#killWriter(state.call.request, reason);
    this.#endHold(state, reason);
  }

  /**
   * Refuses a request that is not in the log yet, killing it if it runs. False if there is none.
   */
  cancel(requestId: string, reason: WriteRefusal): boolean {
    return this.#cancel(({ request }) => request.requestId === requestId, reason);
  }

  /**
   * The same for a request of a concurrent transaction that has ended. A step of a running batch
   * changes nothing, so it is not worth a new writer unless it is slow. It then gets its reply.
   */
  withdraw(request: WriterRequest, reason: WriteRefusal): void {
    const isHarmless = request.kind === 'step' && request !== this.running;
    const matches = (write: PendingWrite): boolean => write.request === request;
    if (isHarmless) this.#refuseQueued(matches, reason);
    else this.#cancel(matches, reason);
  }

  /** Ends the held transactions whose first request matches, whether they wait or have begun. */
  cancelHolds(matches: (request: BeginRequest) => boolean, reason: WriteRefusal): void {
    this.#refuseQueued((write) => beginsHold(write) && matches(write.request), reason);
    const state = this.#state;
    if (state.kind === 'holding' && matches(state.holder.request)) this.rollBackHeld(reason);
  }

  /**
   * The applied index that a read at `index` has to wait for. Entries that are appended while a
   * write executes cannot be applied until it ends, so one slow write would stop all reads. They
   * change no data, so a read can do without them.
   */
  readableIndex(index: number): number {
    const state = this.#state;
    const unproposed = state.kind === 'executing' || state.kind === 'holding';
    return unproposed && this.#isLeaderIn(state.term) ? Math.min(index, state.baseIndex) : index;
  }

  /** `renderBits` for an entry that is applied from the log; 0 if its outcome is not needed. */
  renderOf(entry: EntryId): number {
    return this.#proposed.renderOf(entry);
  }

  /** Entries up to `index` are committed and on this node's disk (`Ready.commitIndex`). */
  committed(index: LogIndex): void {
    this.#commitIndex = index;
    this.#backlogTurn.recordCommit(this.#raft.softState.term, this.#now());
    this.#checkLeadership();
    const state = this.#state;
    if (state.kind === 'replicating' && index >= state.lastIndex) {
      this.#state = following;
      this.#queue.endTurn(this.#now());
      const isSent = this.#writer.commit(state.entries);
      if (isSent && !state.commitsAlone) this.#committingIndex = state.lastIndex;
      if (this.#queue.size > 0) this.#options.wake();
    }
    if (this.#state === following) this.#writer.applyThrough(index);
  }

  /** The writer has committed these consecutive entries to the database. */
  applied(entries: readonly EntryId[], outcomes: readonly EntryOutcome[]): void {
    // A late reply of a killed writer must not make `advance` believe that there is a writer.
    if (this.#appliedIndex !== undefined) this.#appliedIndex = entries.at(-1)?.index;
    this.#committingIndex = undefined;
    this.#proposed.applied(entries, outcomes);
    if (this.size > 0) this.#options.wake();
  }

  /** Entries up to `index` will not be applied here: a snapshot covers them, or the disk hangs. */
  outcomesUnknown(index: number): void {
    this.#proposed.giveUp(index);
  }

  /** A new writer process has opened the database, whose last entry is `last`. */
  writerReady(last: EntryId): void {
    invariant(this.#state === following, 'a transaction must not outlive its writer');
    this.#appliedIndex = last.index;
    if (this.#recovery !== undefined) {
      const nowMs = this.#now();
      this.#queue.chargeForKill(this.#recovery.user, nowMs - this.#recovery.sinceMs, nowMs);
      this.#recovery = undefined;
    }
    this.#proposed.reopened(last);
    this.#options.wake();
  }

  /** The writer process has exited. `fault` is its reported error or its crash, if any. */
  writerLost(fault?: WriteRefusal): void {
    const wasCommitting = this.#committingIndex !== undefined;
    this.#forgetWriter();
    const state = this.#state;
    if (state.kind === 'executing') {
      // A writer that died in the previous COMMIT had not reached this batch, so all of it reruns.
      const isInnocent = wasCommitting && state.origin === 'queued';
      if (isInnocent) this.#abortBatch(state, undefined, writerDied);
      else this.#blameRunningWrite(state, fault);
    } else if (state.kind === 'holding') {
      // Likewise, a fault in the previous COMMIT is not that of this transaction.
      const ownFault = wasCommitting ? undefined : fault;
      this.#chargeIfCrashed(state.call, ownFault);
      this.#endHold(state, ownFault ?? writerDied);
    } else {
      this.#follow();
    }
  }

  /** Begins the next batch if it can. Call it after `wake` and whenever Raft's role changes. */
  advance(): void {
    this.#checkLeadership();
    const { role, term } = this.#raft.softState;
    const { lastIndex } = this.#raft;
    const writerIndex = this.#committingIndex ?? this.#appliedIndex;
    if (this.#state !== following || role !== 'leader') return;
    // A write must execute on the result of the whole log, because that is the state on which the
    // followers will apply it. A new leader's log ends with an entry of its own term, so this also
    // waits until the entries of earlier leaders are committed.
    if (writerIndex !== lastIndex) return;
    const writes = this.#barriers.areOverdue ? [] : this.#takeBatch();
    // Cleared again as soon as an entry is proposed.
    this.#barriers.areOverdue = this.#barriers.size > 0;
    const [first] = writes;
    if (first === undefined) this.#proposeBarrier();
    else if (beginsHold(first)) this.#beginHold(first, term, lastIndex);
    else this.#writer.execute(...this.#startBatch(this.#stepsFirst(writes), term, lastIndex));
  }

  /** Enforces limits and deadlines. Call it every 10 ms or so. */
  tick(): void {
    const nowMs = this.#now();
    const state = this.#state;
    if (state.kind === 'executing') this.#watchBatch(state, nowMs);
    else if (state.kind === 'holding') this.#watchHold(state, nowMs);
    if (nowMs - this.#lastExpiryMs >= expiryIntervalMs) {
      this.#lastExpiryMs = nowMs;
      this.#proposed.expire(nowMs);
      const expired = this.#queue.expire(nowMs, this.#runningMs(nowMs) + this.#pausedMs);
      for (const { respond } of expired) respond(waitedTooLong);
    }
    // No event marks the end of a user's pause in the queue, so look again.
    if (this.#state === following && this.#queue.size > 0) this.#options.wake();
  }

  get #pausedMs(): number {
    return this.#pausedSinceMs === undefined ? 0 : this.#now() - this.#pausedSinceMs;
  }

  /** How long the writer has been working on its current request. */
  #runningMs(nowMs: number): number {
    const state = this.#state;
    if (state.kind === 'holding') {
      // A user with a limit of its own, as for a migration, may also pause for that long.
      const isOneWrite = (state.holder.request.pausesMs ?? 0) > this.#options.blockMsMax;
      return isOneWrite ? nowMs - state.sinceMs : state.runningMs;
    }
    if (state.kind === 'executing') return state.running === undefined ? 0 : nowMs - state.sinceMs;
    return this.#maintenance === undefined ? 0 : nowMs - this.#maintenance.sinceMs;
  }

  /**
   * Returns a `respond` that charges the user for the time until the entry is applied. Maintenance
   * does its work only then, so a user could otherwise occupy the writer with VACUUM for free.
   */
  #timeMaintenance({ request, respond }: PendingEntry): Respond {
    const sinceMs = this.#now();
    this.#maintenance = { sinceMs };
    return (reply) => {
      const nowMs = this.#now();
      this.#maintenance = undefined;
      this.#queue.charge(request.user, nowMs - sinceMs, nowMs);
      respond(reply);
    };
  }

  #enqueue(write: PendingWrite): void {
    if (this.#raft.softState.role !== 'leader') write.respond(notLeader);
    else if (this.#queue.push(write)) this.#options.wake();
    else write.respond(queueFull);
  }

  /** Returns whether there were any. */
  #refuseQueued(matches: (write: PendingWrite) => boolean, reason: WriteRefusal): boolean {
    const queued = this.#queue.remove(matches);
    for (const { respond } of queued) respond(reason);
    return queued.length > 0;
  }

  #cancel(matches: (write: PendingWrite) => boolean, reason: WriteRefusal): boolean {
    const wasQueued = this.#refuseQueued(matches, reason);
    const state = this.#state;
    if (state.kind === 'holding' && state.call !== undefined && matches(state.call)) {
      this.rollBackHeld(reason);
      return true;
    }
    const write = state.kind === 'executing' ? state.writes.find(matches) : undefined;
    if (state.kind !== 'executing' || write === undefined) return wasQueued;
    this.#killWriter(write.request, reason);
    this.#abortBatch(state, write, reason);
    return true;
  }

  #takeBatch(): readonly PendingWrite[] {
    if (this.#queue.size === 0 || this.#pausedSinceMs !== undefined) return [];
    const nowMs = this.#now();
    const holds = this.#backlogTurn.isRunning(nowMs) ? this.#queue.remove(beginsHold) : undefined;
    const batch = this.#queue.takeBatch(nowMs);
    if (holds !== undefined) this.#queue.putBack(holds);
    return batch.filter((write) => {
      const refusal = this.#objectionTo(write, nowMs);
      if (refusal !== undefined) write.respond(refusal);
      return refusal === undefined;
    });
  }

  #objectionTo(write: PendingWrite, nowMs: number): WriteRefusal | undefined {
    const { term } = write.request;
    if (term !== undefined && !this.#isLeaderIn(term)) return notLeader;
    return isOverdue(write, nowMs) ? waitedTooLong : this.#queue.blocked(write.request, nowMs);
  }

  /** A step must not see the entries of its batch, which Raft may never commit. */
  #stepsFirst(batch: readonly PendingWrite[]): readonly BatchedWrite[] {
    const steps = batch.filter(isStep);
    const entries = batch.filter(
      (write): write is PendingEntry => !isStep(write) && !beginsHold(write),
    );
    if (!this.#stepsGiveWay || entries.length === 0) return [...steps, ...entries];
    this.#queue.putBack(steps);
    return entries;
  }

  /** Returns the arguments for the writer. */
  #startBatch<Write extends BatchedWrite>(
    writes: readonly Write[],
    term: number,
    baseIndex: number,
    origin: RunningBatch['origin'] = 'queued',
  ): [SequencedBatch<Write['request']>, BatchDone] {
    const firstTicket = this.#nextTicket;
    this.#nextTicket += writes.length;
    this.#startedCount += 1;
    const start = { term, baseIndex, firstTicket, origin };
    const state = new RunningBatch(writes, start, this.#now(), this.#options.residentBytesMax);
    this.#state = state;
    const requests = writes.map(({ request }) => request);
    const done: BatchDone = (results) => {
      // The batch may have been aborted while this reply was on its way.
      if (this.#state === state) this.#onExecuted(state, results);
    };
    return [{ term, firstIndex: baseIndex + 1, firstTicket, requests }, done];
  }

  #onExecuted(state: RunningBatch, results: readonly SequencedResult[]): void {
    const { term, writes } = state;
    if (!this.#isLeaderIn(term)) {
      this.#rollBack();
      for (const { respond } of writes) respond(notLeader);
      return;
    }
    // Configuration entries and content checks do not wait for the writer, so one may have taken an
    // index that this batch was executed for. Its transaction would then commit a wrong position.
    const displaced = this.#raft.lastIndex !== state.baseIndex;
    // A request that `takeWaitingIfOverdue` has removed must not be proposed, even if it has run.
    const ranRemovedWrite = results.length > writes.length;
    if ((displaced || ranRemovedWrite) && state.origin === 'queued') {
      this.#queue.putBack(writes);
      this.#rollBack();
      return;
    }
    // The writer may end a batch early.
    const unbegun = writes.slice(results.length);
    this.#queue.putBack(unbegun);
    this.#stepsGiveWay = results.at(-1)?.kind === 'step' && !unbegun.every(isStep);
    const { finished, replies } = this.#account(writes, results);
    // Without an entry the writer is idle already.
    if (finished.length === 0) this.#follow();
    else this.#replicate(state, finished, displaced);
    // A reply can make its transaction call the sequencer, which must have left this batch by then.
    for (const reply of replies) reply();
  }

  /** Charges the users of a batch, and separates its entries from the requests that are done. */
  #account(writes: readonly BatchedWrite[], results: readonly SequencedResult[]) {
    const nowMs = this.#now();
    const finished: ExecutedWrite[] = [];
    const replies: (() => void)[] = [];
    /** Replays are charged in sum, because each may be too short to count. */
    const replayMs = new Map<string, number>();
    for (const [offset, result] of results.entries()) {
      const write = writes[offset];
      invariant(write !== undefined, 'the writer must execute only the requests it was sent');
      const { kind, user } = write.request;
      if (kind === 'write') this.#queue.charge(user, result.wallMs, nowMs);
      else replayMs.set(user, (replayMs.get(user) ?? 0) + result.wallMs);
      if (isStep(write)) {
        invariant(result.kind === 'step', 'a step is never logged');
        replies.push(() => write.respond(result.reply));
      } else if (result.kind === 'unlogged') replies.push(() => write.respond(result.reply));
      else if (result.kind === 'entry') finished.push({ write, ...result });
    }
    for (const [user, wallMs] of replayMs) this.#queue.charge(user, wallMs, nowMs);
    return { finished, replies };
  }

  #replicate(state: RunningBatch, finished: readonly ExecutedWrite[], displaced: boolean): void {
    const { term } = state;
    const entries = this.#propose(finished);
    const { lastIndex } = this.#raft;
    // Following the COMMIT of a held transaction would be safe, but it lowers the rate of an
    // application's transactions (`npm run bench -- application`).
    const commitsAlone = state.origin === 'held' || finished.some(hasLongCommit);
    // A held transaction cannot return to the queue, so it was proposed even if displaced.
    // It is then applied from the log, with the same effect: the entries between changed no data.
    if (entries.length === 0 || displaced) this.#rollBack();
    else this.#state = { kind: 'replicating', term, lastIndex, entries, commitsAlone };
  }

  /** Appends all of the entries, or none and refuses their requests. */
  #propose(finished: readonly ExecutedWrite[]): readonly Entry[] {
    const proposed = this.#raft.proposeAll(finished.map(({ data }) => data));
    this.#options.wake();
    if (proposed.kind === 'refused') {
      for (const { write } of finished) write.respond(backendRefusalOf(proposed.refusal));
      return [];
    }
    const { term } = proposed;
    const nowMs = this.#now();
    const entries = finished.map(({ write, data, outcome }, offset): Entry => {
      const { request } = write;
      const isWrite = request.kind === 'write';
      const isTimed = isWrite && chargedUntilApplied[commandKindOf(request.command)];
      const respond = isTimed ? this.#timeMaintenance(write) : write.respond;
      const index = logIndex(proposed.index + offset);
      const expiresMs = nowMs + request.deadlineMs;
      const render = isWrite ? request.render : 0;
      this.#proposed.add({ index, term, respond, outcome, render, expiresMs });
      return { index, term, kind: 'command', data };
    });
    this.#barriers.attach(proposed, nowMs);
    return entries;
  }

  #proposeBarrier(): void {
    if (this.#barriers.size === 0) return;
    const proposed = this.#raft.proposeBarrier();
    if (proposed.kind === 'accepted') this.#barriers.attach(proposed, this.#now());
    else this.#barriers.refuse(backendRefusalOf(proposed.refusal));
  }

  #watchBatch(state: RunningBatch, nowMs: number): void {
    if (nowMs - state.sinceMs < unwatchedMs) return;
    let reason = state.observe(this.#writer.usage(), nowMs);
    const wallMs = nowMs - state.sinceMs;
    if (wallMs >= expiryIntervalMs) this.#queue.putBack(state.takeWaitingIfOverdue(nowMs));
    if (!this.#isLeaderIn(state.term) && wallMs > deposedGraceMs) reason ??= notLeader;
    if (reason === undefined) return;
    this.#killWriter(state.culprit.request, reason);
    this.#abortBatch(state, state.culprit, reason);
  }

  /** Aborts a batch during which the writer died, and decides whether its request is refused. */
  #blameRunningWrite(state: RunningBatch, fault: WriteRefusal | undefined): void {
    const write = state.findRunning(this.#writer.usage());
    this.#chargeIfCrashed(write, fault);
    if (fault !== undefined || state.origin === 'held') {
      this.#abortBatch(state, write ?? state.writes[0], fault ?? writerDied);
    } else if (write?.crashed === true) {
      this.#chargeForRestart(write.request);
      this.#abortBatch(state, write, crashedTwice);
    } else {
      // A SIGKILL may have an external cause, so the request runs again. It does so only once, or a
      // write that exhausts the machine's memory would end one writer after another.
      if (write !== undefined) write.crashed = true;
      this.#abortBatch(state, undefined, writerDied);
    }
  }

  /** A crash in native code has this error code. Other faults, as of the disk, are not a user's. */
  #chargeIfCrashed(write: PendingWrite | undefined, fault: WriteRefusal | undefined): void {
    if (write === undefined || fault?.code !== 'statement_too_expensive') return;
    this.#chargeForRestart(write.request);
  }

  /** The charge is made in `writerReady`, when the duration is known. */
  #chargeForRestart({ user }: WriterRequest): void {
    this.#recovery = { user, sinceMs: this.#now() };
  }

  /** Handles a batch lost with the writer: refuses `culprit` and requeues the other requests. */
  #abortBatch(state: RunningBatch, culprit: PendingWrite | undefined, reason: WriteRefusal): void {
    const nowMs = this.#now();
    this.#queue.putBack(state.writes.filter((write) => write !== culprit));
    if (state.running !== undefined) {
      this.#queue.charge(state.running.request.user, nowMs - state.sinceMs, nowMs);
    }
    this.#follow();
    // The commit of a held transaction has no SQL of its own that could be blocked.
    if (culprit !== undefined && state.origin === 'queued') {
      this.#blockIfExpensive(culprit.request, reason);
    }
    culprit?.respond(reason);
  }

  #blockIfExpensive(request: WriterRequest, { code, message }: WriteRefusal): void {
    if (code === 'statement_too_expensive') this.#queue.block(request, message, this.#now());
  }

  #forgetWriter(): void {
    this.#appliedIndex = undefined;
    this.#committingIndex = undefined;
  }

  #killWriter(request: WriterRequest, reason: WriteRefusal): void {
    this.#forgetWriter();
    this.#chargeForRestart(request);
    this.#writer.kill(request, reason);
  }

  #beginHold(holder: PendingBegin, term: number, baseIndex: number): void {
    const { residentBytesMax } = this.#options;
    const state = new HeldTransaction(holder, { term, baseIndex }, this.#now(), residentBytesMax);
    this.#state = state;
    this.#startedCount += 1;
    this.#writer.begin(holder.request, () => {
      if (this.#state === state) holder.respond(this.#endCall(state));
    });
  }

  #requireIdleHold(): HeldTransaction {
    const state = this.#state;
    invariant(
      state.kind === 'holding' && state.call === undefined,
      'a transaction must run one step at a time',
    );
    return state;
  }

  /**
   * Takes note that the writer has replied. Returns a refusal if this node was deposed meanwhile.
   *
   * @param lost why the reply ends the transaction, if it does
   */
  #endCall(state: HeldTransaction, lost?: WriteRefusal): WriteRefusal | undefined {
    state.call = undefined;
    const deposed = this.#isLeaderIn(state.term) ? undefined : notLeader;
    const reason = deposed ?? lost;
    if (reason !== undefined) this.rollBackHeld(reason);
    return deposed;
  }

  #watchHold(state: HeldTransaction, nowMs: number): void {
    const othersWait = this.#queue.size > 0 || this.#barriers.size > 0;
    state.tick(nowMs, othersWait);
    if (state.call !== undefined) {
      this.#watchCall(state, state.call, nowMs);
      return;
    }
    const reason = othersWait ? state.checkPauses(this.#options.blockMsMax) : undefined;
    if (reason === undefined) return;
    this.#queue.deferHolds(state.holder.request.user);
    this.rollBackHeld(reason);
  }

  #watchCall(state: HeldTransaction, call: PendingBegin | PendingStep, nowMs: number): void {
    // BEGIN has waited in the queue, which is not running time.
    const callMs = nowMs - Math.max(call.queuedMs, state.sinceMs);
    if (!this.#isLeaderIn(state.term) && callMs > deposedGraceMs) {
      this.rollBackHeld(notLeader);
      return;
    }
    // The writer may still be at the previous COMMIT.
    const mayBeAtEarlierWork = call === state.holder || this.#committingIndex !== undefined;
    const reason = state.checkCall(call, mayBeAtEarlierWork ? undefined : this.#writer.usage());
    if (reason === undefined) return;
    // The limit covers all steps, so the one that crosses it may be harmless. Blocking that SQL
    // would fail the user's other transactions too.
    const isMainCost = callMs > state.runningMs / 2;
    if (isMainCost) this.#blockIfExpensive(call.request, reason);
    this.rollBackHeld(reason);
  }

  #endHold({ holder, call, sinceMs }: HeldTransaction, reason: WriteRefusal): void {
    const nowMs = this.#now();
    this.#queue.charge(holder.request.user, nowMs - sinceMs, nowMs);
    this.#follow();
    holder.onLost(reason);
    call?.respond(reason);
  }

  /**
   * After a loss of leadership, rolls the open transaction back and refuses the waiting requests.
   * The new leader may replace its entries, so a later commit index says nothing about them.
   *
   * SQL that is running could only be stopped by a kill. It is left until the writer replies, or
   * until `tick` finds that `deposedGraceMs` has passed.
   */
  #checkLeadership(): void {
    const state = this.#state;
    if (state.kind === 'replicating' && !this.#isLeaderIn(state.term)) this.#rollBack();
    const isIdleHold = state.kind === 'holding' && state.call === undefined;
    if (isIdleHold && !this.#isLeaderIn(state.term)) this.rollBackHeld(notLeader);
    if (this.#raft.softState.role === 'leader' || this.size === 0) return;
    this.#refuseQueued(() => true, notLeader);
    this.#barriers.refuse(notLeader);
  }

  #isLeaderIn(term: number): boolean {
    const { softState } = this.#raft;
    return softState.role === 'leader' && softState.term === term;
  }

  #rollBack(): void {
    this.#writer.rollback();
    this.#follow();
  }

  #follow(): void {
    this.#state = following;
    this.#queue.endTurn(this.#now());
    // Entries that were committed while the transaction was open have not been passed on yet.
    if (this.#commitIndex > 0) this.#writer.applyThrough(this.#commitIndex);
    this.#options.wake();
  }

  #now(): number {
    return this.#options.clock.monotonicMs();
  }
}

/** A request with the data of its entry. */
interface ExecutedWrite {
  readonly write: PendingEntry;
  readonly data: Uint8Array;
  readonly outcome: Outcome | undefined;
}
