// The counters behind last_insert_rowid() and changes(). Only a write can set them, and setting
// changes() to N takes a write of N rows, at about 0.3 microseconds each.
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { nameOf } from '#db/sql/tokenizer.ts';
import { type Engine, type EngineStatement, noBindings } from './connection.ts';
import { runInternal } from './machine-errors.ts';
import type { SchemaObject } from './schema-objects.ts';

/** The results of changes() and last_insert_rowid(). */
export interface Counters {
  readonly changes: bigint;
  readonly rowid: bigint;
}

/** Temporary, so it is not part of the database file or of snapshots. */
const table = 'temp._stockade_counters';
const setCountersSql = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
  REPLACE INTO ${table}(rowid) SELECT ? FROM n`;

/** Reads and sets the counters of one connection. */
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
    this.#set = engine.prepare(setCountersSql);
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
    runInternal(() => {
      this.#clear.run(noBindings);
      this.#set.run({ anonymous: [changes, rowid] });
      if (changes > 0n) return;
      // The second DELETE finds no row, which sets changes() to 0.
      this.#clear.run(noBindings);
      this.#clear.run(noBindings);
    });
  }
}

// The values left by earlier commands differ between replicas. Resetting them costs as much as a
// small write, so it is done only if a command could observe them. The checks below match
// substrings: a false positive only costs time.

/** Excludes WITH, after which a table named `replace` would be mistaken for the verb. */
const plainWriteStart = /^\s*(?:insert|replace|update|delete)\s/i;

/** A call of either function, or an upsert, which can change rows without setting the rowid. */
const statementPattern = /changes|last_insert_rowid|conflict/i;

/** A call in a trigger, view or default, or an object whose inserts do not set the rowid. */
const schemaPattern = /changes|last_insert_rowid|without|instead|virtual/i;

const userObjectsSql = "SELECT sql FROM sqlite_schema WHERE substr(name, 1, 10) <> '_stockade_'";

/** Whether a statement could observe the counters, regardless of the schema. */
export const statementSeesCounters = ({ text }: ParsedStatement): boolean =>
  !plainWriteStart.test(text) || statementPattern.test(text);

const statementCalls = ({ text, tokens }: ParsedStatement, name: string): boolean =>
  tokens.some((token, at) => tokens[at + 1]?.kind === 'open' && nameOf(text, token) === name);

/** Whether the statement itself calls changes() or last_insert_rowid(). */
export const statementCallsCounters = (parsed: ParsedStatement): boolean =>
  statementPattern.test(parsed.text) &&
  (statementCalls(parsed, 'changes') || statementCalls(parsed, 'last_insert_rowid'));

/** Whether this object could let a statement observe the counters. */
export const objectSeesCounters = ({ sql }: SchemaObject): boolean => schemaPattern.test(sql);

/** Whether any object in the schema could let a statement observe the counters. */
export const schemaSeesCounters = (engine: Engine): boolean =>
  engine
    .prepare(userObjectsSql)
    .all(noBindings, false)
    .some(([sql]) => schemaPattern.test(String(sql)));
