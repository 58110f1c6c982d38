// The sequencer decides what the writer does. On the leader a write is executed first, in an open
// SQLite transaction, and proposed only when it has finished. COMMIT follows Raft's commit. A write
// that hangs therefore never enters the log. See "A write" in docs/internals/architecture.md.
//
//   following -> executing -> replicating -> following
//       |            ^
//       +-> holding -+
//
// A *held* transaction is an interactive one that writes: its client has the writer to itself, and
// sends statements in *steps*, which become one entry at the commit.
//
// The writer serves its calls in order, so the next batch may follow COMMIT without waiting for its
// reply. It still runs on committed data only.
//
// There is one recovery path. Whatever goes wrong, the open transaction is rolled back or dies with
// its process, the state returns to `following`, and committed entries are applied from the log.
//
// This module has no I/O and no clock of its own, so the simulator runs it.

import { invariant } from '#base/invariant.ts';
import { checkWallTime, Watchdog, type WriterUsage } from '#db/workers/writer/watchdog.ts';
import type { EntryId } from '#db/writer/state-machine.ts';
import { type CommandKind, commandKindOf } from '#protocol/command-kind.ts';
import { noResults, type Outcome } from '#protocol/outcome.ts';
import {
  backendRefusalOf,
  notLeader,
  type Respond,
  refused,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import { type Entry, type LogIndex, logIndex } from '#raft/types.ts';
import { BacklogTurn } from './backlog-turn.ts';
import {
  beginsHold,
  extendDeadline,
  FairQueue,
  isOverdue,
  type PendingWrite,
} from './fair-queue.ts';
import { type EntryOutcome, ProposedWrites } from './proposed-writes.ts';

/** Requests to execute as the entries from `firstIndex` on. */
export interface SequencedBatch {
  readonly term: number;
  readonly firstIndex: number;
  /**
   * Before it begins request `n`, the writer records `firstTicket + n` in its marker file. That
   * identifies the request if the writer hangs or dies. Tickets are never used twice, so that the
   * mark of an earlier batch blames no request of this one.
   */
  readonly firstTicket: number;
  readonly requests: readonly WriteRequest[];
}

/** The result of one request of a batch. An `unlogged` one changed nothing and has no index. */
export type SequencedResult = { readonly wallMs: number } & (
  | {
      readonly kind: 'entry';
      readonly data: Uint8Array;
      /**
       * Undefined for work done at commit (VACUUM, a load), whose outcome arrives with `applied`.
       */
      readonly outcome: Outcome | undefined;
    }
  | { readonly kind: 'unlogged'; readonly reply: WriteReply }
);

/** The reply to a step of a held transaction, and why the transaction is lost, if it is. */
export type StepDone = (reply: WriteReply, lost?: WriteRefusal) => void;

/**
 * The writer, across process restarts. Calls run in order. Callbacks are asynchronous, and are not
 * called if the process dies first.
 */
export interface SequencedWriter {
  /** Applies the log up to `index`, in this process or the next. Reports `applied`. */
  applyThrough(index: LogIndex): void;
  /** Executes at least the first request, and leaves the transaction open. */
  execute(batch: SequencedBatch, done: (results: readonly SequencedResult[]) => void): void;
  /** Opens a held transaction. */
  begin(request: WriteRequest, done: StepDone): void;
  /** Executes statements in the held transaction. */
  run(request: WriteRequest, done: StepDone): void;
  /** Turns the held transaction into an executed batch of one request. */
  finish(batch: SequencedBatch, done: (results: readonly SequencedResult[]) => void): void;
  /**
   * Commits the open transaction, which holds exactly these entries. Reports `applied`. Returns
   * false if the call is postponed, so that a later one would overtake it.
   */
  commit(entries: readonly Entry[]): boolean;
  /** Harmless if no transaction is open. */
  rollback(): void;
  /** Kills the process. `writerReady` follows for the next one. */
  kill(request: WriteRequest, reason: WriteRefusal): void;
  /** The ticket is still valid after the process has died. */
  usage(): WriterUsage;
}

export interface SequencerOptions {
  readonly raft: Pick<Raft, 'softState' | 'lastIndex' | 'proposeAll' | 'proposeBarrier'>;
  readonly writer: SequencedWriter;
  readonly clock: { monotonicMs(): number };
  /** Asks for `advance` to be called soon, and for Raft's output to be processed after it. */
  readonly wake: () => void;
  /** Equal for requests with the same SQL and values. */
  readonly fingerprint: (request: WriteRequest) => string;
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

/** The writer runs a batch; nothing of it is in the log. */
interface Executing {
  readonly kind: 'executing';
  readonly term: number;
  /** The last entry in the database when the writer begins the batch. */
  readonly baseIndex: number;
  readonly firstTicket: number;
  /** `#returnOverdue` may remove the last ones. */
  writes: readonly PendingWrite[];
  /**
   * `queued` requests can return to the queue if the batch is lost. The commit of a `held`
   * transaction cannot, because the effects of its steps are lost with it.
   */
  readonly origin: 'queued' | 'held';
  /** The request that was running at the last tick, and since when. */
  running: PendingWrite | undefined;
  sinceMs: number;
  watchdog: Watchdog;
}

/** A client holds the writer for a held transaction. */
interface Holding {
  readonly kind: 'holding';
  readonly term: number;
  readonly baseIndex: number;
  /** The request that began the transaction. */
  readonly holder: PendingWrite;
  readonly sinceMs: number;
  readonly watchdog: Watchdog;
  /** The step that the writer is running. Undefined while it waits for the client. */
  step: PendingWrite | undefined;
  lastTickMs: number;
  /** The total time of its steps. */
  runningMs: number;
  /** The total time between its steps during which other requests waited. */
  blockingMs: number;
  /** The part of that since its last step. */
  pauseMs: number;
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

type State = Following | Executing | Holding | Replicating;

const following: Following = { kind: 'following' };
const expiryIntervalMs = 100;
/** Sampling the writer costs more than a small write, and most batches end within this time. */
const unwatchedMs = 5;
const barriersMax = 16_384;
const barrierDeadlineMs = 30_000;
/** A deposed leader lets a request finish within this time, which is cheaper than a new writer. */
const deposedGraceMs = 100;
/**
 * The writer's work for a held transaction earns it pauses, up to a multiple of `blockMsMax`.
 * Sending, parsing and authorizing many rows takes several times as long as executing them, and all
 * of that happens between two steps.
 */
const earnedPauses = { msPerRunningMs: 10, blockLimitsMax: 4 };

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
  /** Strong reads. Any entry that is proposed after their arrival serves as their barrier. */
  readonly #barriers: Respond[] = [];
  /**
   * The barriers have waited for a batch that proposed nothing, so they get their own entry next. A
   * series of writes that are killed or rolled back would otherwise starve strong reads.
   */
  #barriersOverdue = false;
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
    return this.#queue.size + this.#barriers.length + this.#proposed.size + activeCount;
  }

  /** The request that the writer was executing at the last tick. */
  get running(): WriteRequest | undefined {
    const state = this.#state;
    if (state.kind === 'holding') return state.step?.request;
    return state.kind === 'executing' ? state.running?.request : undefined;
  }

  /** The requests that wait for the writer: in the queue, or in a batch with a slow request. */
  get waiting(): readonly WriteRequest[] {
    const state = this.#state;
    const batch = state.kind === 'executing' && state.running !== undefined ? state.writes : [];
    return [...batch, ...this.#queue.writes]
      .map(({ request }) => request)
      .filter((request) => request !== this.running);
  }

  /** Whether the writer has been sent a batch or a step, and has not replied. */
  get isExecuting(): boolean {
    const state = this.#state;
    return state.kind === 'executing' || (state.kind === 'holding' && state.step !== undefined);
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

  /** Queues a write. `respond` is called after this node's COMMIT, or with a refusal. */
  submit(request: WriteRequest, respond: Respond): void {
    this.#enqueue({ request, respond, queuedMs: this.#now() });
  }

  /** For a strong read: responds when an entry proposed after this call has been applied. */
  submitBarrier(respond: Respond): void {
    if (this.#barriers.length >= barriersMax) respond(queueFull);
    else this.#barriers.push(respond);
    this.#options.wake();
  }

  /**
   * Queues the start of a held transaction. Once `respond` gets an outcome, the caller
   * holds the writer until it calls `commitHeld` or `onLost` is called. It sends one step at a
   * time.
   */
  hold(request: WriteRequest, respond: Respond, onLost: (reason: WriteRefusal) => void): void {
    this.#enqueue({ request, respond, onLost, queuedMs: this.#now() });
  }

  /** Executes statements in the held transaction. Their limit applies to all its steps together. */
  runHeld(request: WriteRequest, respond: Respond): void {
    const state = this.#requireIdleHold();
    const blocked = this.#queue.blocked(request, this.#now());
    if (blocked !== undefined) {
      respond(blocked);
      return;
    }
    this.#writer.run(request, this.#beginStep(state, { request, respond, queuedMs: this.#now() }));
  }

  /** Proposes the held transaction as one entry. This ends it, whatever the reply. */
  commitHeld(request: WriteRequest, respond: Respond): void {
    const state = this.#requireIdleHold();
    const nowMs = this.#now();
    this.#queue.charge(request.user, nowMs - state.sinceMs, nowMs);
    this.#execute([{ request, respond, queuedMs: nowMs }], state.term, state.baseIndex, 'held');
  }

  /** Rolls the held transaction back, killing a step that runs. Its `onLost` gets `reason`. */
  rollBackHeld(reason: WriteRefusal): void {
    const state = this.#state;
    invariant(state.kind === 'holding', 'only the transaction that holds the writer may roll back');
    if (state.step === undefined) this.#writer.rollback();
    else this.#killWriter(state.step.request, reason);
    this.#endHold(state, reason);
  }

  /**
   * Refuses a request that is not in the log yet, killing it if it runs. False if there is none.
   */
  cancel(requestId: string, reason: WriteRefusal): boolean {
    const matches = ({ request }: PendingWrite): boolean => request.requestId === requestId;
    const queued = this.#queue.remove(matches);
    for (const { respond } of queued) respond(reason);
    const state = this.#state;
    if (state.kind === 'holding' && state.step !== undefined && matches(state.step)) {
      this.rollBackHeld(reason);
      return true;
    }
    const write = state.kind === 'executing' ? state.writes.find(matches) : undefined;
    if (state.kind !== 'executing' || write === undefined) return queued.length > 0;
    this.#killWriter(write.request, reason);
    this.#abortBatch(state, write, reason);
    return true;
  }

  /** Ends the held transactions whose first request matches, whether they wait or have begun. */
  cancelHolds(matches: (request: WriteRequest) => boolean, reason: WriteRefusal): void {
    const queued = this.#queue.remove((write) => beginsHold(write) && matches(write.request));
    for (const { respond } of queued) respond(reason);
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
      this.#chargeIfCrashed(state.step, ownFault);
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
    const writes = this.#barriersOverdue ? [] : this.#takeBatch();
    // Cleared again as soon as an entry is proposed.
    this.#barriersOverdue = this.#barriers.length > 0;
    const [first] = writes;
    if (first === undefined) this.#proposeBarrier();
    else if (beginsHold(first)) this.#beginHold(first, term, lastIndex);
    else this.#execute(writes, term, lastIndex, 'queued');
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
    if (state.kind === 'holding') return state.runningMs;
    if (state.kind === 'executing') return state.running === undefined ? 0 : nowMs - state.sinceMs;
    return this.#maintenance === undefined ? 0 : nowMs - this.#maintenance.sinceMs;
  }

  /**
   * Returns a `respond` that charges the user for the time until the entry is applied. Maintenance
   * does its work only then, so a user could otherwise occupy the writer with VACUUM for free.
   */
  #timeMaintenance({ request, respond }: PendingWrite): Respond {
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

  #takeBatch(): readonly PendingWrite[] {
    if (this.#queue.size === 0 || this.#pausedSinceMs !== undefined) return [];
    const nowMs = this.#now();
    const holds = this.#backlogTurn.isRunning(nowMs) ? this.#queue.remove(beginsHold) : undefined;
    const batch = this.#queue.takeBatch(nowMs);
    if (holds !== undefined) this.#queue.putBack(holds);
    return batch.filter((write) => {
      const refusal = isOverdue(write, nowMs)
        ? waitedTooLong
        : this.#queue.blocked(write.request, nowMs);
      if (refusal !== undefined) write.respond(refusal);
      return refusal === undefined;
    });
  }

  #execute(
    writes: readonly PendingWrite[],
    term: number,
    baseIndex: number,
    origin: Executing['origin'],
  ): void {
    const firstTicket = this.#nextTicket;
    this.#nextTicket += writes.length;
    this.#startedCount += 1;
    const state: Executing = {
      kind: 'executing',
      term,
      baseIndex,
      firstTicket,
      writes,
      origin,
      running: undefined,
      sinceMs: this.#now(),
      watchdog: new Watchdog(this.#options.residentBytesMax),
    };
    this.#state = state;
    const requests = writes.map(({ request }) => request);
    const batch = { term, firstIndex: baseIndex + 1, firstTicket, requests };
    const done = (results: readonly SequencedResult[]): void => {
      // The batch may have been aborted while this reply was on its way.
      if (this.#state === state) this.#onExecuted(state, results);
    };
    if (state.origin === 'held') this.#writer.finish(batch, done);
    else this.#writer.execute(batch, done);
  }

  #onExecuted(state: Executing, results: readonly SequencedResult[]): void {
    const { term, writes } = state;
    if (!this.#isLeaderIn(term)) {
      this.#rollBack();
      for (const { respond } of writes) respond(notLeader);
      return;
    }
    // Configuration entries and content checks do not wait for the writer, so one may have taken an
    // index that this batch was executed for. Its transaction would then commit a wrong position.
    const displaced = this.#raft.lastIndex !== state.baseIndex;
    // A request that `#returnOverdue` has removed must not be proposed, even if it has run.
    const ranRemovedWrite = results.length > writes.length;
    if ((displaced || ranRemovedWrite) && state.origin === 'queued') {
      this.#queue.putBack(writes);
      this.#rollBack();
      return;
    }
    // The writer may end a batch early.
    this.#queue.putBack(writes.slice(results.length));
    const nowMs = this.#now();
    const finished: ExecutedWrite[] = [];
    for (const [offset, result] of results.entries()) {
      const write = writes[offset];
      invariant(write !== undefined, 'the writer must execute only the requests it was sent');
      this.#queue.charge(write.request.user, result.wallMs, nowMs);
      if (result.kind === 'unlogged') write.respond(result.reply);
      else finished.push({ write, data: result.data, outcome: result.outcome });
    }
    const entries = finished.length === 0 ? [] : this.#propose(finished);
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
      const isTimed = chargedUntilApplied[commandKindOf(request.command)];
      const respond = isTimed ? this.#timeMaintenance(write) : write.respond;
      const index = logIndex(proposed.index + offset);
      const expiresMs = nowMs + request.deadlineMs;
      this.#proposed.add({ index, term, respond, outcome, render: request.render, expiresMs });
      return { index, term, kind: 'command', data };
    });
    this.#attachBarriers(proposed);
    return entries;
  }

  #proposeBarrier(): void {
    if (this.#barriers.length === 0) return;
    const proposed = this.#raft.proposeBarrier();
    if (proposed.kind === 'accepted') this.#attachBarriers(proposed);
    else this.#refuseBarriers(backendRefusalOf(proposed.refusal));
  }

  #attachBarriers({ index, term }: EntryId): void {
    this.#barriersOverdue = false;
    for (const respond of this.#barriers.splice(0)) {
      const expiresMs = this.#now() + barrierDeadlineMs;
      this.#proposed.add({ index, term, respond, outcome: noResults, render: 0, expiresMs });
    }
  }

  #refuseBarriers(reason: WriteRefusal): void {
    this.#barriersOverdue = false;
    for (const respond of this.#barriers.splice(0)) respond(reason);
  }

  /** Undefined if the writer has not begun the batch: it may be at a COMMIT or a checkpoint. */
  #findRunningWrite(state: Executing, { ticket }: WriterUsage): PendingWrite | undefined {
    return state.writes[state.origin === 'held' ? 0 : ticket - state.firstTicket];
  }

  #watchBatch(state: Executing, nowMs: number): void {
    if (nowMs - state.sinceMs < unwatchedMs) return;
    const usage = this.#writer.usage();
    const running = this.#findRunningWrite(state, usage);
    if (running !== state.running) {
      // Limits apply to each request, so one must not inherit the time of those before it.
      state.running = running;
      state.sinceMs = nowMs;
      state.watchdog = new Watchdog(this.#options.residentBytesMax);
    }
    const write = running ?? state.writes[0];
    invariant(write !== undefined, 'a batch must not be empty');
    const wallMs = nowMs - state.sinceMs;
    if (running !== undefined) {
      // After a slow request the rest of the batch returns to the queue, and must not expire there
      // because of this wait.
      for (const other of state.writes) extendDeadline(other, wallMs);
      if (wallMs >= expiryIntervalMs) this.#returnOverdue(state, running, nowMs);
    }
    // Until the writer reaches the batch, its CPU time and memory belong to earlier work.
    let reason =
      running === undefined
        ? checkWallTime(wallMs, write.request.limit)
        : state.watchdog.check(usage, wallMs, write.request.limit);
    if (!this.#isLeaderIn(state.term) && wallMs > deposedGraceMs) reason ??= notLeader;
    if (reason === undefined) return;
    this.#killWriter(write.request, reason);
    this.#abortBatch(state, write, reason);
  }

  /**
   * The writer ends a batch after a slow request, so those behind it are only waiting. If one of
   * them is overdue, they return to the queue at once, where that one gets its refusal in time.
   */
  #returnOverdue(state: Executing, slow: PendingWrite, nowMs: number): void {
    const begunCount = state.writes.indexOf(slow) + 1;
    const waiting = state.writes.slice(begunCount);
    if (!waiting.some((write) => isOverdue(write, nowMs))) return;
    state.writes = state.writes.slice(0, begunCount);
    this.#queue.putBack(waiting);
  }

  /** Aborts a batch during which the writer died, and decides whether its request is refused. */
  #blameRunningWrite(state: Executing, fault: WriteRefusal | undefined): void {
    const write = this.#findRunningWrite(state, this.#writer.usage());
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
  #chargeForRestart({ user }: WriteRequest): void {
    this.#recovery = { user, sinceMs: this.#now() };
  }

  /** Handles a batch lost with the writer: refuses `culprit` and requeues the other requests. */
  #abortBatch(state: Executing, culprit: PendingWrite | undefined, reason: WriteRefusal): void {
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

  #blockIfExpensive(request: WriteRequest, { code, message }: WriteRefusal): void {
    if (code === 'statement_too_expensive') this.#queue.block(request, message, this.#now());
  }

  #forgetWriter(): void {
    this.#appliedIndex = undefined;
    this.#committingIndex = undefined;
  }

  #killWriter(request: WriteRequest, reason: WriteRefusal): void {
    this.#forgetWriter();
    this.#chargeForRestart(request);
    this.#writer.kill(request, reason);
  }

  #beginHold(holder: PendingWrite, term: number, baseIndex: number): void {
    const nowMs = this.#now();
    const state: Holding = {
      kind: 'holding',
      term,
      baseIndex,
      holder,
      sinceMs: nowMs,
      watchdog: new Watchdog(this.#options.residentBytesMax),
      step: undefined,
      lastTickMs: nowMs,
      runningMs: 0,
      blockingMs: 0,
      pauseMs: 0,
    };
    this.#state = state;
    this.#writer.begin(holder.request, this.#beginStep(state, holder));
  }

  #requireIdleHold(): Holding {
    const state = this.#state;
    invariant(
      state.kind === 'holding' && state.step === undefined,
      'a transaction must run one step at a time',
    );
    return state;
  }

  #beginStep(state: Holding, step: PendingWrite): StepDone {
    state.step = step;
    state.pauseMs = 0;
    this.#startedCount += 1;
    return (reply, lost) => {
      if (this.#state !== state) return;
      state.step = undefined;
      const deposed = this.#isLeaderIn(state.term) ? undefined : notLeader;
      const reason = deposed ?? lost;
      if (reason !== undefined) this.rollBackHeld(reason);
      step.respond(deposed ?? reply);
    };
  }

  #watchHold(state: Holding, nowMs: number): void {
    const elapsedMs = nowMs - state.lastTickMs;
    state.lastTickMs = nowMs;
    if (state.step === undefined) {
      this.#watchIdleHold(state, elapsedMs);
    } else {
      state.runningMs += elapsedMs;
      this.#watchStep(state, state.step, nowMs);
    }
  }

  #watchStep(state: Holding, step: PendingWrite, nowMs: number): void {
    const { request, queuedMs } = step;
    // BEGIN has waited in the queue, which is not running time.
    const stepMs = nowMs - Math.max(queuedMs, state.sinceMs);
    if (!this.#isLeaderIn(state.term) && stepMs > deposedGraceMs) {
      this.rollBackHeld(notLeader);
      return;
    }
    // The writer may still be at the previous COMMIT, whose CPU time and memory must not count
    // against this transaction.
    const mayBeAtEarlierWork = step === state.holder || this.#committingIndex !== undefined;
    const reason = mayBeAtEarlierWork
      ? checkWallTime(state.runningMs, request.limit)
      : state.watchdog.check(this.#writer.usage(), state.runningMs, request.limit);
    if (reason === undefined) return;
    // The limit covers all steps, so the one that crosses it may be harmless. Blocking that SQL
    // would fail the user's other transactions too.
    const isMainCost = stepMs > state.runningMs / 2;
    if (isMainCost) this.#blockIfExpensive(request, reason);
    this.rollBackHeld(reason);
  }

  /** A client's pause between two steps harms only requests that wait, so it counts only then. */
  #watchIdleHold(state: Holding, elapsedMs: number): void {
    if (this.#queue.size === 0 && this.#barriers.length === 0) return;
    state.blockingMs += elapsedMs;
    state.pauseMs += elapsedMs;
    const { blockMsMax } = this.#options;
    const { msPerRunningMs, blockLimitsMax } = earnedPauses;
    const earnedMs = Math.min(msPerRunningMs * state.runningMs, blockLimitsMax * blockMsMax);
    if (state.pauseMs <= blockMsMax && state.blockingMs <= blockMsMax + earnedMs) return;
    const limitMs = blockMsMax + (state.pauseMs > blockMsMax ? 0 : Math.floor(earnedMs));
    const message = `it kept other writes waiting for more than ${limitMs} ms (db.transactionBlockMs)`;
    this.#queue.deferHolds(state.holder.request.user);
    this.rollBackHeld(refused('timeout', message));
  }

  #endHold({ holder, step, sinceMs }: Holding, reason: WriteRefusal): void {
    const nowMs = this.#now();
    this.#queue.charge(holder.request.user, nowMs - sinceMs, nowMs);
    this.#follow();
    holder.onLost?.(reason);
    step?.respond(reason);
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
    const isIdleHold = state.kind === 'holding' && state.step === undefined;
    if (isIdleHold && !this.#isLeaderIn(state.term)) this.rollBackHeld(notLeader);
    if (this.#raft.softState.role === 'leader' || this.size === 0) return;
    for (const { respond } of this.#queue.remove(() => true)) respond(notLeader);
    this.#refuseBarriers(notLeader);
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
  readonly write: PendingWrite;
  readonly data: Uint8Array;
  readonly outcome: Outcome | undefined;
}
