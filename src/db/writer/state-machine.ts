// Applies log entries to one database file, several in one SQLite transaction. The same log gives
// the same database, wherever transactions end and restarts happen (docs/internals/write-path.md).
// No transaction begins unless the file is where this writer left it, and none commits without its
// position in the log.
//
// The outcome on the engine that executed an entry is the one that its client was told. If this
// engine is another one and gets another outcome or other rows, it undoes the entry and stops
// before it. Engines differ in the operator's extensions, or in a release's functions.

import { CodedError } from '#base/errors.ts';
import { invariant, unreachable } from '#base/invariant.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { batchOutcomesBytesMax } from '#base/limits.ts';
import { isNewerSqlite, sqliteVersions } from '#base/sqlite-versions.ts';
import type { DeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { haveSameArithmetic, haveSameBuild } from '#db/determinism/engine-fingerprint.ts';
import { buildLoadedGeneration, loadGenerationName } from '#db/load/build-generation.ts';
import { DigestMismatch, type LoadEnd, LoadStore } from '#db/load/load-store.ts';
import { touchesSchema } from '#db/sql/statement-text.ts';
import type { Engine } from '#db/sqlite/connection.ts';
import { MachineError, machineFault, withMachineErrors } from '#db/sqlite/machine-errors.ts';
import type { ResultLimits } from '#db/sqlite/results.ts';
import { adoptSettings } from '#db/storage/cluster-settings.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { makeCurrent } from '#db/storage/generations.ts';
import {
  chainOf,
  OutcomeChain,
  type OutcomeMark,
  outcomeMarkStride,
} from '#db/storage/outcome-chain.ts';
import {
  configurationKey,
  maintenanceKey,
  type Position,
  type PositionStore,
} from '#db/storage/position.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeConfiguration, encodeConfiguration } from '#protocol/configuration-codec.ts';
import { refusedFileResult } from '#protocol/load-errors.ts';
import { decodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import { decodeMaintenance, erasesResults, sqliteSwitchIn } from '#protocol/maintenance-codec.ts';
import { type Outcome, outcomeBytesOf } from '#protocol/outcome.ts';
import { decodeProposal, type Execution, type Proposal } from '#protocol/proposal.ts';
import { malformedMessage, noBytes } from '#protocol/protobuf.ts';
import { enforcementAtFirstWrite, type KeyEnforcement, nextEnforcement } from './foreign-keys.ts';
import { IdempotencyStore, storedOutcomeOf } from './idempotency.ts';
import { type ParsedCommand, parseCommand } from './parsed-command.ts';
import {
  type Failures,
  type KeptWrite,
  noResults,
  Session,
  type SessionOptions,
  type SessionResult,
} from './session.ts';
import { StatementRunner } from './statement-runner.ts';
import { TransactionControl } from './transactions.ts';
import { vacuumGeneration } from './vacuum.ts';
import type { AppliedBatch, BlockedEntry, CommittedEntry } from './writer.ts';

export interface StateMachineOptions {
  readonly engine: Engine;
  /** See `EngineIdentity.id`. */
  readonly engineId: string;
  readonly store: PositionStore;
  readonly functions: DeterministicFunctions;
  readonly epoch: number;
  /** See `WriterOptions`. */
  readonly foreignKeys?: boolean | undefined;
  readonly limits: ResultLimits;
  readonly effects: FileEffects & { readonly dataDirectory: string };
  /** Each entry is committed by itself, as change capture requires. */
  readonly oneByOne: boolean;
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
  /** See `WriterOptions`. */
  readonly keptWrites?: KeptWrite[] | undefined;
}

/** Where an entry is in the log. */
export type EntryId = Pick<CommittedEntry, 'index' | 'term'>;

/** The command is now the last entry of the open transaction. */
export interface Executed {
  readonly kind: 'executed';
  readonly outcome: Outcome;
  /** What another node needs to repeat it. `cpuMs` is left to the caller. */
  readonly execution: Execution;
}

/** Unless the result is `Executed`, nothing has changed. */
export type ExecuteResult =
  Executed | { readonly kind: 'needs-own-transaction' } | { readonly kind: 'mixed-foreign-keys' };

/** An entry in the open transaction, with what it takes to apply it again after a rollback. */
type OpenEntry =
  | { readonly entry: EntryId; readonly proposal: Proposal; readonly command: Command }
  | { readonly entry: CommittedEntry };

type EntryTimes = Pick<Position, 'timeMs' | 'clusterTimeMs'>;

/** An outcome this short is returned even when the batch has used up its bytes. */
const shortOutcomeBytes = 16 * 1024;

/** The state machine of one database file. Unless noted, methods throw MachineError. */
export class StateMachine {
  readonly options: StateMachineOptions;
  readonly transactions: TransactionControl;
  readonly runner: StatementRunner;
  readonly idempotency: IdempotencyStore;
  readonly loads: LoadStore;
  /** How often there was no disk space for a VACUUM. */
  vacuumsSkipped = 0;
  /** Once it is set, `apply` ignores its entries. */
  blocked: BlockedEntry | undefined;
  #committed: Position;
  /** The position within the open transaction. */
  #open: Position;
  #openEntries: OpenEntry[] = [];
  /** Another file has become the database, or it needs another SQLite. This machine is finished. */
  #isReplaced = false;
  // For the next `AppliedBatch`:
  #marks: OutcomeMark[] = [];
  #mismatches: number[] = [];
  #outcomes: AppliedBatch['outcomes'][number][] = [];
  #outcomeBytes = 0;
  readonly #otherEngines = new Set<string>();

  constructor(options: StateMachineOptions) {
    const { engine, store, functions, limits, nowMs } = options;
    const transactions = new TransactionControl(engine);
    this.options = options;
    this.transactions = transactions;
    this.runner = new StatementRunner({ engine, transactions, functions, limits, nowMs });
    this.idempotency = new IdempotencyStore(engine);
    this.loads = new LoadStore(engine, store);
    this.#committed = store.read();
    this.#open = this.#committed;
  }

  /** The committed position. */
  get position(): Position {
    return this.#committed;
  }

  get hasOpenEntries(): boolean {
    return this.#openEntries.length > 0;
  }

  /** Whether the open transaction can take another entry. It cannot after a change of schema. */
  get acceptsMoreEntries(): boolean {
    return this.transactions.open && !this.runner.needsReset;
  }

  /**
   * Applies the entries that are not open yet, and commits all. It stops after an entry that
   * replaces the database file or if `mustPause`, and before one that is blocked.
   *
   * @throws CodedError `storage_failed` or `disk_full` if the machine failed twice;
   *   `config_invalid` if the cluster's settings differ from this database's
   */
  apply(entries: readonly CommittedEntry[], mustPause?: () => boolean): AppliedBatch {
    try {
      withMachineErrors(() => this.#applyMissing(entries, this.options.oneByOne, mustPause));
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      // One by one, so that everything before a failing entry is committed.
      this.#runOrFail(() => {
        this.rollback();
        this.#applyMissing(entries, true);
      });
    }
    const { index, term, schemaIndex, chain } = this.#committed;
    const otherEngines = [...this.#otherEngines];
    this.#otherEngines.clear();
    this.#outcomeBytes = 0;
    return {
      appliedIndex: index,
      appliedTerm: term,
      schemaIndex,
      outcomeChain: chain,
      marks: this.#marks.splice(0),
      outcomes: this.#outcomes.splice(0),
      replaced: this.#isReplaced,
      mismatches: this.#mismatches.splice(0),
      ...(this.blocked && { blocked: this.blocked }),
      otherEngines,
    };
  }

  /**
   * Executes a command as the next entry, without committing it. If the proposal has no
   * `execution`, this is its first run, which may take several attempts.
   */
  execute(entry: EntryId, proposal: Proposal, command: Command, render: number): ExecuteResult {
    const { execution } = proposal;
    const steps = this.#stepsOf(command);
    const failures: Failures = new Map();
    for (const failure of execution?.failures ?? []) failures.set(failure.statement, failure);
    let keys = this.#initialEnforcement(command, steps, execution);
    const digestsRows = proposal.digestsRows === true;
    if (!this.canJoin(keys, digestsRows, steps)) return { kind: 'needs-own-transaction' };
    this.runner.digestRows(digestsRows);
    const known = this.idempotency.knownOutcome(command, proposal.clusterTimeMs);
    if (known !== undefined) return this.#skip(entry, proposal, command, keys, known);
    const { timeMs, seed } = command.interactive ?? proposal;
    const isReplay = execution !== undefined;
    for (;;) {
      const startedMs = this.options.nowMs();
      const failuresBefore = failures.size;
      const session = this.openSession({ command, timeMs, seed, keys, failures, isReplay }, steps);
      const result = session.runAll(steps, render);
      if (result.ending === 'finished') {
        const elapsedMs = this.options.nowMs() - startedMs;
        return this.closeSession(entry, proposal, command, session, result, elapsedMs);
      }
      this.discardFrom(entry.index);
      if (result.ending === 'rolled-back') {
        // The next attempt skips the statement that made SQLite roll back.
        invariant(failures.size > failuresBefore, 'each lost transaction records another failure');
        continue;
      }
      if (this.hasOpenEntries) return { kind: 'needs-own-transaction' };
      const next = nextEnforcement[keys];
      if (next === undefined) return { kind: 'mixed-foreign-keys' };
      keys = next;
      failures.clear();
    }
  }

  /** Whether an entry can follow the open ones, if there are any, in their transaction. */
  canJoin(keys: KeyEnforcement, digestsRows: boolean, steps: readonly ParsedCommand[]): boolean {
    if (!this.hasOpenEntries) return true;
    const changesSchema = steps.some(({ statements }) =>
      statements.some(({ parsed }) => parsed !== undefined && touchesSchema(parsed)),
    );
    const { runner } = this;
    return (
      (keys === 'on') === runner.keys.enforced && digestsRows === runner.rows.isOn && !changesSchema
    );
  }

  /** Opens the session of the next entry. `steps` are those that are known now. */
  openSession(options: SessionOptions, steps: readonly ParsedCommand[]): Session {
    const { runner } = this;
    this.#begin(options.keys);
    if (
      options.command.interactive !== undefined ||
      steps.some((step) => runner.seesCounters(step))
    ) {
      // This write gives last_insert_rowid() and changes() the same values on every replica.
      this.options.store.write(this.#open);
    }
    this.options.functions.startEntry(options.timeMs, options.seed);
    runner.rows.startEntry();
    return new Session(runner, this.transactions, options, this.options.keptWrites);
  }

  /** Ends a session, remembers its outcome for retries, and makes it the next entry. */
  closeSession(
    entry: EntryId,
    proposal: Proposal,
    command: Command,
    session: Session,
    result: SessionResult = noResults,
    elapsedMs = 0,
  ): Executed {
    const { results, error, status } = session.end(result);
    let stored = proposal.execution?.stored;
    if (command.idempotency !== undefined || command.interactive !== undefined) {
      const outcome = stored ?? storedOutcomeOf(command, error, results);
      // Only the leader runs reads, and the limits on rows and messages may differ by node.
      if (status !== 'succeeded' || session.returnsRows) stored = outcome;
      const { clusterTimeMs } = proposal;
      this.idempotency.insert({ entry: entry.index, clusterTimeMs, command, status, outcome });
    }
    const execution: Execution = {
      digest: session.chain.digest(),
      cpuMs: 0,
      foreignKeys: session.keys === 'on',
      failures: session.failures,
      stored,
      rowsDigest: this.runner.rows.finishEntry(),
    };
    this.#moveTo(this.#positionAfter(entry, proposal, session.chain, session.schemaChanged));
    this.#openEntries.push({ entry, proposal: { ...proposal, execution }, command });
    const json = results === '' ? noBytes : Buffer.from(results);
    const microseconds = Math.round(elapsedMs * 1000);
    const { costs = [] } = result;
    const outcome = { kind: 'results', json, error, microseconds, costs } as const;
    return { kind: 'executed', execution, outcome };
  }

  /** Applies a barrier or a configuration without committing it. */
  record(entry: CommittedEntry): void {
    this.#begin();
    if (entry.kind === 'configuration') this.#configure(entry.data);
    this.#moveTo(this.#positionAfter(entry, this.#open, new OutcomeChain()));
    this.#openEntries.push({ entry });
  }

  /** Discards entry `index`: rolls back, and applies the open entries before it again. */
  discardFrom(index: number): void {
    const earlier = this.#openEntries.filter(({ entry }) => entry.index < index);
    this.transactions.rollback();
    this.#open = this.#committed;
    this.#openEntries = [];
    this.#marks = this.#marks.filter((mark) => mark.index <= this.#committed.index);
    this.runner.afterRollback(false);
    this.runner.reset();
    for (const open of earlier) {
      if ('proposal' in open) {
        const { kind } = this.execute(open.entry, open.proposal, open.command, 0);
        invariant(kind === 'executed', 'entries that shared a transaction can do so again');
      } else this.record(open.entry);
    }
  }

  /** Discards everything that is not committed. */
  rollback(): void {
    this.discardFrom(0);
    const last = this.#committed.index;
    this.#outcomes = this.#outcomes.filter(({ index }) => index <= last);
    this.#mismatches = this.#mismatches.filter((index) => index <= last);
  }

  /**
   * Commits a write that changes no user data, which restarts the WAL.
   *
   * @param housekeeping may change internal tables
   * @throws as `apply`
   */
  commitNoOp(housekeeping?: () => void): void {
    this.#runOrFail(() => {
      this.#begin();
      housekeeping?.();
      // SQLite does not write a row that is replaced by itself.
      this.options.store.write({ ...this.#open, chain: Buffer.alloc(0) });
      this.#commit();
    });
  }

  #applyMissing(
    entries: readonly CommittedEntry[],
    oneByOne: boolean,
    mustPause?: () => boolean,
  ): void {
    for (const entry of entries) {
      if (this.blocked !== undefined) break;
      if (entry.index <= this.#open.index) continue;
      if (entry.kind === 'command') this.#collectOutcome(entry, this.#applyProposal(entry));
      else this.record(entry);
      if (this.#isReplaced) return;
      if (oneByOne || this.runner.needsReset) this.#commit();
      if (mustPause?.() === true) break;
    }
    this.#commit();
  }

  #applyProposal(entry: CommittedEntry): Outcome | undefined {
    const proposal = entry.proposal ?? decodeProposal(entry.data);
    const { engineId } = this.options;
    // Nodes with different floating-point results refuse each other as peers. So the entry has no
    // digest of its rows, which could show whether this node stores the same values.
    if (!haveSameArithmetic(proposal.engine ?? engineId, engineId)) {
      return this.#block(entry, proposal, 'computes other floating-point results');
    }
    const kind = commandKindOf(proposal.command);
    switch (kind) {
      case 'sql':
        return this.#applySql(entry, proposal);
      case 'load-step':
        return this.#applyAlone(() => this.#load(entry, proposal));
      case 'maintenance':
        return this.#applyAlone(() => ({ error: this.#maintain(entry, proposal) }));
      default:
        return unreachable(kind);
    }
  }

  /** Applies an entry in a transaction of its own. The `error` says why it is refused, if it is. */
  #applyAlone(apply: () => { error: string | undefined; json?: Uint8Array }): Outcome {
    this.#commit();
    const { error = '', json = noBytes } = apply();
    if (!this.#isReplaced) this.#commit();
    return { kind: 'results', json, error, microseconds: 0 };
  }

  #applySql(entry: CommittedEntry, proposal: Proposal): Outcome | undefined {
    const command = decodeCommand(proposal.command);
    const { outcome, execution } = this.#executeCommitted(entry, proposal, command, entry.render);
    const expected = proposal.execution ?? execution;
    const isSameOutcome = Buffer.compare(execution.digest, expected.digest) === 0;
    if (!this.#isFromOtherEngine(proposal)) {
      // One of the two databases has diverged, and the majority decides which.
      if (!isSameOutcome) this.#mismatches.push(entry.index);
      return outcome;
    }
    if (!isSameOutcome) return this.#block(entry, proposal, 'gets another outcome');
    if (Buffer.compare(execution.rowsDigest ?? noBytes, expected.rowsDigest ?? noBytes) !== 0)
      return this.#block(entry, proposal, 'stores other values');
    const { engine = '' } = proposal;
    if (!haveSameBuild(engine, this.options.engineId)) this.#otherEngines.add(engine);
    return outcome;
  }

  #isFromOtherEngine({ engine }: Proposal): boolean {
    return engine !== undefined && engine !== this.options.engineId;
  }

  #block({ index }: EntryId, { engine }: Proposal, difference: string): undefined {
    this.discardFrom(index);
    const reason = `was executed by engine ${engine}, and this node's engine ${this.options.engineId} ${difference}`;
    this.blocked = { index, reason };
  }

  /** Like `execute`, but commits the open entries if they are in the way. */
  #executeCommitted(
    entry: EntryId,
    proposal: Proposal,
    command: Command,
    render: number,
  ): Executed {
    let result = this.execute(entry, proposal, command, render);
    if (result.kind === 'needs-own-transaction') {
      this.#commit();
      result = this.execute(entry, proposal, command, render);
    }
    invariant(result.kind === 'executed', 'the leader has settled the foreign keys of an entry');
    return result;
  }

  /** The request, or the steps of an interactive transaction. */
  #stepsOf(command: Command): readonly ParsedCommand[] {
    let number = 0;
    return (command.interactive?.steps?.map(decodeCommand) ?? [command]).map((step) => {
      const parsed = parseCommand(step, this.runner.texts, number);
      number += parsed.statements.length;
      return parsed;
    });
  }

  #initialEnforcement(
    { foreignKeys = this.runner.keys.enforcedByDefault }: Command,
    [first]: readonly ParsedCommand[],
    execution: Execution | undefined,
  ): KeyEnforcement {
    if (execution !== undefined) return execution.foreignKeys ? 'on' : 'off';
    return enforcementAtFirstWrite(first?.statements ?? [], foreignKeys);
  }

  /** Makes an entry of a command whose outcome is known, without running its statements. */
  #skip(
    entry: EntryId,
    proposal: Proposal,
    command: Command,
    keys: KeyEnforcement,
    outcome: Outcome,
  ): Executed {
    this.#begin(keys);
    const chain = chainOf(outcome.kind);
    this.#moveTo(this.#positionAfter(entry, proposal, chain));
    this.#openEntries.push({ entry, proposal, command });
    const foreignKeys = keys === 'on';
    this.runner.rows.startEntry();
    const execution = {
      digest: chain.digest(),
      cpuMs: 0,
      foreignKeys,
      failures: [],
      stored: undefined,
      rowsDigest: this.runner.rows.finishEntry(),
    };
    return { kind: 'executed', outcome, execution };
  }

  #maintain(entry: EntryId, proposal: Proposal): undefined {
    const sqlite = sqliteSwitchIn(proposal.command);
    if (sqlite !== undefined) return this.#switchSqlite(entry, proposal, sqlite);
    const kind = decodeMaintenance(proposal.command);
    if (kind === undefined) throw malformedMessage('maintenance of an unknown kind');
    // Erase the results before VACUUM copies the database, or they would stay in the copy's free
    // space. After a crash the entry is applied again, and erasing twice is harmless.
    if (erasesResults(proposal.command)) this.commitNoOp(() => this.idempotency.eraseResults());
    if (kind === 'optimize') this.#executeCommitted(entry, proposal, analyzeCommand, 0);
    else this.#vacuum(this.#positionAfter(entry, proposal, chainOf('')));
    if (!this.#isReplaced) this.options.store.writeValue(maintenanceKey(kind), proposal.timeMs);
  }

  /** Records the SQLite for the following entries. The caller must open the database again. */
  #switchSqlite(entry: EntryId, proposal: Proposal, version: string): undefined {
    const { store } = this.options;
    if (!sqliteVersions.includes(version)) {
      const reason = `switches the cluster to SQLite ${version}, which this release lacks`;
      this.blocked = { index: entry.index, reason };
      return;
    }
    this.#begin();
    // Two leaders may each have proposed a switch.
    const isNewer = isNewerSqlite(version, store.readSqlite());
    if (isNewer) store.writeSqlite(version);
    this.#moveTo(this.#positionAfter(entry, proposal, chainOf('')));
    this.#commit();
    this.#isReplaced = isNewer;
  }

  #vacuum(position: Position): void {
    const { effects } = this.options;
    const paths = currentDatabaseFiles(effects.dataDirectory, effects.files);
    const generation = vacuumGeneration({ ...effects, paths, position });
    if (generation !== undefined) {
      this.#switchTo(generation, position);
      return;
    }
    // Without space for a second file, this replica keeps the first. The content is the same.
    this.vacuumsSkipped += 1;
    this.#begin();
    this.#moveTo(position);
  }

  /** Applies a step of a load. The `error` says why it is refused, if it is. */
  #load(entry: EntryId, proposal: Proposal): { error: string | undefined; json?: Uint8Array } {
    const { loads } = this;
    const { clusterTimeMs } = proposal;
    const step = loadStepFrom(proposal.command);
    this.#begin();
    let problem: string | undefined;
    let fileProblem: string | undefined;
    if (step === undefined) problem = 'it cannot be read';
    else if (step.kind !== 'database') problem = loads.applyStep(step, entry.index, clusterTimeMs);
    else if (!loads.isFinished(step)) {
      problem = loads.validate(step, clusterTimeMs);
      if (problem === undefined) fileProblem = this.#finishLoad(entry, proposal, step);
    }
    if (this.#isReplaced || this.blocked !== undefined) return { error: undefined };
    const error = problem ?? fileProblem;
    const chain = chainOf(error === undefined ? '' : 'LOAD_REFUSED');
    this.#moveTo(this.#positionAfter(entry, proposal, chain));
    return { error, json: fileProblem === undefined ? noBytes : refusedFileResult };
  }

  /** Turns the chunks into the database. Returns why the file is refused, if it is. */
  #finishLoad(entry: EntryId, proposal: Proposal, step: LoadEnd): string | undefined {
    const { engine, effects } = this.options;
    const position = this.#positionAfter(entry, proposal, chainOf(''), true);
    const chunks = this.loads.chunks(step);
    let problem: string | undefined;
    try {
      problem = buildLoadedGeneration({ ...effects, engine, chunks, position, step });
    } catch (thrown) {
      if (thrown instanceof DigestMismatch) return thrown.message;
      throw thrown;
    }
    if (problem === undefined) this.#switchTo(loadGenerationName(position), position);
    // The file has passed the checks of its leader.
    else if (this.#isFromOtherEngine(proposal))
      this.#block(entry, proposal, 'refuses the file that it loads');
    else this.loads.clear();
    return problem;
  }

  /** @throws CodedError, because after a failure it is unknown which file is current */
  #switchTo(generation: string, position: Position): void {
    const { effects } = this.options;
    this.transactions.rollback();
    try {
      withMachineErrors(() => makeCurrent(effects.dataDirectory, generation, effects));
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      throw machineFault('cannot switch to the new database file', thrown);
    }
    this.#moveTo(position);
    this.#committed = position;
    this.#isReplaced = true;
  }

  /** Takes an entry's settings. In data format 3 it has nothing else. */
  #configure(data: Uint8Array): void {
    const { store } = this.options;
    const next = decodeConfiguration(data);
    const { keys } = this.runner;
    const fixed = this.#open.index === 0 ? this.options.foreignKeys : keys.enforcedByDefault;
    const settings = adoptSettings(store, next.context, fixed);
    if (settings !== undefined) keys.enforcedByDefault = settings.foreignKeys;
    if (next.voters.length === 0) return;
    const stored = store.readValue(configurationKey);
    // An entry that leaves a joint configuration has no member details, so the stored ones stay.
    const keepsRecord = next.context.length === 0 && stored instanceof Uint8Array;
    const { context } = keepsRecord ? decodeConfiguration(stored) : next;
    store.writeValue(configurationKey, encodeConfiguration({ ...next, context }));
  }

  /** Opens a transaction unless one is open. Fails if another writer has taken this file over. */
  #begin(keys?: KeyEnforcement): void {
    if (this.transactions.open) return;
    if (keys !== undefined) this.runner.enforceKeys(keys === 'on');
    this.transactions.begin();
    const fence = this.options.store.readFence();
    invariant(
      fence.index === this.#committed.index && fence.epoch === this.options.epoch,
      'the stored position matches the position in memory',
    );
  }

  #commit(): void {
    if (this.transactions.open) {
      this.options.store.write(this.#open);
      if (!this.transactions.commit()) this.#mismatches.push(this.#open.index);
      this.#committed = this.#open;
    }
    this.#openEntries = [];
    this.runner.reset();
  }

  #positionAfter(
    { index, term }: EntryId,
    { timeMs, clusterTimeMs }: EntryTimes,
    outcomes: OutcomeChain,
    schemaChanged = false,
  ): Position {
    invariant(index === this.#open.index + 1, 'entries are applied in order');
    const schemaIndex = schemaChanged ? index : this.#open.schemaIndex;
    const chain = outcomes.link(this.#open.chain, index);
    return { index, term, timeMs, clusterTimeMs, schemaIndex, chain };
  }

  #moveTo(position: Position): void {
    const { index, chain } = position;
    this.#open = position;
    if (index % outcomeMarkStride === 0) this.#marks.push({ index, chain });
  }

  #runOrFail(work: () => void): void {
    try {
      withMachineErrors(work);
    } catch (thrown) {
      if (!(thrown instanceof MachineError)) throw thrown;
      this.transactions.rollback();
      const action = `entry ${this.#committed.index + 1} cannot be applied on this machine`;
      throw machineFault(action, thrown);
    }
  }

  /** Each of a thousand entries may have megabytes of rows, so their total is bounded. */
  #collectOutcome({ index, render }: CommittedEntry, result: Outcome | undefined): void {
    if (render === 0 || result === undefined || this.blocked !== undefined) return;
    const bytes = outcomeBytesOf(result);
    if (bytes > shortOutcomeBytes) {
      if (this.#outcomeBytes + bytes > batchOutcomesBytesMax) return;
      this.#outcomeBytes += bytes;
    }
    this.#outcomes.push({ index, outcome: result });
  }
}

/** Undefined for malformed bytes, on every replica. */
const loadStepFrom = (command: Uint8Array): LoadStep | undefined => {
  try {
    return decodeLoadStep(command);
  } catch (thrown) {
    if (thrown instanceof CodedError && thrown.code === 'bad_request') return undefined;
    throw thrown;
  }
};

const analyzeCommand: Command = {
  texts: ['ANALYZE'],
  statements: [{ text: 0, positional: [], named: [] }],
  transaction: true,
  schemaIndex: 0,
  changesSchema: true,
  user: '',
  requestId: '',
};
