// An interactive transaction on the leader's writer. Its steps run in one session as they arrive.
// At the commit, those that did more than read become one command, which followers run at once.
//
// A concurrent transaction gets a new one of these for each of its calls, which first replays the
// earlier steps. If one of them gives another result than its client has seen, that is a conflict.

import { hash } from 'node:crypto';
import { payloadBytesMax } from '#base/limits.ts';
import { atOnce } from '#base/sliced.ts';
import { findUnsetCounter, type Written, writtenAfter } from '#db/sql/counter-calls.ts';
import { formatErrorResult } from '#db/sqlite/results.ts';
import { partOfStep } from '#protocol/bulk-step.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { type TransactionCommit, transactionCommandOf } from '#protocol/entry-data.ts';
import { renderBits } from '#protocol/outcome.ts';
import type { Proposal } from '#protocol/proposal.ts';
import { withRowids } from '#protocol/reserved-rowids.ts';
import { type KeyEnforcement, nextEnforcement } from './foreign-keys.ts';
import {
  isRead,
  type ParsedCommand,
  parseCommand,
  type SingleStatement,
} from './parsed-command.ts';
import { mixedForeignKeys, tooLarge } from './refusals.ts';
import type { RowidReservations } from './rowid-reservations.ts';
import type { Failures, Session, SessionResult } from './session.ts';
import type { EntryId, Executed, StateMachine } from './state-machine.ts';
import { StepRowids } from './step-rowids.ts';
import type { HeldBegin, ReplayedStep, StepResult, TransactionStep } from './writer.ts';

/** Reads that are not recorded are numbered from here, so they draw random numbers of their own. */
const firstReadNumber = 2 ** 31;

/** More than a rowid adds to a command. */
const rowidBytesMax = 24;

/** What a replay compares: rows, counts, rowids and errors. */
export const digestOf = (json: Uint8Array): string => hash('sha256', json, 'base64');

/** Only rows and savepoints can be undone without a trace, and so be tried beside other writes. */
const isReplayable = ({ parsed }: SingleStatement): boolean =>
  parsed === undefined ||
  parsed.access === 'read' ||
  parsed.access === 'write' ||
  (parsed.access === 'connection' && parsed.pragma === undefined);

/** A step that is ready to run. */
interface ParsedStep extends TransactionStep {
  readonly decoded: Command;
  readonly parsed: ParsedCommand;
  /** See `StepRowids.attach`. */
  readonly firstRowids: string[];
}

/** Methods may throw MachineError. After that or a refusal, the caller rolls back. */
export class InteractiveTransaction {
  readonly #machine: StateMachine;
  readonly #begin: HeldBegin;
  /** The steps that did more than read. */
  readonly #steps: { readonly encode: () => Uint8Array; readonly parsed: ParsedCommand }[] = [];
  readonly #failures: Failures = new Map();
  readonly #rowids: StepRowids;
  #session: Session | undefined;
  #statements = 0;
  #reads = 0;
  #bytes = 0;
  #written: Written = 'none';

  constructor(machine: StateMachine, begin: HeldBegin, reservations: RowidReservations) {
    this.#machine = machine;
    this.#begin = begin;
    reservations.followSchema(machine.position.schemaIndex);
    this.#rowids = new StepRowids(reservations);
  }

  /** The command that replays the steps so far. */
  commandOf(commit?: TransactionCommit): Command {
    const steps = this.#steps.map(({ encode }) => encode());
    return transactionCommandOf(this.#begin, steps, commit);
  }

  get seed(): Uint8Array {
    return this.#begin.seed;
  }

  get digestsRows(): boolean {
    return this.#begin.digestsRows === true;
  }

  /** Whether it can follow the entries that the writer has open. */
  get canJoin(): boolean {
    return this.#machine.canJoin(this.#initialKeys, this.digestsRows, []);
  }

  /** Runs a step while the transaction holds the writer. */
  step(step: TransactionStep): StepResult {
    return this.#execute(this.#parse(step));
  }

  /** Runs a step while it does not. Undefined if the step needs the writer, and has not run. */
  tryStep(step: TransactionStep): StepResult | undefined {
    const ready = this.#parse(step);
    return ready.parsed.statements.every(isReplayable) ? this.#execute(ready) : undefined;
  }

  /** Runs the earlier steps of a concurrent transaction. False for a conflict. */
  replay(steps: readonly ReplayedStep[]): boolean {
    return steps.every((step) => {
      const result = this.#execute(this.#parse(step, step.firstRowids));
      if (result.kind !== 'ran' || result.rolledBack || this.#rowids.hasTakenNumber) return false;
      return digestOf(result.json) === step.digest;
    });
  }

  /** Undoes its steps, which were to be entry `index`. The entries before that stay. */
  discard(index: number): void {
    const machine = this.#machine;
    if (machine.hasOpenEntries && machine.transactions.open) this.#session?.discard();
    else machine.discardFrom(index);
  }

  /** Ends the session, and makes it the next entry. `command` is from {@link commandOf}. */
  finish(entry: EntryId, proposal: Proposal, command: Command): Executed {
    return this.#machine.closeSession(entry, proposal, command, this.#currentSession());
  }

  /** Call it if that entry keeps the changes, and will be proposed. */
  noteCommitted(): void {
    this.#rowids.noteCommitted();
  }

  #parse(step: TransactionStep, chosen: readonly string[] = []): ParsedStep {
    const { command, render, isBulk, rowids = [] } = step;
    const decoded = decodeCommand(command);
    const plain = parseCommand(decoded, this.#machine.runner.texts, this.#statements);
    const firstRowids = rowids.map((_, at) => chosen[at] ?? '');
    const parsed = this.#rowids.attach(decoded, plain, rowids, firstRowids);
    return { command, render, isBulk, rowids, decoded, parsed, firstRowids };
  }

  #execute(step: ParsedStep): StepResult {
    const { command: encoded, decoded, parsed, render } = step;
    const { position, runner } = this.#machine;
    const { schemaIndex } = position;
    if (decoded.schemaIndex !== schemaIndex) return { kind: 'stale', schemaIndex };
    if (step.isBulk === true) return this.#bulkStep(step);
    const failure = this.#refuseUnsetCounter(parsed, render);
    if (failure !== undefined) {
      const texts = [formatErrorResult(render, failure, false)];
      return this.#stepResult(step, { ending: 'finished', texts, failure }, true);
    }
    if (parsed.statements.every(isRead)) {
      const reads = parseCommand(decoded, runner.texts, firstReadNumber + this.#reads);
      this.#reads += reads.statements.length;
      return this.#stepResult(step, this.#currentSession().read(reads, render), true);
    }
    if (this.#bytes + encoded.length > payloadBytesMax) return tooLarge;
    const result = this.#run(parsed, render, false);
    if (result === undefined) return mixedForeignKeys;
    this.#keep(step, parsed);
    return this.#bytes > payloadBytesMax ? tooLarge : this.#stepResult(step, result, false);
  }

  /** A libSQL stream does this itself, because its counters outlast a transaction. */
  #refuseUnsetCounter({ statements }: ParsedCommand, render: number): string | undefined {
    const isStream = (render & renderBits.hrana) !== 0;
    if (isStream || !statements.some(({ cached }) => cached.callsCounters)) return undefined;
    const texts = statements.map(({ parsed }) => parsed?.text ?? '');
    return atOnce(findUnsetCounter(texts, this.#written))?.message;
  }

  /** See protocol/bulk-step.ts. Its writes get the numbers that they will have in the entry. */
  #bulkStep(step: ParsedStep): StepResult {
    const { decoded: command, parsed, render } = step;
    let nextNumber = this.#statements;
    const statements = parsed.statements.map((single) =>
      isRead(single) && single.at === 0 && single.last
        ? { ...single, number: firstReadNumber + this.#reads++, isUnlogged: true }
        : { ...single, number: nextNumber++ },
    );
    const result = this.#run({ ...parsed, statements }, render, true);
    if (result === undefined) return mixedForeignKeys;
    const writes = statements.slice(0, result.stoppedAt).filter((one) => !('isUnlogged' in one));
    if (writes.length === 0) return this.#stepResult(step, result, true);
    const elements = new Set(writes.map(({ element }) => element));
    const logged =
      elements.size === command.statements.length
        ? undefined
        : command.statements.flatMap((element, at) => (elements.has(element) ? [at] : []));
    this.#keep(step, { ...parsed, statements: writes }, logged);
    return this.#bytes > payloadBytesMax ? tooLarge : this.#stepResult(step, result, false, logged);
  }

  /** Undefined if no way to enforce foreign keys suits all steps so far. */
  #run(parsed: ParsedCommand, render: number, isBulk: boolean): SessionResult | undefined {
    let result = this.#currentSession().run(parsed, render, isBulk);
    while (result.ending === 'keys-conflict' || this.#currentSession().mustRunAgain) {
      const { keys: current, mustRunAgain } = this.#currentSession();
      const keys = mustRunAgain ? current : nextEnforcement[current];
      if (keys === undefined) return undefined;
      const replayed = this.#startOver(keys);
      this.#rowids.noteUndone();
      if (replayed === 'rolled-back') return undefined;
      if (replayed === 'finished') result = this.#currentSession().run(parsed, render, isBulk);
    }
    return result;
  }

  /** Rowids are put into the command only for the commit, because most replays are undone. */
  #keep(step: ParsedStep, parsed: ParsedCommand, logged?: readonly number[]): void {
    const { command, rowids = [], firstRowids } = step;
    const loggedPartOf = (whole: Uint8Array) => (logged ? partOfStep(whole, logged) : whole);
    const part = loggedPartOf(command);
    const encode = (): Uint8Array =>
      rowids.length === 0 ? part : loggedPartOf(withRowids(command, rowids, firstRowids));
    this.#steps.push({ encode, parsed });
    this.#bytes += part.length;
    for (const { parameters } of rowids) this.#bytes += rowidBytesMax * parameters.length;
    this.#statements += parsed.statements.length;
    for (const single of parsed.statements)
      if (!isRead(single)) this.#written = writtenAfter(this.#written, single.parsed?.verb ?? '');
  }

  /** The session opens with the first step, whose reply can report a failure. */
  #currentSession(): Session {
    return this.#session ?? this.#openSession(this.#initialKeys);
  }

  get #initialKeys(): KeyEnforcement {
    return (this.#begin.foreignKeys ?? this.#machine.runner.keys.enforcedByDefault) ? 'on' : 'off';
  }

  #openSession(keys: KeyEnforcement): Session {
    const { timeMs, seed } = this.#begin;
    const [command, failures] = [this.commandOf(), this.#failures];
    const options = { command, timeMs, seed, keys, failures, isReplay: false };
    this.#machine.runner.digestRows(this.digestsRows);
    this.#session = this.#machine.openSession(options, []);
    return this.#session;
  }

  /** Runs the earlier steps again. They have the same results as before, or end otherwise. */
  #startOver(keys: KeyEnforcement): SessionResult['ending'] {
    // The commit of a concurrent transaction may follow other entries, which stay.
    this.#machine.discardFrom(Number.POSITIVE_INFINITY);
    const session = this.#openSession(keys);
    for (const { parsed } of this.#steps) {
      const { ending } = session.run(parsed, 0);
      if (ending !== 'finished') return ending;
    }
    return 'finished';
  }

  #stepResult(
    { parsed, firstRowids }: ParsedStep,
    { ending, texts, failure, costs = [] }: SessionResult,
    onlyReads: boolean,
    logged?: readonly number[],
  ): StepResult {
    const mayHaveUndone =
      failure !== undefined || parsed.statements.some((one) => one.parsed?.verb === 'ROLLBACK');
    if (mayHaveUndone) this.#rowids.noteUndone();
    return {
      kind: 'ran',
      json: Buffer.from(texts.join(',')),
      failed: failure !== undefined,
      rolledBack: ending === 'rolled-back',
      onlyReads,
      logged,
      schemaPrefix: this.#currentSession().prefix,
      costs,
      firstRowids: firstRowids.length === 0 ? undefined : firstRowids,
    };
  }
}
