// What only the leader's writer does: it executes commands that are not in the log yet, and turns
// each that finishes into a proposal, the data of an entry. Their transaction stays open until Raft
// has committed them. If Raft does not, `rollback` returns to `idle` from any state.

import { CodedError } from '#base/errors.ts';
import { invariant, unreachable } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import { batchOutcomesBytesMax } from '#base/limits.ts';
import { forgetPatterns, patternsBuildingMs } from '#db/extensions/regexp.ts';
import { hasIntactPages, pageCheckIntervalMs } from '#db/snapshot/find-damage.ts';
import { sqlErrorFrom } from '#db/sqlite/connection.ts';
import { MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { type Command, transactionStartIndex } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import {
  entryBytesMax,
  proposalOf,
  type TransactionCommit,
  type TransactionStart,
} from '#protocol/entry-data.ts';
import { outcomeBytesOf } from '#protocol/outcome.ts';
import { encodeProposal, type Proposal } from '#protocol/proposal.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { digestOf, InteractiveTransaction } from './interactive.ts';
import type { Marker } from './marker.ts';
import {
  conflict,
  keyForgotten,
  lockedByLoad,
  mixedForeignKeys,
  refusalFrom,
  refused,
  tooLarge,
  transactionEnded,
  transactionForgotten,
} from './refusals.ts';
import { RowidReservations } from './rowid-reservations.ts';
import type { EntryId, Executed, StateMachine } from './state-machine.ts';
import type {
  BatchRequest,
  BatchResult,
  CommittedEntry,
  ConcurrentCommit,
  ConcurrentStep,
  ExecutedRequest,
  HeldBegin,
  HeldFinish,
  HeldStep,
  RefusedRequest,
  StaleRequest,
  StepResult,
  TicketedRequest,
  Timed,
  TriedStep,
  WriteBatch,
} from './writer.ts';

/** A batch takes no further request after this long, or beyond this many bytes of entries. */
const batchMsMax = 20;
const batchBytesMax = 4 * 1024 * 1024;

/** The most work that the caches may save a request. A node without them has to do it. */
const cachedWorkMsMax = 250;

/** No transaction is open. */
interface Idle {
  readonly kind: 'idle';
}

/** The open transaction holds these entries, and waits for Raft to commit them. */
interface Replicating {
  readonly kind: 'replicating';
  readonly entries: readonly CommittedEntry[];
}

/** An interactive transaction has the writer to itself. */
interface Holding {
  readonly kind: 'holding';
  readonly transaction: InteractiveTransaction;
  readonly startedCpuMs: number;
}

type State = Idle | Replicating | Holding;

const idle: Idle = { kind: 'idle' };

/** The request needs a transaction of its own, so it stays for the next batch. */
const postponed = { kind: 'postponed' } as const;

type Batch = WriteBatch<BatchRequest>;

/** Executes requests ahead of the log. See `Writer` for the methods. */
export class Leader {
  readonly #machine: StateMachine;
  readonly #marker: Marker;
  readonly #clock: Clock;
  readonly #rowids: RowidReservations;
  #state: State = idle;
  #pagesCheckedMs = Number.NEGATIVE_INFINITY;

  constructor(machine: StateMachine, marker: Marker, clock: Clock) {
    this.#machine = machine;
    this.#marker = marker;
    this.#clock = clock;
    this.#rowids = new RowidReservations(machine.options.engine);
  }

  get isIdle(): boolean {
    return this.#state === idle;
  }

  /** From `idle` to `replicating`, unless no request becomes an entry. */
  execute(batch: Batch): readonly BatchResult[] {
    const { term, firstIndex, requests } = batch;
    invariant(this.isIdle, 'one batch is open at a time');
    invariant(firstIndex === this.#machine.position.index + 1, 'a batch follows the applied log');
    const deadlineMs = this.#clock.monotonicMs() + batchMsMax;
    const entries: CommittedEntry[] = [];
    const results: BatchResult[] = [];
    let entryBytes = 0;
    let outcomeBytes = 0;
    for (const request of requests) {
      if (entryBytes > 0 && entryBytes + commandBytesOf(request) > batchBytesMax) break;
      const startedMs = this.#clock.monotonicMs();
      const entry = { index: firstIndex + entries.length, term };
      const result = this.#attempt(request.ticket, entry.index, () =>
        this.#executeRequest(request, entry, batch),
      );
      if (result.kind === 'postponed') break;
      const endedMs = this.#clock.monotonicMs();
      results.push({ ...result, wallMs: endedMs - startedMs });
      if (result.kind === 'tried') outcomeBytes += result.json.length;
      if (result.kind === 'executed') {
        entries.push(entryOf(entry, result, 'render' in request ? request.render : 0));
        entryBytes += result.entryBytes;
        outcomeBytes += outcomeBytesOf(result.outcome);
      }
      if (entries.length > 0 && !this.#machine.acceptsMoreEntries) break;
      if (outcomeBytes > batchOutcomesBytesMax || endedMs > deadlineMs) break;
    }
    this.#marker.write(0);
    if (entries.length > 0) this.#state = { kind: 'replicating', entries };
    return results;
  }

  /** From `replicating` to `idle`. Returns the entries, for `StateMachine.apply` to commit. */
  takeEntries(): readonly CommittedEntry[] {
    const state = this.#state;
    invariant(state.kind !== 'holding', 'an interactive transaction is finished before its commit');
    this.#state = idle;
    const entries = state.kind === 'idle' ? [] : state.entries;
    if (this.#machine.options.oneByOne && entries.length > 1) this.#machine.rollback();
    return entries;
  }

  rollback(): void {
    if (this.isIdle) return;
    if (this.#state.kind === 'replicating') this.#rowids.forgetSkipped();
    this.#state = idle;
    this.#machine.rollback();
  }

  /** From `idle` to `holding`. */
  beginHeld(begin: HeldBegin): void {
    invariant(this.isIdle, 'an interactive transaction has the writer to itself');
    this.#limitCachedWork();
    this.#state = {
      kind: 'holding',
      transaction: new InteractiveTransaction(this.#machine, begin, this.#rowids),
      startedCpuMs: this.#clock.cpuMs(),
    };
  }

  /** Stays in `holding`, unless the step is refused or rolls the transaction back. */
  stepHeld(step: HeldStep): StepResult {
    const result = this.#whileHolding(step, ({ transaction }) =>
      transaction.replay(step.replayed ?? []) ? transaction.step(step) : conflict,
    );
    if (result.kind === 'ran' && result.rolledBack) this.rollback();
    return result;
  }

  /** From `holding` to `replicating`, unless the commit is refused. */
  finishHeld(finish: HeldFinish): ExecutedRequest | RefusedRequest {
    const entry = { index: this.#machine.position.index + 1, term: finish.term };
    const result = this.#whileHolding(finish, ({ transaction, startedCpuMs }) =>
      this.#finish(transaction, entry, finish, startedCpuMs),
    );
    if (result.kind === 'executed') {
      this.#state = { kind: 'replicating', entries: [entryOf(entry, result, 0)] };
    }
    return result;
  }

  /** Makes an entry of a transaction whose steps have all run. */
  #finish(
    transaction: InteractiveTransaction,
    entry: EntryId,
    commit: TransactionCommit & Timed & { readonly timeMs: number },
    startedCpuMs: number,
  ): ExecutedRequest | RefusedRequest {
    const machine = this.#machine;
    const command = transaction.commandOf(commit);
    const inputs = {
      timeMs: commit.timeMs,
      seed: transaction.seed,
      ...this.#timeAndEngine(commit),
    };
    const proposal = proposalOf(
      { command: encodeCommand(command), ...inputs },
      transaction.digestsRows,
    );
    const known = machine.idempotency.knownOutcome(command, proposal.clusterTimeMs);
    // If its idempotency key is taken, the entry must change nothing.
    if (known !== undefined) transaction.discard(entry.index);
    const executed =
      known === undefined
        ? transaction.finish(entry, proposal, command)
        : machine.execute(entry, proposal, command, 0);
    invariant(executed.kind === 'executed', 'a known command runs no statement');
    const result = this.#complete(proposal, executed, startedCpuMs);
    const { outcome } = executed;
    if (result.kind === 'refused') machine.discardFrom(entry.index);
    else if (outcome.kind === 'results' && outcome.error === '') transaction.noteCommitted();
    return result;
  }

  /** Replays the earlier steps, runs the new one, and undoes them all. */
  #tryStep(
    { start, replayed, step }: ConcurrentStep,
    entry: EntryId,
    batch: Batch,
  ): TriedStep | StaleRequest | RefusedRequest | typeof postponed {
    // Its client would see entries that Raft may never commit.
    if (this.#machine.hasOpenEntries) return postponed;
    const [startedMs, startedCpuMs] = [this.#clock.monotonicMs(), this.#clock.cpuMs()];
    const transaction = this.#concurrent(start, batch);
    const result = transaction.replay(replayed) ? transaction.tryStep(step) : conflict;
    transaction.discard(entry.index);
    if (result === undefined) return { kind: 'needs-writer' };
    if (result.kind !== 'ran') return result;
    // The first includes other threads, and the second the time without a core.
    const cpuMs = Math.min(
      this.#clock.cpuMs() - startedCpuMs,
      this.#clock.monotonicMs() - startedMs,
    );
    return { ...result, kind: 'tried', digest: digestOf(result.json), cpuMs };
  }

  /** Replays all steps, after the entries that the batch has so far. */
  #commitConcurrent(
    { start, replayed, commit, timeMs }: ConcurrentCommit,
    entry: EntryId,
    batch: Batch,
  ): ExecutedRequest | RefusedRequest | typeof postponed {
    const startedCpuMs = this.#clock.cpuMs();
    const transaction = this.#concurrent(start, batch);
    if (!transaction.canJoin) return postponed;
    if (!transaction.replay(replayed)) {
      transaction.discard(entry.index);
      return conflict;
    }
    const { clusterTimeMs } = this.#timeAndEngine(batch);
    return this.#finish(transaction, entry, { ...commit, timeMs, clusterTimeMs }, startedCpuMs);
  }

  #concurrent(start: TransactionStart, { digestsRows = false }: Batch): InteractiveTransaction {
    this.#limitCachedWork();
    return new InteractiveTransaction(this.#machine, { ...start, digestsRows }, this.#rowids);
  }

  #executeRequest(
    request: BatchRequest,
    entry: EntryId,
    batch: Batch,
  ): ExecutedRequest | TriedStep | StaleRequest | RefusedRequest | typeof postponed {
    const machine = this.#machine;
    if ('replayed' in request) {
      if (machine.loads.blocksWrites(this.#timeAndEngine(batch).clusterTimeMs)) return lockedByLoad;
      return 'step' in request
        ? this.#tryStep(request, entry, batch)
        : this.#commitConcurrent(request, entry, batch);
    }
    if (request.command.length === 0) {
      machine.record({ ...entry, kind: 'barrier', data: noBytes, render: 0 });
      return { kind: 'executed', proposal: undefined, findings: {}, entryBytes: 0 };
    }
    const { timeMs, seed } = request;
    const { clusterTimeMs, engine } = this.#timeAndEngine(batch);
    const inputs = { timeMs, clusterTimeMs, seed, engine, command: request.command };
    const proposal = proposalOf(inputs, batch.digestsRows === true);
    const kind = commandKindOf(request.command);
    switch (kind) {
      case 'sql':
        return this.#executeSql(request, entry, proposal);
      case 'load-step':
      case 'maintenance':
        // These cannot be rolled back, so they run when their entry is committed.
        if (machine.hasOpenEntries) return postponed;
        return { kind: 'executed', proposal, findings: {}, entryBytes: proposalBytesOf(proposal) };
      default:
        return unreachable(kind);
    }
  }

  #executeSql(
    request: TicketedRequest,
    entry: EntryId,
    proposal: Proposal,
  ): ExecutedRequest | StaleRequest | RefusedRequest | typeof postponed {
    const machine = this.#machine;
    this.#limitCachedWork();
    const startedCpuMs = this.#clock.cpuMs();
    const command = decodeCommand(request.command);
    const objection = this.#objectionTo(command, proposal.clusterTimeMs);
    if (objection !== undefined) return objection;
    const executed = machine.execute(entry, proposal, command, request.render);
    if (executed.kind === 'needs-own-transaction') return postponed;
    if (executed.kind === 'mixed-foreign-keys') return mixedForeignKeys;
    const result = this.#complete(proposal, executed, startedCpuMs);
    if (result.kind === 'refused') machine.discardFrom(entry.index);
    return result;
  }

  /**
   * Empties the caches of statements and patterns once they save too much work. With full caches, a
   * costly request would pass the time limit here, and then stall a node that has to run it without
   * them. The limit is on the sum of the work, because one request can use every cached item.
   * Followers have no such limit: a slower one might empty its caches for each log entry, while the
   * leader keeps its own.
   */
  #limitCachedWork(): void {
    const { texts } = this.#machine.runner;
    if (texts.preparingMs + patternsBuildingMs() <= cachedWorkMsMax) return;
    texts.invalidatePrepared();
    forgetPatterns();
  }

  /** Why a command must not be executed, if there is a reason. Followers do not check this. */
  #objectionTo(command: Command, clusterTimeMs: number): StaleRequest | RefusedRequest | undefined {
    const { loads, idempotency } = this.#machine;
    const { index, schemaIndex } = this.#machine.position;
    if (loads.blocksWrites(clusterTimeMs)) return lockedByLoad;
    if (idempotency.mayHaveForgotten(command, clusterTimeMs, index)) return keyForgotten;
    const { user, interactive } = command;
    if (command.schemaIndex === schemaIndex && interactive === undefined) return undefined;
    // A command with a known outcome runs no statement, so its schema does not matter.
    const known = idempotency.knownOutcome(command, clusterTimeMs);
    if (known === undefined && command.schemaIndex !== schemaIndex) {
      return { kind: 'stale', schemaIndex };
    }
    const mayBeForgotten =
      known?.kind === 'conflict' &&
      idempotency.hasEvictedAfter(user, transactionStartIndex(interactive?.id ?? ''));
    return mayBeForgotten ? transactionForgotten : undefined;
  }

  #timeAndEngine({ clusterTimeMs = this.#machine.position.clusterTimeMs }: Timed) {
    return { clusterTimeMs, engine: this.#machine.options.engineId };
  }

  /** Adds to the proposal what its execution found. */
  #complete(
    inputs: Proposal,
    executed: Executed,
    startedCpuMs: number,
  ): ExecutedRequest | RefusedRequest {
    const cpuMs = Math.round(this.#clock.cpuMs() - startedCpuMs);
    const execution = { ...executed.execution, cpuMs };
    const proposal = { execution, ...inputs };
    const entryBytes = proposalBytesOf(proposal);
    if (entryBytes > entryBytesMax) return tooLarge;
    const { outcome } = executed;
    return { kind: 'executed', proposal, findings: { execution }, entryBytes, outcome };
  }

  /** Runs a call of the interactive transaction. A refusal ends the transaction. */
  #whileHolding<Result extends { readonly kind: string }>(
    call: HeldStep | HeldFinish,
    work: (state: Holding) => Result,
  ): Result | RefusedRequest {
    const state = this.#state;
    if (state.kind !== 'holding') return transactionEnded;
    const { loads, position } = this.#machine;
    const result = this.#attempt(call.ticket, position.index + 1, () =>
      loads.blocksWrites(this.#timeAndEngine(call).clusterTimeMs) ? lockedByLoad : work(state),
    );
    if (result.kind === 'refused') this.rollback();
    this.#marker.write(0);
    return result;
  }

  /**
   * Runs the work for what would be entry `index`, while the marker names its ticket. If it throws,
   * it is undone and refused: an error that depends on the machine never enters the log.
   *
   * @throws CodedError `storage_failed` if the database file is damaged
   */
  #attempt<Result>(ticket: number, index: number, work: () => Result): Result | RefusedRequest {
    this.#marker.write(ticket);
    try {
      return work();
    } catch (thrown) {
      const error = thrown instanceof MachineError ? thrown : sqlErrorFrom(thrown);
      const isCorrupt = error?.code === 'SQLITE_CORRUPT' || error?.code === 'SQLITE_NOTADB';
      if (isCorrupt && !this.#hasIntactPages()) {
        throw machineFault('the database cannot be written', error);
      }
      this.#machine.discardFrom(index);
      if (error !== undefined) return refusalFrom(error);
      if (!(thrown instanceof CodedError)) throw thrown;
      return refused(thrown.code, thrown.message, thrown.details.hint ?? '');
    }
  }

  /** Tells a damaged file from a stale index, which SQL can cause. */
  #hasIntactPages(): boolean {
    // The check does not count against the request's time limit.
    this.#marker.write(0);
    this.#machine.transactions.rollback();
    if (this.#clock.monotonicMs() - this.#pagesCheckedMs < pageCheckIntervalMs) return true;
    const { dataDirectory, files } = this.#machine.options.effects;
    if (!hasIntactPages(currentDatabaseFiles(dataDirectory, files).database)) return false;
    this.#pagesCheckedMs = this.#clock.monotonicMs();
    return true;
  }
}

const commandBytesOf = (request: BatchRequest): number =>
  'replayed' in request
    ? request.replayed.reduce((sum, { command }) => sum + command.length, 0)
    : request.command.length;

/** More than the times, seed, engine and digests of a proposal take. */
const headerBytesMax = 256;

/** At least the size of the entry's data. Only failures and stored outcomes need to be measured. */
const proposalBytesOf = (proposal: Proposal): number => {
  const { execution, command } = proposal;
  const hasTexts = execution?.stored !== undefined || execution?.failures[0] !== undefined;
  return hasTexts ? encodeProposal(proposal).length : command.length + headerBytesMax;
};

/** An entry that has no outcome yet gets it at the commit, in the format `render`. */
const entryOf = (
  { index, term }: EntryId,
  { proposal, outcome }: ExecutedRequest,
  render: number,
): CommittedEntry => ({
  index,
  term,
  kind: proposal === undefined ? 'barrier' : 'command',
  data: noBytes,
  proposal,
  render: outcome === undefined ? render : 0,
});
