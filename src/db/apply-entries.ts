// Applies committed entries in batches. The rules and their reasons are in docs/SQL.md; their sum
// is that the same log gives the same database, whatever the batches, restarts and caches were.

import { decodeConfiguration, encodeConfiguration } from '#command/configuration-codec.ts';
import { isLoadStep } from '#command/load-step-codec.ts';
import { isMaintenance } from '#command/maintenance-codec.ts';
import type { Proposal } from '#command/proposal.ts';
import { decodeProposal } from '#command/proposal-codec.ts';
import { invariant } from '#invariant.ts';
import {
  applyInBatch,
  applySolo,
  type CommandContext,
  type CommandEntry,
} from './apply-command.ts';
import { LoadApplier, type LoadEffects, type LoadEntry } from './apply-load.ts';
import {
  applyMaintenance,
  type MaintenanceContext,
  type MaintenanceEntry,
} from './apply-maintenance.ts';
import { commandWork, knownLevelOf } from './apply-work.ts';
import { BatchOutcomes } from './batch-outcomes.ts';
import { requireSettings } from './cluster-settings.ts';
import { CommitGroup } from './commit-group.ts';
import { deferredKeysProbe } from './deferred-keys.ts';
import type { DeterministicFunctions } from './deterministic-functions.ts';
import type { Engine } from './engine.ts';
import { EntryFailures } from './entry-failures.ts';
import { EntryTimes } from './entry-times.ts';
import { applyRepeated, findKept, mayBeRepeated, type Repetition } from './keep-outcome.ts';
import { Ledger } from './ledger.ts';
import { MachineError, machineFault, ofMachine } from './machine-errors.ts';
import { type OutcomeMark, outcomeMarkStride } from './outcome-chain.ts';
import { configurationKey, type Position, type PositionStore } from './position.ts';
import { rehearse } from './rehearse.ts';
import type { ResultBounds } from './result-text.ts';
import { PieceRunner } from './run-piece.ts';
import { schemaNeedsSolo } from './schema-tokens.ts';
import { type Trial, type TrialResult, tryTransaction } from './try-transaction.ts';
import type { AppliedBatch, CommittedEntry } from './writer.ts';

/** What the applier works with. */
export interface ApplierOptions {
  readonly engine: Engine;
  readonly store: PositionStore;
  readonly functions: DeterministicFunctions;
  readonly epoch: number;
  readonly bounds: ResultBounds;
  readonly effects: LoadEffects;
  /** Each entry has a transaction of its own; what comes of it is the same. */
  readonly oneByOne: boolean;
  /** A group was committed: the file has everything up to this entry. */
  readonly onCommitted: (index: number) => void;
  /** A clock for durations, milliseconds. */
  readonly nowMs: () => number;
  /** The processor time of this thread, milliseconds. */
  readonly processorMs: () => number;
}

/** Applies entries to one database. */
export class Applier {
  readonly #engine: Engine;
  readonly #context: CommandContext;
  readonly #ledger: Ledger;
  readonly #loads: LoadApplier;
  readonly #oneByOne: boolean;
  readonly #maintenance: MaintenanceContext;
  readonly #times: EntryTimes;
  readonly #group = new CommitGroup();
  readonly #onCommitted: (index: number) => void;
  readonly #breaksDeferredKey: () => boolean;
  #replacedAt: Position | undefined;
  #schemaSolo: boolean;
  #vacuumsSkipped = 0;
  readonly #failures: EntryFailures;
  #outcomes = new BatchOutcomes();
  #marks: OutcomeMark[] = [];

  constructor(options: ApplierOptions) {
    const { engine, store, functions, epoch, bounds, effects, nowMs } = options;
    this.#engine = engine;
    this.#breaksDeferredKey = deferredKeysProbe(engine);
    this.#oneByOne = options.oneByOne;
    this.#onCommitted = options.onCommitted;
    this.#ledger = new Ledger(engine, store, epoch);
    const { transactions } = this.#ledger;
    const runner = new PieceRunner({ engine, transactions, functions, bounds, nowMs });
    const readSchemaAnew = (): void => this.#readSchemaAnew();
    this.#failures = new EntryFailures(effects);
    const { failureOf } = this.#failures;
    this.#context = { ledger: this.#ledger, runner, functions, nowMs, readSchemaAnew, failureOf };
    this.#loads = new LoadApplier({ command: this.#context, engine, store, effects });
    this.#maintenance = { command: this.#context, effects };
    this.#times = new EntryTimes(nowMs, options.processorMs);
    this.#schemaSolo = schemaNeedsSolo(engine);
  }

  /** Where the database stands, with an open group. */
  get position(): Position {
    return this.#replacedAt ?? this.#ledger.position;
  }

  /** Another database is in use by now; the entries behind `position` are for its own applier. */
  get replaced(): boolean {
    return this.#replacedAt !== undefined;
  }

  /** How often there was no room for a VACUUM. */
  get vacuumsSkipped(): number {
    return this.#vacuumsSkipped;
  }

  /**
   * @throws CodedError `storage_failed` or `disk_full`: errors of this machine that came twice;
   *   `config_invalid`: the cluster has other settings than this database was opened with
   */
  apply(entries: readonly CommittedEntry[], mayGroup: boolean): AppliedBatch {
    this.#outcomes = new BatchOutcomes();
    this.#marks = [];
    this.#times.begin();
    const sinceMs = this.#times.lastMs;
    try {
      const staysOpen = this.#applyAll(entries, this.#oneByOne) && mayGroup && this.#ledger.begun;
      const workMs = this.#times.lastMs - sinceMs;
      if (!(staysOpen && this.#group.add(entries.length, workMs))) this.#commitBatch();
    } catch (thrown) {
      if (this.#group.isOpen || !(thrown instanceof MachineError)) throw this.#lost(thrown);
      this.#applyOneByOne(entries);
    }
    const { index, term, schemaIndex, chain } = this.position;
    return {
      appliedIndex: index,
      appliedTerm: term,
      schemaIndex,
      outcomeChain: chain,
      marks: this.#marks,
      outcomes: this.#outcomes.all,
      replaced: this.replaced,
      grouped: this.#group.isOpen,
      slow: this.#times.slow,
    };
  }

  /** Commits an open group. @throws CodedError as `apply` */
  commit(): void {
    try {
      if (this.#group.isOpen) this.#commitBatch();
    } catch (thrown) {
      throw this.#lost(thrown);
    }
  }

  /** Commits a transaction that leaves all as it is. @throws CodedError as `apply` */
  commitNothing(): void {
    const ledger = this.#ledger;
    try {
      ledger.begin();
      // SQLite does not write a row that is replaced by itself.
      ledger.store.writeIndex(ledger.position.index, ledger.position.term);
      ledger.commitSurely(ledger.position);
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      ledger.returnToCommitted();
      throw machineFault('the write-ahead log cannot begin anew', thrown);
    }
  }

  /** Runs commands and undoes them; see Writer. */
  rehearse(commands: readonly Uint8Array[], onBegin: () => void): string {
    const { runner } = this.#context;
    let touched = false;
    try {
      return rehearse(this.#context, {
        commands,
        asNext: (data) => this.#asNext(data),
        schemaSolo: this.#schemaSolo,
        breaksDeferredKey: this.#breaksDeferredKey,
        engine: this.#engine,
        onBegin: (work) => {
          touched ||= work.touchesSchema;
          onBegin();
        },
      });
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      return `${thrown.message} (${thrown.code})`;
    } finally {
      this.#ledger.returnToCommitted();
      runner.undone();
      if (touched || runner.stale) this.#readSchemaAnew();
    }
  }

  #asNext(data: Uint8Array): CommandEntry {
    const { index, term } = this.position;
    const command = this.#commandOf({ index: index + 1, term, kind: 'command', data, render: 0 });
    invariant(command?.kind === 'command', 'only statements are rehearsed');
    return command;
  }

  /** Runs an interactive transaction and undoes it; see Writer. */
  tryTransaction(trial: Trial): TrialResult {
    const { runner } = this.#context;
    const { transactions } = this.#ledger;
    let touched = true;
    try {
      transactions.begin();
      const { result, touchesSchema } = tryTransaction(this.#context, trial);
      touched = touchesSchema;
      return result;
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      return { kind: 'trouble', reason: `${thrown.message} (${thrown.code})` };
    } finally {
      transactions.rollback();
      runner.undone();
      if (touched || runner.stale) this.#readSchemaAnew();
    }
  }

  /** What is open is never committed now: the next writer has its entries from the log. */
  #lost(thrown: unknown): unknown {
    this.#group.end();
    if (!(thrown instanceof MachineError)) return thrown;
    this.#returnToCommitted();
    return machineFault(
      `entry ${this.position.index + 1} cannot be applied on this machine`,
      thrown,
    );
  }

  #notYetApplied(entries: readonly CommittedEntry[]): readonly CommittedEntry[] {
    return entries.filter(({ index }) => index > this.position.index);
  }

  /** After an error of the machine: once more, a transaction each, so that the culprit is alone. */
  #applyOneByOne(entries: readonly CommittedEntry[]): void {
    for (;;) {
      try {
        this.#returnToCommitted();
        this.#readSchemaAnew();
        this.#applyAll(this.#notYetApplied(entries), true);
        return;
      } catch (thrown) {
        if (!(thrown instanceof MachineError)) throw this.#lost(thrown);
        this.#returnToCommitted();
        if (!this.#failures.blame(this.position.index + 1, thrown)) throw this.#lost(thrown);
      }
    }
  }

  /** Whether all were small writes. Unless `alone`, the last transaction may be open still. */
  #applyAll(entries: readonly CommittedEntry[], alone: boolean): boolean {
    const sinceMs = this.#times.lastMs;
    let areSmall = true;
    for (const entry of entries) {
      const command = this.#commandOf(entry);
      areSmall &&= command?.kind === 'command' && command.work.command.small === true;
      // What was answered does not wait behind what may take long.
      const mayWait = areSmall && this.#group.hasTimeFor(this.#times.lastMs - sinceMs);
      if (!mayWait && this.#group.isOpen) this.#commitBatch();
      const kept = command?.kind === 'command' ? this.#keptFor(command) : undefined;
      if (command?.kind === 'maintenance') {
        this.#commitBatch();
        this.#applyMaintenance(command);
      } else if (command?.kind === 'load') {
        this.#applyLoad(command.load);
        if (alone) this.#commitBatch();
      } else if (command !== undefined && kept !== undefined) {
        this.#outcomes.add(entry, applyRepeated(this.#ledger, command, kept));
        if (alone) this.#commitBatch();
      } else if (command !== undefined && (command.work.solo || this.#schemaSolo)) {
        this.#commitBatch();
        this.#outcomes.add(entry, applySolo(this.#context, command));
      } else {
        if (!this.#ledger.begun) this.#ledger.begin();
        if (command === undefined) this.#applyOther(entry);
        else this.#outcomes.add(entry, applyInBatch(this.#context, command));
        if (alone || this.#context.runner.stale) this.#commitBatch();
        if (this.#context.runner.stale) this.#readSchemaAnew();
      }
      if (entry.index % outcomeMarkStride === 0) this.#mark();
      this.#times.ended(entry.index);
      if (this.replaced) break;
    }
    return areSmall;
  }

  #mark(): void {
    const { index, chain } = this.position;
    this.#marks.push({ index, chain });
  }

  #commandOf(entry: CommittedEntry): Decoded | undefined {
    if (entry.kind !== 'command') return undefined;
    const proposal = this.#inTime(decodeProposal(entry.data));
    // Before a load takes it for bytes that nobody can read, and goes on.
    knownLevelOf(proposal);
    const startedMs = entry.render === 0 ? 0 : this.#context.nowMs();
    if (isMaintenance(proposal.command)) return { kind: 'maintenance', entry, proposal };
    if (isLoadStep(proposal.command)) {
      return { kind: 'load', load: { entry, proposal, startedMs } };
    }
    const work = commandWork(proposal, this.#context.runner.texts);
    const { idempotency, interactive } = work.command;
    // Whoever commits a transaction has seen what its statements did.
    const render = interactive === undefined ? (idempotency?.render ?? entry.render) : 0;
    return { kind: 'command', entry, work, render, startedMs };
  }

  /** A leader writes no time before that of the last entry; should one, time stands still. */
  #inTime(proposal: Proposal): Proposal {
    const { timeMs } = this.#ledger.position;
    return proposal.timeMs < timeMs ? { ...proposal, timeMs } : proposal;
  }

  #applyLoad(load: LoadEntry): void {
    const applied = this.#loads.apply(load, () => this.#commitBatch());
    if (applied.kind === 'replaced') this.#replacedAt = applied.position;
    this.#outcomes.add(load.entry, applied.outcome);
  }

  #applyMaintenance(command: MaintenanceEntry): void {
    const { outcome, replacedAt, touchesSchema, skipped } = applyMaintenance(
      this.#maintenance,
      command,
    );
    if (skipped) this.#vacuumsSkipped += 1;
    this.#replacedAt = replacedAt;
    this.#outcomes.add(command.entry, outcome);
    if (touchesSchema || this.#context.runner.stale) this.#readSchemaAnew();
  }

  /** What came of the request when it was sent first, if it was. */
  #keptFor(command: CommandEntry): Repetition | undefined {
    // One that a restart interrupted is not known yet.
    const repeatable = mayBeRepeated(command.work.command);
    if (!repeatable || this.#ledger.position.statementsDone > 0) return undefined;
    if (!this.#ledger.begun) this.#ledger.begin();
    return findKept(this.#ledger, command);
  }

  /** Barriers move the applied index, configurations replace the stored one as well. */
  #applyOther(entry: CommittedEntry): void {
    this.#ledger.startEntry(entry);
    if (entry.kind === 'configuration') {
      this.#ledger.store.writeValue(configurationKey, this.#configurationFrom(entry.data));
    }
    this.#ledger.moveTo(this.#ledger.after(entry, this.#ledger.position.timeMs, false));
  }

  /** Leaving a joint configuration brings no particulars of members: those on record stay. */
  #configurationFrom(data: Uint8Array): Uint8Array {
    const next = decodeConfiguration(data);
    requireSettings(this.#ledger.store, next.context);
    const stored = this.#ledger.store.readValue(configurationKey);
    if (next.context.length > 0 || !(stored instanceof Uint8Array)) return data;
    return encodeConfiguration({ ...next, context: decodeConfiguration(stored).context });
  }

  #commitBatch(): void {
    if (!this.#ledger.begun || this.replaced) return;
    this.#ledger.commitSurely(this.#ledger.position);
    if (this.#group.end()) this.#onCommitted(this.position.index);
  }

  /**
   * As a writer that starts does: in which order objects were made, and the statistics of an
   * ANALYZE that was undone, live on in memory and would show in plans and in what triggers do
   * first.
   */
  #readSchemaAnew(): void {
    ofMachine(() => {
      this.#engine.readSchemaAnew();
      this.#context.runner.forgetSchema();
      this.#schemaSolo = schemaNeedsSolo(this.#engine);
    });
  }

  #returnToCommitted(): void {
    this.#ledger.returnToCommitted();
    this.#outcomes.returnTo(this.position.index);
    this.#marks = this.#marks.filter(({ index }) => index <= this.position.index);
  }
}

/** An entry that is a command, decoded: statements, a step of a load, or maintenance. */
type Decoded =
  | ({ readonly kind: 'command' } & CommandEntry)
  | { readonly kind: 'load'; readonly load: LoadEntry }
  | ({ readonly kind: 'maintenance' } & MaintenanceEntry);
