// Applies log entries to one database file, several in one SQLite transaction. The same log gives
// the same database, wherever transactions end and restarts happen (docs/internals/write-path.md).
//
// The outcome on the engine that executed an entry is the one that its client was told. If this
// engine is another one and gets another outcome, it undoes the entry and stops before it.

import type { DeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { haveSameArithmetic } from '#db/determinism/engine-fingerprint.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import type { ResultLimits } from '#db/sqlite/results.ts';
import { requireSettings } from '#db/storage/cluster-settings.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { type OutcomeMark, outcomeMarkStride } from '#db/storage/outcome-chain.ts';
import {
  configurationKey,
  maintenanceKey,
  type Position,
  type PositionStore,
} from '#db/storage/position.ts';
import { invariant } from '#invariant.ts';
import { batchOutcomesBytesMax } from '#limits.ts';
import { decodeConfiguration, encodeConfiguration } from '#protocol/configuration-codec.ts';
import { isLoadStep } from '#protocol/load-step.ts';
import { decodeMaintenance, isMaintenance } from '#protocol/maintenance-codec.ts';
import { encodeOutcome, type Outcome } from '#protocol/outcome.ts';
import { decodeProposal, type Proposal } from '#protocol/proposal.ts';
import { malformedMessage, noBytes } from '#protocol/protobuf.ts';
import {
  LoadApplier,
  type LoadEffects,
  switchGeneration,
  withMachineErrors,
} from './apply-load.ts';
import { Commands, type Job } from './commands.ts';
import { StatementRunner } from './statement-runner.ts';
import { type EntryPosition, TransactionState } from './transaction-state.ts';
import { vacuumGeneration } from './vacuum.ts';
import type { AppliedBatch, BlockedEntry, CommittedEntry } from './writer.ts';

export interface StateMachineOptions {
  readonly engine: Engine;
  /** See `EngineIdentity.id`. */
  readonly engineId: string;
  readonly store: PositionStore;
  readonly functions: DeterministicFunctions;
  readonly epoch: number;
  readonly limits: ResultLimits;
  readonly effects: LoadEffects;
  /** Each entry is committed by itself, as change capture requires. */
  readonly oneByOne: boolean;
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
}

/** An entry in the open transaction. Barriers and configurations have no job. */
type OpenEntry =
  | { readonly job: Job; readonly entry: EntryPosition }
  | { readonly job?: undefined; readonly entry: CommittedEntry };

/** An outcome this short is returned even when the batch has used up its bytes. */
const shortOutcomeBytes = 16 * 1024;

/** Whether these command bytes are SQL, rather than maintenance or a step of a load. */
export const isSql = (command: Uint8Array): boolean =>
  !isMaintenance(command) && !isLoadStep(command);

/** The state machine of one database file. Unless noted, methods throw MachineError. */
export class StateMachine {
  readonly txState: TransactionState;
  readonly runner: StatementRunner;
  readonly commands: Commands;
  readonly loads: LoadApplier;
  readonly options: StateMachineOptions;
  /** How often there was no disk space for a VACUUM. */
  vacuumsSkipped = 0;
  /** Once it is set, `apply` ignores its entries. */
  blocked: BlockedEntry | undefined;
  #openEntries: OpenEntry[] = [];
  #replacedAt: Position | undefined;
  #marks: OutcomeMark[] = [];
  #mismatches: number[] = [];
  #outcomes: AppliedBatch['outcomes'][number][] = [];
  #outcomeBytes = 0;

  constructor(options: StateMachineOptions) {
    const { engine, store, functions, limits, effects, nowMs } = options;
    const txState = new TransactionState(engine, store, options.epoch);
    const { transactions } = txState;
    this.options = options;
    this.txState = txState;
    this.runner = new StatementRunner({ engine, transactions, functions, limits, nowMs });
    this.commands = new Commands({ txState, runner: this.runner, functions, nowMs });
    this.loads = new LoadApplier({ txState, engine, store, effects });
  }

  /** The committed position. */
  get position(): Position {
    return this.#replacedAt ?? this.txState.committed;
  }

  /**
   * Applies entries and commits them, together with those that are open. It stops after an entry
   * that replaces the database file, and before one that is blocked.
   *
   * @throws CodedError `storage_failed` or `disk_full` if the machine failed twice;
   *   `config_invalid` if the cluster's settings differ from this database's
   */
  apply(entries: readonly CommittedEntry[]): AppliedBatch {
    try {
      this.#applyMissing(entries, this.options.oneByOne);
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      // One by one, so that everything before a failing entry is committed.
      this.#runOrFail(() => {
        this.rollback();
        this.#applyMissing(entries, true);
      });
    }
    const { index, term, schemaIndex, chain } = this.position;
    this.#outcomeBytes = 0;
    return {
      appliedIndex: index,
      appliedTerm: term,
      schemaIndex,
      outcomeChain: chain,
      marks: this.#marks.splice(0),
      outcomes: this.#outcomes.splice(0),
      replaced: this.#replacedAt !== undefined,
      mismatches: this.#mismatches.splice(0),
      blocked: this.blocked,
    };
  }

  /** Commits a write that changes nothing, which restarts the WAL. @throws as `apply` */
  commitNoOp(): void {
    const { txState } = this;
    this.#runOrFail(() => {
      txState.begin();
      // SQLite does not write a row that is replaced by itself.
      txState.store.write({ ...txState.position, chain: Buffer.alloc(0) });
      txState.commit();
    });
  }

  /** Whether the job may share the open transaction with the entries before it. */
  canJoin(job: Job): boolean {
    return (
      job.foreignKeys === this.runner.keys.enforced && !job.plans.some((plan) => plan.touchesSchema)
    );
  }

  /** Opens a transaction for the job, unless one is open. */
  begin(job: Job): void {
    if (this.txState.isOpen) return;
    this.runner.enforceKeys(job.foreignKeys);
    this.txState.begin();
  }

  /** Executes the next entry without committing it. @throws ForeignKeysConflict */
  execute(job: Job, entry: EntryPosition, render: number): Outcome {
    for (;;) {
      this.begin(job);
      const failuresBefore = job.failures.size;
      const outcome = this.commands.execute(job, entry, render);
      if (outcome !== undefined) {
        this.add(job, entry);
        return outcome;
      }
      invariant(
        job.failures.size > failuresBefore,
        'each lost transaction records another failure',
      );
      this.discardFrom(entry.index);
    }
  }

  /** Notes that a job has finished in the open transaction. */
  add(job: Job, entry: EntryPosition): void {
    job.isReplay = true;
    this.#openEntries.push({ job, entry });
    this.#recordMarkIfDue();
  }

  /** Applies a barrier or a configuration without committing it. */
  record(entry: CommittedEntry): void {
    const { txState } = this;
    if (!txState.isOpen) txState.begin();
    txState.startEntry(entry);
    if (entry.kind === 'configuration') {
      txState.store.writeValue(configurationKey, this.#configurationFrom(entry.data));
    }
    txState.moveTo(txState.positionAfter(entry, txState.position, false));
    this.#openEntries.push({ entry });
    this.#recordMarkIfDue();
  }

  /** Discards entry `index`: rolls back, and executes the open entries before it again. */
  discardFrom(index: number): void {
    const finished = this.#openEntries.filter(({ entry }) => entry.index < index);
    this.#rollBackTransaction();
    for (const open of finished) {
      if (open.job === undefined) this.record(open.entry);
      else this.execute(open.job, open.entry, 0);
    }
  }

  /** Discards everything that is not committed. */
  rollback(): void {
    this.#rollBackTransaction();
    const last = this.position.index;
    this.#outcomes = this.#outcomes.filter(({ index }) => index <= last);
    this.#mismatches = this.#mismatches.filter((index) => index <= last);
  }

  #rollBackTransaction(): void {
    this.txState.rollback();
    this.#openEntries = [];
    this.#marks = this.#marks.filter(({ index }) => index <= this.position.index);
    this.runner.afterRollback(false);
    this.runner.reset();
  }

  #commit(): void {
    if (this.txState.isOpen && !this.txState.commit()) this.#mismatches.push(this.position.index);
    this.#openEntries = [];
    this.runner.reset();
  }

  #runOrFail(work: () => void): void {
    try {
      withMachineErrors(work);
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      this.txState.rollback();
      throw machineFault(
        `entry ${this.position.index + 1} cannot be applied on this machine`,
        thrown,
      );
    }
  }

  #applyMissing(entries: readonly CommittedEntry[], oneByOne: boolean): void {
    withMachineErrors(() => {
      for (const entry of entries) {
        if (this.blocked !== undefined) break;
        if (entry.index <= this.txState.position.index) continue;
        if (entry.kind === 'command') this.#collectOutcome(entry, this.#applyProposal(entry));
        else this.record(entry);
        if (this.#replacedAt !== undefined) return;
        if (oneByOne || this.runner.needsReset) this.#commit();
      }
      this.#commit();
    });
  }

  #applyProposal(entry: CommittedEntry): Outcome | undefined {
    const proposal = decodeProposal(entry.data);
    const { engineId } = this.options;
    // The digest does not cover stored values, so it would not show that they differ.
    if (!haveSameArithmetic(proposal.engine ?? engineId, engineId)) {
      return this.#block(entry, proposal, 'computes other floating-point results');
    }
    if (!isSql(proposal.command)) {
      this.#commit();
      const outcome = isMaintenance(proposal.command)
        ? this.#maintain(entry, proposal)
        : this.#load(entry, proposal);
      this.#recordMarkIfDue();
      if (this.#replacedAt === undefined) this.#commit();
      return outcome;
    }
    const job = this.commands.createJob(proposal);
    if (!this.canJoin(job)) this.#commit();
    const outcome = this.execute(job, entry, entry.render);
    const expected = proposal.execution?.digest;
    if (expected === undefined || this.txState.chain.digest().equals(expected)) return outcome;
    if (this.#isFromOtherEngine(proposal))
      return this.#block(entry, proposal, 'gets another outcome');
    // One of the two databases has diverged, and the majority decides which.
    this.#mismatches.push(entry.index);
    return outcome;
  }

  #isFromOtherEngine({ engine }: Proposal): boolean {
    return engine !== undefined && engine !== this.options.engineId;
  }

  #block({ index }: CommittedEntry, { engine }: Proposal, difference: string): undefined {
    this.discardFrom(index);
    const reason = `was executed by engine ${engine}, and this node's engine ${this.options.engineId} ${difference}`;
    this.blocked = { index, reason };
  }

  #load(entry: CommittedEntry, proposal: Proposal): Outcome | undefined {
    const applied = this.loads.apply({ entry, proposal });
    if (applied.kind === 'file-refused' && this.#isFromOtherEngine(proposal)) {
      return this.#block(entry, proposal, 'refuses the file that it loads');
    }
    if (applied.kind === 'replaced') this.#replacedAt = applied.position;
    return applied.outcome;
  }

  #maintain(entry: CommittedEntry, proposal: Proposal): Outcome {
    const { txState } = this;
    const kind = decodeMaintenance(proposal.command);
    if (kind === undefined) throw malformedMessage('maintenance of an unknown kind');
    if (kind === 'optimize')
      this.execute(this.commands.createJob(proposal, analyzeCommand), entry, 0);
    else this.#vacuum(entry, proposal);
    if (txState.isOpen) txState.store.writeValue(maintenanceKey(kind), proposal.timeMs);
    return { kind: 'results', json: noBytes, error: '', microseconds: 0 };
  }

  #vacuum(entry: CommittedEntry, proposal: Proposal): void {
    const { txState } = this;
    const { effects } = this.options;
    txState.startEntry(entry);
    txState.chain.record('', 0, 0n);
    const position = txState.positionAfter(entry, proposal, false);
    const paths = currentDatabaseFiles(effects.dataDirectory, effects.files);
    const generation = vacuumGeneration({ ...effects, paths, position });
    if (generation === undefined) {
      // Without space for a second file, this replica keeps the first. The content is the same.
      this.vacuumsSkipped += 1;
      txState.begin();
      txState.moveTo(position);
      return;
    }
    switchGeneration(generation, effects);
    this.#replacedAt = position;
  }

  /** An entry that leaves a joint configuration has no member details, so the stored ones stay. */
  #configurationFrom(data: Uint8Array): Uint8Array {
    const next = decodeConfiguration(data);
    requireSettings(this.txState.store, next.context);
    const stored = this.txState.store.readValue(configurationKey);
    if (next.context.length > 0 || !(stored instanceof Uint8Array)) return data;
    return encodeConfiguration({ ...next, context: decodeConfiguration(stored).context });
  }

  #recordMarkIfDue(): void {
    const { index, chain } = this.#replacedAt ?? this.txState.position;
    const isDue = index % outcomeMarkStride === 0 && this.#marks.at(-1)?.index !== index;
    if (isDue) this.#marks.push({ index, chain });
  }

  /** Each of a thousand entries may have megabytes of rows, so their total is bounded. */
  #collectOutcome({ index, render }: CommittedEntry, result: Outcome | undefined): void {
    if (render === 0 || result === undefined) return;
    const outcome = encodeOutcome(result);
    if (outcome.length > shortOutcomeBytes) {
      if (this.#outcomeBytes + outcome.length > batchOutcomesBytesMax) return;
      this.#outcomeBytes += outcome.length;
    }
    this.#outcomes.push({ index, outcome });
  }
}

const analyzeCommand: Job['command'] = {
  texts: ['ANALYZE'],
  statements: [{ text: 0, positional: [], named: [] }],
  transaction: true,
  schemaIndex: 0,
  changesSchema: true,
  user: '',
  requestId: '',
};
