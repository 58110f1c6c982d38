// Executes one entry's command within the writer's transaction: detects a repeated request, runs
// the statements in a session, and stores the outcome for retries.

import type { DeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import type { Outcome } from '#protocol/outcome.ts';
import type { Proposal, StoredOutcome } from '#protocol/proposal.ts';
import { isPragmaOn } from '#sql/pragmas.ts';
import { storedOutcomeOf } from './idempotency.ts';
import { isRead, type Plan, planCommand, type Unit } from './plan.ts';
import { foreignKeyError, type PlanResult, Session } from './session.ts';
import type { StatementRunner } from './statement-runner.ts';
import type { EntryPosition, TransactionState } from './transaction-state.ts';

/** A command, with what its first execution has established. */
export interface Job {
  readonly proposal: Proposal;
  readonly command: Command;
  /** The request, or the steps of an interactive transaction. */
  readonly plans: readonly Plan[];
  readonly failures: Map<number, SqlError>;
  /** Whether the connection enforces foreign keys while the command runs. */
  foreignKeys: boolean;
  /** A statement conflicted with enforcement, so those that want it are checked afterwards. */
  needsKeysOff: boolean;
  /** The command has been executed before, here or on the leader. */
  isReplay: boolean;
  /** The results to store under the idempotency key, if followers cannot compute them. */
  stored: StoredOutcome | undefined;
}

export interface CommandDependencies {
  readonly txState: TransactionState;
  readonly runner: StatementRunner;
  readonly functions: DeterministicFunctions;
  /** A monotonic clock, milliseconds. */
  readonly nowMs: () => number;
}

export const noResults: PlanResult = { texts: [], failure: undefined };

/** Executes commands on one connection. Every method may throw MachineError. */
export class Commands {
  readonly #deps: CommandDependencies;

  constructor(deps: CommandDependencies) {
    this.#deps = deps;
  }

  /** @throws CodedError `bad_request` for a malformed command */
  createJob(proposal: Proposal, command = decodeCommand(proposal.command)): Job {
    const { runner } = this.#deps;
    const { execution } = proposal;
    let number = 0;
    const plans = (command.interactive?.steps?.map(decodeCommand) ?? [command]).map((step) => {
      const plan = planCommand(step, runner.texts, number);
      number += plan.units.length;
      return plan;
    });
    const initial = command.foreignKeys ?? runner.keys.enforcedByDefault;
    return {
      proposal,
      command,
      plans,
      failures: new Map(execution?.failures.map((failure) => [failure.statement, failure])),
      foreignKeys: execution?.foreignKeys ?? keysAtFirstWrite(plans[0]?.units ?? [], initial),
      needsKeysOff: false,
      isReplay: execution !== undefined,
      stored: execution?.stored,
    };
  }

  /** The outcome of a command that is not executed, because its key or transaction is known. */
  knownOutcome({ command, proposal }: Job): Outcome | undefined {
    return this.#deps.txState.idempotency.knownOutcome(command, proposal.clusterTimeMs);
  }

  /**
   * Executes the job as the next entry. Returns undefined if a statement rolled the writer's
   * transaction back; the job then has one more recorded failure.
   *
   * @throws ForeignKeysConflict
   */
  execute(job: Job, position: EntryPosition, render: number): Outcome | undefined {
    const { txState, nowMs } = this.#deps;
    const knownOutcome = this.knownOutcome(job);
    if (knownOutcome !== undefined) {
      txState.startEntry(position);
      txState.chain.record(knownOutcome.kind, 0, 0n);
      txState.moveTo(txState.positionAfter(position, job.proposal, false));
      return knownOutcome;
    }
    const startedMs = nowMs();
    const { idempotency, interactive } = job.command;
    const session = this.open(job);
    let result = noResults;
    for (const plan of job.plans) {
      // The client of an interactive transaction has seen its results already.
      if (interactive === undefined) result = session.run(plan, idempotency?.render ?? render);
      else session.run(plan, 0);
      if (!txState.isOpen) return undefined;
    }
    return this.close(job, position, session, result, nowMs() - startedMs);
  }

  /** Opens the session of a job. */
  open({ command, proposal, plans, failures, isReplay, needsKeysOff }: Job): Session {
    const { txState, runner, functions } = this.#deps;
    const { interactive, transaction, foreignKeys = runner.keys.enforcedByDefault } = command;
    if (interactive !== undefined || plans.some(({ units }) => runner.seesCounters(units))) {
      // This write gives last_insert_rowid() and changes() the same values on every replica.
      txState.store.write(txState.position);
    }
    const { timeMs, seed } = interactive ?? proposal;
    functions.startEntry(timeMs, seed);
    const mode = interactive !== undefined ? 'interactive' : transaction ? 'atomic' : 'autocommit';
    return new Session(runner, txState.transactions, {
      mode,
      foreignKeys,
      needsKeysOff,
      isReplay,
      failures,
    });
  }

  /** Ends the session of a job, and advances the position past its entry. */
  close(
    job: Job,
    position: EntryPosition,
    session: Session,
    result: PlanResult,
    elapsedMs = 0,
  ): Outcome {
    const { txState } = this.#deps;
    const { command, proposal } = job;
    const commitError = session.end();
    // As in rqlite, a failed COMMIT replaces the results.
    const results = commitError === foreignKeyError ? '' : result.texts.join(',');
    // A failure usually is why COMMIT was never reached, and some clients show only this error.
    const cause = result.failure === undefined ? '' : `${result.failure}; `;
    const error = commitError === undefined ? '' : cause + commitError.message;
    if (command.idempotency !== undefined || command.interactive !== undefined) {
      const failed = result.failure !== undefined || commitError !== undefined;
      const status = !failed ? 'succeeded' : command.transaction ? 'rolled-back' : 'failed';
      const outcome = job.stored ?? storedOutcomeOf(command, error, results);
      // Only the leader runs reads, and the limits on rows and messages may differ by node.
      if (failed || job.plans.some(({ units }) => units.some(returnsRows))) job.stored = outcome;
      const { clusterTimeMs } = proposal;
      txState.idempotency.insert({
        entry: position.index,
        clusterTimeMs,
        command,
        status,
        outcome,
      });
    }
    txState.startEntry(position, session.chain);
    txState.moveTo(txState.positionAfter(position, proposal, session.schemaChanged));
    const microseconds = Math.round(elapsedMs * 1000);
    return { kind: 'results', json: Buffer.from(results), error, microseconds };
  }
}

const returnsRows = (unit: Unit): boolean => isRead(unit) || unit.parsed?.returning === true;

/** A guess that saves a second execution when a request begins with PRAGMA foreign_keys. */
const keysAtFirstWrite = (units: Plan['units'], initial: boolean): boolean => {
  let enforced = initial;
  for (const { parsed } of units) {
    if (parsed?.access === 'write' || parsed?.verb === 'DROP') break;
    if (parsed?.access === 'connection' && parsed.pragma?.name === 'foreign_keys') {
      enforced = isPragmaOn(parsed.pragma.argument ?? '');
    }
  }
  return enforced;
};
