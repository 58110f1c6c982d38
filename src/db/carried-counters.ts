// What last_insert_rowid() and changes() say, carried from one transaction of a command to its
// next. This program's own writes between them set both, and a restart forgets them: a child row
// would get the parent 0.
import type { CommandWork, Unit } from './apply-work.ts';
import { ConnectionCounters, type Counters } from './connection-counters.ts';
import type { Engine } from './engine.ts';
import { pieceCalls } from './leftover-counters.ts';
import { ofMachine } from './machine-errors.ts';
import type { PositionStore } from './position.ts';

const key = 'counters';

/** Of one connection; every method does nothing for a command that does not ask for them. */
export class CarriedCounters {
  readonly #store: PositionStore;
  readonly #counters: ConnectionCounters;
  /** Undefined: none are carried. */
  #last: Counters | undefined;

  constructor(engine: Engine, store: PositionStore) {
    this.#store = store;
    this.#counters = new ConnectionCounters(engine);
  }

  /** Before a command goes on with its unit `from`. @throws MachineError, as all here */
  start({ command, asksForCounters }: CommandWork, from: number): void {
    this.#last = undefined;
    if (!asksForCounters || command.transaction) return;
    const stored = from === 0 ? null : ofMachine(() => this.#store.readValue(key));
    const [changes = '1', rowid = '0'] = typeof stored === 'string' ? stored.split(' ') : [];
    this.#last = { changes: BigInt(changes), rowid: BigInt(rowid) };
  }

  /** Runs a unit with what the one before has left. */
  through<Result extends { readonly failed: boolean }>(
    unit: Unit | undefined,
    run: () => Result,
  ): Result {
    const [last, piece] = [this.#last, unit?.cached.pieces[unit.at]];
    if (last === undefined || piece === undefined) return run();
    const asks = pieceCalls(piece, 'changes');
    this.#counters.set(asks ? last : { ...last, changes: 1n });
    const result = run();
    const now = this.#counters.read();
    const hasWritten = piece.access === 'write' && !result.failed;
    // Each count is set once: thousands of reads could else have it set again and again.
    const changes = asks || result.failed ? 0n : last.changes;
    this.#last = hasWritten ? now : { ...now, changes };
    return result;
  }

  /** Within the transaction of a unit, for a restart behind it; `stands`: it was not undone. */
  keep(stands: boolean): void {
    if (this.#last === undefined) return;
    if (!stands) this.#last = { ...this.#last, changes: 0n };
    const { changes, rowid } = this.#last;
    ofMachine(() => this.#store.writeValue(key, `${changes} ${rowid}`));
  }
}
