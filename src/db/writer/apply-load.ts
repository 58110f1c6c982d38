// Applies the steps of a load. Chunks are kept in the database until the last step turns them into
// a new generation, in which the writer continues.

import { buildGeneration, loadGenerationName } from '#db/load/build-generation.ts';
import { type LoadEnd, LoadStore } from '#db/load/load-store.ts';
import { type Engine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { MachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import type { FileEffects } from '#db/storage/database-files.ts';
import { makeCurrent } from '#db/storage/generations.ts';
import type { Position, PositionStore } from '#db/storage/position.ts';
import { CodedError } from '#errors.ts';
import { isDiskFull } from '#io/file-system.ts';
import { decodeLoadStep, type LoadStep } from '#protocol/load-step.ts';
import type { Outcome } from '#protocol/outcome.ts';
import type { Proposal } from '#protocol/proposal.ts';
import type { TransactionState } from './transaction-state.ts';
import type { CommittedEntry } from './writer.ts';

/** The data directory in which generations are created. */
export interface LoadEffects extends FileEffects {
  readonly dataDirectory: string;
}

export interface LoadContext {
  readonly txState: TransactionState;
  readonly engine: Engine;
  readonly store: PositionStore;
  readonly effects: LoadEffects;
}

/** An entry that is a step of a load. */
export interface LoadEntry {
  readonly entry: CommittedEntry;
  readonly proposal: Proposal;
}

/** The result of a step. */
export type LoadStepResult =
  /** The step is recorded in the open transaction. */
  | { readonly kind: 'recorded'; readonly outcome: Outcome | undefined }
  /** Likewise, but the file failed this engine's checks. It had passed those of its leader. */
  | { readonly kind: 'file-refused'; readonly outcome: Outcome | undefined }
  /** A new generation is now current. */
  | { readonly kind: 'replaced'; readonly outcome: Outcome; readonly position: Position };

const outcomeOf = (error: string): Outcome => ({
  kind: 'results',
  json: Buffer.alloc(0),
  error,
  microseconds: 0,
});

export class LoadApplier {
  readonly #context: LoadContext;
  readonly #loads: LoadStore;

  constructor(context: LoadContext) {
    this.#context = context;
    this.#loads = new LoadStore(context.engine, context.store);
  }

  /**
   * Applies one step. No transaction is open before it, and the caller commits after it.
   *
   * @throws MachineError
   */
  apply(entry: LoadEntry): LoadStepResult {
    return withMachineErrors(() => this.#apply(entry));
  }

  #apply(entry: LoadEntry): LoadStepResult {
    const step = decodeStep(entry.proposal);
    if (step === undefined) return this.#record(entry, 'it cannot be read');
    if (step.kind !== 'database') {
      this.#begin();
      return this.#record(
        entry,
        this.#loads.applyStep(step, entry.entry.index, entry.proposal.clusterTimeMs),
      );
    }
    if (this.#loads.isFinished(step)) return this.#record(entry, undefined);
    const problem = this.#loads.validate(step, entry.proposal.clusterTimeMs);
    if (problem !== undefined) return this.#record(entry, problem);
    return this.#replaceDatabase(entry, step);
  }

  /** Whether a load holds the write lock. The leader must then execute no user's request. */
  blocksWrites(clusterTimeMs: number): boolean {
    return withMachineErrors(() => this.#loads.blocksWrites(clusterTimeMs));
  }

  #begin(): void {
    const { txState } = this.#context;
    if (!txState.isOpen) txState.begin();
  }

  /** Records the step's success or refusal in the open transaction. */
  #record({ entry, proposal }: LoadEntry, problem: string | undefined): LoadStepResult {
    const { txState } = this.#context;
    this.#begin();
    txState.startEntry(entry);
    txState.chain.record(problem === undefined ? '' : 'LOAD_REFUSED', 0, 0n);
    txState.moveTo(txState.positionAfter(entry, proposal, false));
    return { kind: 'recorded', outcome: outcomeOf(problem ?? '') };
  }

  #replaceDatabase(load: LoadEntry, step: LoadEnd): LoadStepResult {
    const { txState, engine, effects } = this.#context;
    const { entry, proposal } = load;
    txState.startEntry(entry);
    txState.chain.record('', 0, 0n);
    const position = txState.positionAfter(entry, proposal, true);
    const chunks = this.#loads.chunks();
    const problem = buildGeneration({ ...effects, engine, chunks, position, step });
    if (problem !== undefined) {
      this.#begin();
      this.#loads.clear();
      return { kind: 'file-refused', outcome: this.#record(load, problem).outcome };
    }
    switchGeneration(loadGenerationName(position), effects);
    return { kind: 'replaced', outcome: outcomeOf(''), position };
  }
}

/** Returns undefined for malformed bytes, as every replica does. */
const tryDecode = <Value>(read: () => Value): Value | undefined => {
  try {
    return read();
  } catch (thrown) {
    if (thrown instanceof CodedError && thrown.code === 'bad_request') return undefined;
    throw thrown;
  }
};

const decodeStep = ({ command }: Proposal): LoadStep | undefined =>
  tryDecode(() => decodeLoadStep(command));

/** Runs `work`, turning SQLite and file system errors into MachineError. */
export const withMachineErrors = <Value>(work: () => Value): Value => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error !== undefined) throw new MachineError(error);
    if (!(thrown instanceof Error) || !('code' in thrown) || !('syscall' in thrown)) throw thrown;
    const code = isDiskFull(thrown) ? 'SQLITE_FULL' : 'SQLITE_IOERR';
    throw new MachineError({ code, message: thrown.message });
  }
};

/**
 * Makes a generation current. After a failure it is unknown which one is, so this writer must not
 * retry the entry on the file that it has open.
 *
 * @throws CodedError `storage_failed`, `disk_full`
 */
export const switchGeneration = (generation: string, effects: LoadEffects): void => {
  try {
    withMachineErrors(() => makeCurrent(effects.dataDirectory, generation, effects));
  } catch (thrown) {
    if (!(thrown instanceof MachineError)) throw thrown;
    throw machineFault('cannot switch to the new database file', thrown);
  }
};
