// An interactive transaction on the leader's writer. Its steps run in one session as they arrive.
// At the commit, those that did more than read become one command, which followers run at once.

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
import { type KeyEnforcement, nextEnforcement } from './foreign-keys.ts';
import { isRead, type ParsedCommand, parseCommand } from './parsed-command.ts';
import { mixedForeignKeys, tooLarge } from './refusals.ts';
import type { Failures, Session, SessionResult } from './session.ts';
import type { EntryId, Executed, StateMachine } from './state-machine.ts';
import type { HeldBegin, HeldStep, StepResult } from './writer.ts';

/** Reads that are not recorded are numbered from here, so they draw random numbers of their own. */
const firstReadNumber = 2 ** 31;

/** Methods may throw MachineError. After that or a refusal, the caller rolls back. */
export class InteractiveTransaction {
  readonly #machine: StateMachine;
  readonly #begin: HeldBegin;
  /** The steps that did more than read. */
  readonly #steps: { readonly encoded: Uint8Array; readonly parsed: ParsedCommand }[] = [];
  readonly #failures: Failures = new Map();
  #session: Session | undefined;
  #statements = 0;
  #reads = 0;
  #bytes = 0;
  #written: Written = 'none';

  constructor(machine: StateMachine, begin: HeldBegin) {
    this.#machine = machine;
    this.#begin = begin;
  }

  /** The command that replays the steps so far. */
  commandOf(commit?: TransactionCommit): Command {
    const steps = this.#steps.map(({ encoded }) => encoded);
    return transactionCommandOf(this.#begin, steps, commit);
  }

  get digestsRows(): boolean {
    return this.#begin.digestsRows === true;
  }

  step({ command: encoded, render, isBulk }: HeldStep): StepResult {
    const { position, runner } = this.#machine;
    const command = decodeCommand(encoded);
    const { schemaIndex } = position;
    if (command.schemaIndex !== schemaIndex) return { kind: 'stale', schemaIndex };
    const parsed = parseCommand(command, runner.texts, this.#statements);
    if (isBulk === true) return this.#bulkStep(encoded, command, parsed, render);
    const failure = this.#refuseUnsetCounter(parsed, render);
    if (failure !== undefined) {
      const texts = [formatErrorResult(render, failure, false)];
      return this.#stepResult({ ending: 'finished', texts, failure }, true);
    }
    if (parsed.statements.every(isRead)) {
      const reads = parseCommand(command, runner.texts, firstReadNumber + this.#reads);
      this.#reads += reads.statements.length;
      return this.#stepResult(this.#currentSession().read(reads, render), true);
    }
    if (this.#bytes + encoded.length > payloadBytesMax) return tooLarge;
    const result = this.#run(parsed, render, false);
    if (result === undefined) return mixedForeignKeys;
    this.#keep(encoded, parsed);
    return this.#stepResult(result, false);
  }

  /** Ends the session, and makes it the next entry. `command` is from {@link commandOf}. */
  finish(entry: EntryId, proposal: Proposal, command: Command): Executed {
    return this.#machine.closeSession(entry, proposal, command, this.#currentSession());
  }

  /** A libSQL stream does this itself, because its counters outlast a transaction. */
  #refuseUnsetCounter({ statements }: ParsedCommand, render: number): string | undefined {
    const isStream = (render & renderBits.hrana) !== 0;
    if (isStream || !statements.some(({ cached }) => cached.callsCounters)) return undefined;
    const texts = statements.map(({ parsed }) => parsed?.text ?? '');
    return atOnce(findUnsetCounter(texts, this.#written))?.message;
  }

  /** See protocol/bulk-step.ts. Its writes get the numbers that they will have in the entry. */
  #bulkStep(
    encoded: Uint8Array,
    command: Command,
    parsed: ParsedCommand,
    render: number,
  ): StepResult {
    let nextNumber = this.#statements;
    const statements = parsed.statements.map((single) =>
      isRead(single) && single.at === 0 && single.last
        ? { ...single, number: firstReadNumber + this.#reads++, isUnlogged: true }
        : { ...single, number: nextNumber++ },
    );
    const result = this.#run({ ...parsed, statements }, render, true);
    if (result === undefined) return mixedForeignKeys;
    const writes = statements.slice(0, result.stoppedAt).filter((one) => !('isUnlogged' in one));
    if (writes.length === 0) return this.#stepResult(result, true);
    const elements = new Set(writes.map(({ element }) => element));
    const logged =
      elements.size === command.statements.length
        ? undefined
        : command.statements.flatMap((element, at) => (elements.has(element) ? [at] : []));
    this.#keep(logged ? partOfStep(encoded, logged) : encoded, { ...parsed, statements: writes });
    return this.#bytes > payloadBytesMax ? tooLarge : this.#stepResult(result, false, logged);
  }

  /** Undefined if no way to enforce foreign keys suits all steps so far. */
  #run(parsed: ParsedCommand, render: number, isBulk: boolean): SessionResult | undefined {
    let result = this.#currentSession().run(parsed, render, isBulk);
    while (result.ending === 'keys-conflict') {
      const keys = nextEnforcement[this.#currentSession().keys];
      if (keys === undefined) return undefined;
      const replayed = this.#startOver(keys);
      if (replayed === 'rolled-back') return undefined;
      if (replayed === 'finished') result = this.#currentSession().run(parsed, render, isBulk);
    }
    return result;
  }

  #keep(encoded: Uint8Array, parsed: ParsedCommand): void {
    this.#steps.push({ encoded, parsed });
    this.#bytes += encoded.length;
    this.#statements += parsed.statements.length;
    for (const single of parsed.statements)
      if (!isRead(single)) this.#written = writtenAfter(this.#written, single.parsed?.verb ?? '');
  }

  /** The session opens with the first step, whose reply can report a failure. */
  #currentSession(): Session {
    const enforced = this.#begin.foreignKeys ?? this.#machine.runner.keys.enforcedByDefault;
    return this.#session ?? this.#openSession(enforced ? 'on' : 'off');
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
    this.#machine.rollback();
    const session = this.#openSession(keys);
    for (const { parsed } of this.#steps) {
      const { ending } = session.run(parsed, 0);
      if (ending !== 'finished') return ending;
    }
    return 'finished';
  }

  #stepResult(
    { ending, texts, failure, costs = [] }: SessionResult,
    onlyReads: boolean,
    logged?: readonly number[],
  ): StepResult {
    return {
      kind: 'ran',
      json: Buffer.from(texts.join(',')),
      failed: failure !== undefined,
      rolledBack: ending === 'rolled-back',
      onlyReads,
      logged,
      schemaPrefix: this.#currentSession().prefix,
      costs,
    };
  }
}
