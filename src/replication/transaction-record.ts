// The node's own record of an interactive transaction. Its entry is built from this and not from
// the writer's report, so that a hijacked writer cannot add or change a statement.

import type { ReplayedStep, StepResult, TransactionStep, TriedStep } from '#db/writer/writer.ts';
import { partOfStep } from '#protocol/bulk-step.ts';
import type { Command } from '#protocol/command.ts';
import {
  type TransactionCommit,
  type TransactionStart,
  transactionCommandOf,
} from '#protocol/entry-data.ts';
import { withRowids } from '#protocol/reserved-rowids.ts';

/** The statements of a step have run, in the held transaction or on trial. */
export type RanStep = Extract<StepResult | TriedStep, { readonly json: Uint8Array }>;

/** What a step costs in memory besides its command. */
const stepOverheadBytes = 512;

type Stamp = Pick<TransactionStart, 'timeMs' | 'seed'>;

export class TransactionRecord {
  /** The size of the steps that its entry will have. */
  loggedBytes = 0;
  /** The memory of `replayed`. */
  replayedBytes = 0;
  readonly #identity: Omit<TransactionStart, keyof Stamp>;
  readonly #stamp: () => Stamp;
  #start: TransactionStart | undefined;
  /** The commands of the steps that did more than read. */
  readonly #logged: Uint8Array[] = [];
  #replayed: readonly ReplayedStep[] = [];

  /** @param stamp draws 'now' and the seed */
  constructor(identity: Omit<TransactionStart, keyof Stamp>, stamp: () => Stamp) {
    this.#identity = identity;
    this.#stamp = stamp;
  }

  /** Its time is that of the first use, so that it does not include the wait for the writer. */
  get start(): TransactionStart {
    this.#start ??= { ...this.#identity, ...this.#stamp() };
    return this.#start;
  }

  /** The steps, reads included, that the writer must run again before the next. */
  get replayed(): readonly ReplayedStep[] {
    return this.#replayed;
  }

  get hasWritten(): boolean {
    return this.#logged.length > 0;
  }

  /** Returns `replayed` for the writer that the transaction now holds, and that keeps its work. */
  takeReplayed(): readonly ReplayedStep[] {
    const steps = this.#replayed;
    this.#replayed = [];
    this.replayedBytes = 0;
    return steps;
  }

  /** Call it for each step whose result its client gets. */
  add(step: TransactionStep, result: RanStep): void {
    const { firstRowids = [], logged, onlyReads } = result;
    if (onlyReads && result.kind === 'ran') return;
    // The command is a view of a larger chunk from the pipe. Without a copy, that whole chunk would
    // stay in memory until the transaction ends.
    const command = new Uint8Array(step.command);
    if (result.kind === 'tried') {
      const { digest } = result;
      this.#replayed = [...this.#replayed, { ...step, command, digest, firstRowids }];
      this.replayedBytes += 2 * command.length + stepOverheadBytes;
    }
    if (onlyReads) return;
    const asRun = withRowids(command, step.rowids ?? [], firstRowids);
    const part = logged === undefined ? asRun : partOfStep(asRun, logged);
    this.#logged.push(part);
    this.loggedBytes += part.length;
  }

  /** The command of its entry. */
  commandOf(commit: TransactionCommit): Command {
    return transactionCommandOf(this.start, this.#logged, commit);
  }
}
