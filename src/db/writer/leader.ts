// What only the leader's writer does: it executes requests that are not in the log yet, and turns
// those that finish into entries. Their transaction stays open until Raft has committed them.

import { hasIntactPages } from '#db/snapshot/find-damage.ts';
import { sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { CodedError, type ErrorCode } from '#errors.ts';
import { invariant } from '#invariant.ts';
import type { Clock } from '#io/clock.ts';
import { batchOutcomesBytesMax, payloadBytesMax } from '#limits.ts';
import { type Command, transactionStartIndex } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { encodeOutcome, type Outcome } from '#protocol/outcome.ts';
import { type Execution, encodeProposal } from '#protocol/proposal.ts';
import { noBytes } from '#protocol/protobuf.ts';
import { ClusterClock } from './cluster-clock.ts';
import { type Job, noResults } from './commands.ts';
import type { Marker } from './marker.ts';
import { isRead, type Plan, planCommand } from './plan.ts';
import { ForeignKeysConflict, type PlanResult, type Session } from './session.ts';
import { isSql, type StateMachine } from './state-machine.ts';
import type { EntryPosition } from './transaction-state.ts';
import type {
  CommittedEntry,
  ExecutedRequest,
  HeldBegin,
  HeldFinish,
  HeldStep,
  RefusedRequest,
  RequestResult,
  StaleRequest,
  StepResult,
  WriteBatch,
  WriteRequest,
} from './writer.ts';

/** A batch takes no further request after this long, or beyond this many bytes of entries. */
const batchMsMax = 20;
const batchBytesMax = 4 * 1024 * 1024;

/** The largest command, leaving space for its header and recorded failures. */
const entryBytesMax = payloadBytesMax + 256 * 1024;

/** Checking the pages reads the whole file, so a user must not be able to repeat it at will. */
const pageCheckIntervalMs = 60_000;

/** Reads that are not recorded are numbered from here, so they draw random numbers of their own. */
const firstReadNumber = 2 ** 31;

/** An open interactive transaction. */
interface HeldTransaction {
  readonly begin: HeldBegin;
  readonly job: Job;
  /** The encoded commands of the steps that did more than read. */
  readonly steps: Uint8Array[];
  /** Opened by the first step. */
  session: Session | undefined;
  statements: number;
  reads: number;
  bytes: number;
  readonly startedCpuMs: number;
}

/** Executes requests ahead of the log. See `Writer` for the methods. */
export class Leader {
  readonly #machine: StateMachine;
  readonly #marker: Marker;
  readonly #clock: Clock;
  readonly clusterClock: ClusterClock;
  /** The entries that await their commit. */
  #entries: CommittedEntry[] = [];
  #held: HeldTransaction | undefined;
  #pagesCheckedMs = Number.NEGATIVE_INFINITY;

  constructor(machine: StateMachine, marker: Marker, clock: Clock) {
    this.#machine = machine;
    this.#marker = marker;
    this.#clock = clock;
    this.clusterClock = new ClusterClock(() => clock.monotonicMs(), machine.position.clusterTimeMs);
  }

  get isIdle(): boolean {
    return this.#entries.length === 0 && this.#held === undefined;
  }

  execute({ term, firstIndex, requests }: WriteBatch): readonly RequestResult[] {
    const machine = this.#machine;
    invariant(this.isIdle, 'one batch is open at a time');
    invariant(firstIndex === machine.position.index + 1, 'a batch follows the applied entries');
    let nowMs = this.#clock.monotonicMs();
    const deadlineMs = nowMs + batchMsMax;
    const results: RequestResult[] = [];
    let entryBytes = 0;
    let outcomeBytes = 0;
    for (const request of requests) {
      if (entryBytes > 0 && entryBytes + request.command.length > batchBytesMax) break;
      this.#marker.write(request.ticket);
      const result = this.#executeRequest(request, {
        index: firstIndex + this.#entries.length,
        term,
      });
      if (result === undefined) break;
      const startedMs = nowMs;
      nowMs = this.#clock.monotonicMs();
      results.push({ ...result, wallMs: Math.round(nowMs - startedMs) });
      if (result.kind === 'executed') {
        entryBytes += result.data.length;
        outcomeBytes += result.outcome.length;
        if (!machine.txState.isOpen || machine.runner.needsReset) break;
      }
      if (outcomeBytes > batchOutcomesBytesMax || nowMs > deadlineMs) break;
    }
    this.#marker.write(0);
    return results;
  }

  /** Returns the batch's entries, for `StateMachine.apply` to commit. */
  takeEntries(): readonly CommittedEntry[] {
    invariant(this.#held === undefined, 'an interactive transaction is finished before its commit');
    if (this.#machine.options.oneByOne && this.#entries.length > 1) this.#machine.rollback();
    return this.#entries.splice(0);
  }

  rollback(): void {
    if (this.isIdle) return;
    this.#entries = [];
    this.#held = undefined;
    this.#machine.rollback();
  }

  beginHeld(begin: HeldBegin): void {
    invariant(this.isIdle, 'an interactive transaction has the writer to itself');
    const proposal = {
      timeMs: begin.timeMs,
      clusterTimeMs: this.clusterClock.nowMs(),
      seed: begin.seed,
      command: noBytes,
    };
    this.#held = {
      begin,
      job: this.#machine.commands.createJob(proposal, heldCommand(begin, [], '')),
      steps: [],
      session: undefined,
      statements: 0,
      reads: 0,
      bytes: 0,
      startedCpuMs: this.#clock.cpuMs(),
    };
  }

  stepHeld({ ticket, command: bytes, render }: HeldStep): StepResult {
    return this.#whileHeld(ticket, (held): StepResult => {
      const { txState, runner } = this.#machine;
      const command = decodeCommand(bytes);
      const { schemaIndex } = txState.position;
      if (command.schemaIndex !== schemaIndex) return { kind: 'stale', schemaIndex };
      const plan = planCommand(command, runner.texts, held.statements);
      let result: PlanResult;
      if (plan.units.every(isRead)) {
        const reads = planCommand(command, runner.texts, firstReadNumber + held.reads);
        held.reads += reads.units.length;
        result = this.#sessionOf(held).read(reads, render);
      } else {
        held.bytes += bytes.length;
        if (held.bytes > payloadBytesMax) throw tooLargeError();
        result = this.#runStep(held, plan, render);
        held.steps.push(bytes);
        held.statements += plan.units.length;
      }
      const rolledBack = !txState.isOpen;
      if (rolledBack) this.rollback();
      return {
        kind: 'ran',
        json: Buffer.from(result.texts.join(',')),
        failed: result.failure !== undefined,
        rolledBack,
        schemaPrefix: held.session?.prefix ?? [],
      };
    });
  }

  finishHeld({
    ticket,
    term,
    timeMs,
    requestId,
    idempotency,
  }: HeldFinish): ExecutedRequest | RefusedRequest {
    return this.#whileHeld(ticket, (held) => {
      const machine = this.#machine;
      const session = this.#sessionOf(held);
      const command = {
        ...heldCommand(held.begin, held.steps, requestId),
        ...(idempotency && { idempotency }),
      };
      const proposal = {
        timeMs,
        clusterTimeMs: this.clusterClock.nowMs(),
        seed: held.begin.seed,
        command: encodeCommand(command),
      };
      const job = { ...held.job, command, proposal };
      const position = { index: machine.position.index + 1, term };
      this.#held = undefined;
      if (machine.commands.knownOutcome(job) !== undefined) {
        // Its idempotency key is taken, so the entry must change nothing.
        machine.rollback();
        return this.#buildEntry(
          job,
          position,
          machine.execute(job, position, 0),
          held.startedCpuMs,
        );
      }
      const outcome = machine.commands.close(job, position, session, noResults);
      machine.add(job, position);
      return this.#buildEntry(job, position, outcome, held.startedCpuMs);
    });
  }

  /** Returns undefined if the request must be the first of a batch. */
  #executeRequest(
    request: WriteRequest,
    position: EntryPosition,
  ): ExecutedRequest | StaleRequest | RefusedRequest | undefined {
    const machine = this.#machine;
    const { timeMs, seed, command, render } = request;
    const proposal = { timeMs, clusterTimeMs: this.clusterClock.nowMs(), seed, command };
    const isFirst = this.#entries.length === 0;
    try {
      if (command.length === 0) {
        const barrier: CommittedEntry = { ...position, kind: 'barrier', data: noBytes, render: 0 };
        machine.record(barrier);
        this.#entries.push(barrier);
        return { kind: 'executed', data: noBytes, outcome: noBytes };
      }
      if (!isSql(command)) {
        if (!isFirst) return undefined;
        const data = encodeProposal({ ...proposal, engine: machine.options.engineId });
        this.#entries.push({ ...position, kind: 'command', data, render });
        return { kind: 'executed', data, outcome: noBytes };
      }
      const startedCpuMs = this.#clock.cpuMs();
      const job = machine.commands.createJob(proposal);
      const { schemaIndex } = machine.txState.position;
      // A load takes its lock in a batch of its own, so one check serves a whole batch.
      const isLocked =
        this.#entries.at(-1)?.kind !== 'command' &&
        machine.loads.blocksWrites(proposal.clusterTimeMs);
      if (isLocked) throw lockedByLoadError();
      if (this.#mayBeForgotten(job)) throw forgottenError();
      if (
        job.command.schemaIndex !== schemaIndex &&
        machine.commands.knownOutcome(job) === undefined
      ) {
        return { kind: 'stale', schemaIndex };
      }
      if (!isFirst && !machine.canJoin(job)) return undefined;
      const outcome = this.#executeJob(job, position, render, isFirst);
      return outcome && this.#buildEntry(job, position, outcome, startedCpuMs);
    } catch (thrown) {
      return this.#refuse(thrown, position.index);
    }
  }

  /** Whether the job asks about a transaction whose commit may have been evicted. */
  #mayBeForgotten(job: Job): boolean {
    const { user, interactive } = job.command;
    return (
      interactive !== undefined &&
      this.#machine.commands.knownOutcome(job)?.kind === 'conflict' &&
      this.#machine.txState.idempotency.hasEvictedAfter(user, transactionStartIndex(interactive.id))
    );
  }

  /** An entry runs with foreign keys on or off throughout. If one does not fit, tries the other. */
  #executeJob(
    job: Job,
    position: EntryPosition,
    render: number,
    isFirst: boolean,
  ): Outcome | undefined {
    for (;;) {
      try {
        return this.#machine.execute(job, position, render);
      } catch (thrown) {
        toggleForeignKeys(job, thrown);
      }
      this.#machine.discardFrom(position.index);
      if (!isFirst) return undefined;
      job.failures.clear();
    }
  }

  #runStep(held: HeldTransaction, plan: Plan, render: number): PlanResult {
    let earlierSteps: readonly Plan[] = [];
    for (;;) {
      try {
        const session = this.#sessionOf(held);
        // The earlier steps either have the same results as before, or conflict in their turn.
        for (const step of earlierSteps) {
          session.run(step, 0);
          if (!this.#machine.txState.isOpen) throw mixedForeignKeysError();
        }
        return session.run(plan, render);
      } catch (thrown) {
        toggleForeignKeys(held.job, thrown);
      }
      this.#machine.rollback();
      held.session = undefined;
      const commandSoFar = heldCommand(held.begin, held.steps, '');
      earlierSteps = this.#machine.commands.createJob(held.job.proposal, commandSoFar).plans;
    }
  }

  #sessionOf(held: HeldTransaction): Session {
    if (held.session === undefined) {
      if (this.#machine.loads.blocksWrites(held.job.proposal.clusterTimeMs))
        throw lockedByLoadError();
      this.#machine.begin(held.job);
      held.session = this.#machine.commands.open(held.job);
    }
    return held.session;
  }

  #whileHeld<Result>(
    ticket: number,
    work: (held: HeldTransaction) => Result,
  ): Result | RefusedRequest {
    const held = this.#held;
    if (held === undefined) {
      return refused('transaction_ended', 'the transaction was rolled back', 'Begin a new one.');
    }
    this.#marker.write(ticket);
    try {
      return work(held);
    } catch (thrown) {
      this.#held = undefined;
      this.#entries = [];
      return this.#refuse(thrown, 0);
    } finally {
      this.#marker.write(0);
    }
  }

  /** Builds the entry for the job that has just finished. */
  #buildEntry(
    job: Job,
    position: EntryPosition,
    outcome: Outcome,
    startedCpuMs: number,
  ): ExecutedRequest {
    const execution: Execution = {
      digest: this.#machine.txState.chain.digest(),
      cpuMs: Math.round(this.#clock.cpuMs() - startedCpuMs),
      foreignKeys: job.foreignKeys,
      failures: Array.from(job.failures, ([statement, error]) => ({ ...error, statement })),
      stored: job.stored,
    };
    const engine = this.#machine.options.engineId;
    const data = encodeProposal({ ...job.proposal, engine, execution });
    if (data.length > entryBytesMax) throw tooLargeError();
    this.#entries.push({
      index: position.index,
      term: position.term,
      kind: 'command',
      data,
      render: 0,
    });
    return { kind: 'executed', data, outcome: encodeOutcome(outcome) };
  }

  /**
   * Undoes the request that would have been entry `index`, and says why. An error that depends on
   * the machine never enters the log, even if the statement caused it.
   *
   * @throws CodedError `storage_failed` if the database file is damaged
   */
  #refuse(thrown: unknown, index: number): RefusedRequest {
    const error = thrown instanceof MachineError ? thrown : sqlErrorFrom(thrown);
    if (error?.code === 'SQLITE_CORRUPT' || error?.code === 'SQLITE_NOTADB') {
      // The check does not count against the request's time limit.
      this.#marker.write(0);
      this.#machine.txState.transactions.rollback();
      if (!this.#hasIntactPages()) throw machineFault('the database cannot be written', error);
    }
    this.#machine.discardFrom(index);
    if (thrown instanceof CodedError)
      return refused(thrown.code, thrown.message, thrown.details.hint ?? '');
    if (error === undefined) throw thrown;
    const refusal = refusalByCode[error.code];
    if (refusal !== undefined) return refusal;
    const message = `the request could not be executed: ${error.message} (${error.code})`;
    return isMachineError(error.code)
      ? refused('storage_failed', message, "Check the leader's disk, then send the request again.")
      : refused('statement_refused', message, 'Send its statements separately to find the cause.');
  }

  #hasIntactPages(): boolean {
    if (this.#clock.monotonicMs() - this.#pagesCheckedMs < pageCheckIntervalMs) return true;
    const { dataDirectory, files } = this.#machine.options.effects;
    if (!hasIntactPages(currentDatabaseFiles(dataDirectory, files).database)) return false;
    this.#pagesCheckedMs = this.#clock.monotonicMs();
    return true;
  }
}

const heldCommand = (
  begin: HeldBegin,
  steps: readonly Uint8Array[],
  requestId: string,
): Command => {
  const { id, user, timeMs, seed, foreignKeys } = begin;
  return {
    texts: [],
    statements: [],
    transaction: true,
    schemaIndex: 0,
    changesSchema: false,
    user,
    requestId,
    interactive: { id, timeMs, seed, steps },
    ...(foreignKeys === undefined ? {} : { foreignKeys }),
  };
};

const refused = (code: ErrorCode, message: string, hint: string): RefusedRequest => ({
  kind: 'refused',
  code,
  message,
  hint,
});

const tooLargeError = (): CodedError =>
  new CodedError('body_too_large', `the writes exceed one log entry (${payloadBytesMax} bytes)`, {
    hint: 'Split them into several transactions.',
  });

const lockedByLoadError = (): CodedError =>
  new CodedError(
    'database_locked',
    'the database is locked for writes while a SQL dump is loaded',
    {
      hint: 'Send the request again when the load has finished.',
    },
  );

const forgottenError = (): CodedError =>
  new CodedError(
    'transaction_ended',
    'the transaction is too old to tell whether it was committed',
    {
      hint: 'Query the data that it wrote.',
    },
  );

const mixedForeignKeysError = (): CodedError =>
  new CodedError(
    'statement_refused',
    'the request writes both while PRAGMA foreign_keys is ON and while it is OFF, and needs more than a check for new orphans (a cascade, for example); nothing was applied',
    {
      hint: 'Send the statements from PRAGMA foreign_keys=OFF up to PRAGMA foreign_keys=ON, both included, as a request of their own.',
    },
  );

/** Prepares the next attempt after a conflict: from off to on, and from on to off with checks. */
const toggleForeignKeys = (job: Job, thrown: unknown): void => {
  if (!(thrown instanceof ForeignKeysConflict)) throw thrown;
  if (job.needsKeysOff) throw mixedForeignKeysError();
  job.needsKeysOff = job.foreignKeys;
  job.foreignKeys = !job.foreignKeys;
};

const refusalByCode: Readonly<Record<string, RefusedRequest>> = {
  SQLITE_NOMEM: refused(
    'statement_too_expensive',
    'a statement ran out of memory, or would make a value of 2 GiB or more',
    'Process less data in one statement.',
  ),
  SQLITE_FULL: refused(
    'disk_full',
    'database or disk is full',
    "Free space on the leader's disk. SQLite also reports this when an AUTOINCREMENT counter is used up.",
  ),
  SQLITE_CORRUPT: refused(
    'statement_refused',
    'a statement found an index that does not match its table',
    'Run REINDEX, then send the request again.',
  ),
};
