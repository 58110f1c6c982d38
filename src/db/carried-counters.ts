// What last_insert_rowid() and changes() say, carried from one transaction of a command to its
// next. This program's own writes between them set both, and a restart forgets them: a child row
// would get the parent 0.
import type { CommandWork, Unit } from './apply-work.ts';
import { type Engine, type EngineStatement, noBindings } from './engine.ts';
import { MachineError, statementErrorFrom } from './machine-errors.ts';
import type { PositionStore } from './position.ts';

const key = 'counters';

/** Of this connection only. Nothing but a write sets them, and changes() only by so many rows. */
const table = 'temp._stockade_counters';
const setText = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
  REPLACE INTO ${table}(rowid) SELECT ? FROM n`;

/** The counters of one connection; every method does nothing for a command that carries none. */
export class CarriedCounters {
  readonly #store: PositionStore;
  readonly #read: EngineStatement;
  readonly #set: EngineStatement;
  readonly #clear: EngineStatement;
  #carries = false;
  #changes = 1n;
  #rowid = 0n;

  constructor(engine: Engine, store: PositionStore) {
    engine.execute(`CREATE TABLE IF NOT EXISTS ${table}(unused)`);
    this.#store = store;
    this.#read = engine.prepare('SELECT changes(), last_insert_rowid()');
    this.#set = engine.prepare(setText);
    this.#clear = engine.prepare(`DELETE FROM ${table}`);
  }

  /** Before a command goes on with its unit `from`. @throws MachineError, as all here */
  start({ command }: CommandWork, from: number): void {
    this.#carries = command.carriesCounters === true && !command.transaction;
    if (!this.#carries) return;
    const stored = from === 0 ? null : ofMachine(() => this.#store.readValue(key));
    const [changes = '1', rowid = '0'] = typeof stored === 'string' ? stored.split(' ') : [];
    [this.#changes, this.#rowid] = [BigInt(changes), BigInt(rowid)];
  }

  /** Runs a unit with what the one before has left. */
  through<Result extends { readonly failed: boolean }>(
    unit: Unit | undefined,
    run: () => Result,
  ): Result {
    const piece = this.#carries ? unit?.cached.pieces[unit.at] : undefined;
    if (piece === undefined) return run();
    const asks = /changes/i.test(piece.text);
    ofMachine(() => this.#restore(asks ? this.#changes : 1n));
    const result = run();
    const [changes, rowid] = ofMachine(() => this.#read.all(noBindings, true)[0] ?? []);
    this.#rowid = BigInt(String(rowid));
    // Each count is set once: thousands of reads could else have it set again and again.
    if (piece.access === 'write' && !result.failed) this.#changes = BigInt(String(changes));
    else if (asks || result.failed) this.#changes = 0n;
    return result;
  }

  /** Within the transaction of a unit, for a restart behind it; `stands`: it was not undone. */
  keep(stands: boolean): void {
    if (!this.#carries) return;
    if (!stands) this.#changes = 0n;
    ofMachine(() => this.#store.writeValue(key, `${this.#changes} ${this.#rowid}`));
  }

  #restore(changes: bigint): void {
    this.#clear.run(noBindings);
    this.#set.run({ anonymous: [changes, this.#rowid] });
    if (changes > 0n) return;
    // The second one finds no row.
    this.#clear.run(noBindings);
    this.#clear.run(noBindings);
  }
}

const ofMachine = <Value>(work: () => Value): Value => {
  try {
    return work();
  } catch (thrown) {
    throw new MachineError(statementErrorFrom(thrown));
  }
};
