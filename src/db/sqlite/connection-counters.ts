// last_insert_rowid() and changes() of a connection. Nothing but a write sets them, and changes()
// only by writing so many rows: a third of a microsecond each.
import { type Engine, type EngineStatement, noBindings } from './connection.ts';
import { ofMachine } from './machine-errors.ts';

/** What the two functions say. */
export interface Counters {
  readonly changes: bigint;
  readonly rowid: bigint;
}

/** Of this connection only, so in no file and no snapshot. */
const table = 'temp._stockade_counters';
const setText = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
  REPLACE INTO ${table}(rowid) SELECT ? FROM n`;

/** Reads and sets them. */
export class ConnectionCounters {
  readonly #read: EngineStatement;
  readonly #set: EngineStatement;
  readonly #clear: EngineStatement;

  static createTable(engine: Engine): void {
    engine.execute(`CREATE TABLE ${table}(unused)`);
  }

  constructor(engine: Engine) {
    ConnectionCounters.createTable(engine);
    this.#read = engine.prepare('SELECT changes(), last_insert_rowid()');
    this.#set = engine.prepare(setText);
    this.#clear = engine.prepare(`DELETE FROM ${table}`);
  }

  read(): Counters {
    const [changes, rowid] = this.#read.all(noBindings, true)[0] ?? [];
    return { changes: BigInt(String(changes)), rowid: BigInt(String(rowid)) };
  }

  /** Runs `work`, and restores the counters if it changed them. @throws MachineError */
  preserve<Result>(work: () => Result): Result {
    const before = this.read();
    const result = work();
    const after = this.read();
    if (after.changes !== before.changes || after.rowid !== before.rowid) this.set(before);
    return result;
  }

  /** @throws MachineError */
  set({ changes, rowid }: Counters): void {
    ofMachine(() => {
      this.#clear.run(noBindings);
      this.#set.run({ anonymous: [changes, rowid] });
      if (changes > 0n) return;
      // The second one finds no row.
      this.#clear.run(noBindings);
      this.#clear.run(noBindings);
    });
  }
}
