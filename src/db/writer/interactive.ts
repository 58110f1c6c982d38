// An interactive transaction on the leader's writer. Its steps run in one session as they arrive.
// At the commit, those that did more than read become one command, which followers run at once.

import { payloadBytesMax } from '#base/limits.ts';
import { prefixOfStep } from '#protocol/bulk-step.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { type TransactionCommit, transactionCommandOf } from '#protocol/entry-data.ts';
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
    if (parsed.statements.every(isRead)) {
      const reads = parseCommand(command, runner.texts, firstReadNumber + this.#reads);
      this.#reads += reads.statements.length;
      return this.#stepResult(this.#currentSession().read(reads, render, isBulk), true);
    }
    if (this.#bytes + encoded.length > payloadBytesMax) return tooLarge;
    let result = this.#currentSession().run(parsed, render, isBulk);
    while (result.ending === 'keys-conflict') {
      const keys = nextEnforcement[this.#currentSession().keys];
      if (keys === undefined) return mixedForeignKeys;
      const replayed = this.#startOver(keys);
      if (replayed === 'rolled-back') return mixedForeignKeys;
      if (replayed === 'finished') result = this.#currentSession().run(parsed, render, isBulk);
    }
    const { stoppedAt } = result;
    if (stoppedAt === undefined) {
      this.#keep(encoded, parsed);
      return this.#stepResult(result, false);
    }
    const stoppedAfter = command.statements.indexOf(stoppedAt.element);
    const statements = parsed.statements.slice(0, parsed.statements.indexOf(stoppedAt));
    this.#keep(prefixOfStep(encoded, stoppedAfter), { ...parsed, statements });
    return this.#stepResult(result, false, stoppedAfter);
  }

  /** Ends the session, and makes it the next entry. `command` is from {@link commandOf}. */
  finish(entry: EntryId, proposal: Proposal, command: Command): Executed {
    return this.#machine.closeSession(entry, proposal, command, this.#currentSession());
  }

  #keep(encoded: Uint8Array, parsed: ParsedCommand): void {
    this.#steps.push({ encoded, parsed });
    this.#bytes += encoded.length;
    this.#statements += parsed.statements.length;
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
    stoppedAfter?: number,
  ): StepResult {
    return {
      kind: 'ran',
      json: Buffer.from(texts.join(',')),
      failed: failure !== undefined,
      rolledBack: ending === 'rolled-back',
      onlyReads,
      stoppedAfter,
      schemaPrefix: this.#currentSession().prefix,
      costs,
    };
  }
}
