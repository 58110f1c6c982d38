// last_insert_rowid() and changes() of a connection. Nothing but a write sets them, and changes()
// only by writing so many rows: a third of a microsecond each.
import type { ParsedStatement } from '#sql/statement-text.ts';
import { nameOf } from '#sql/tokenizer.ts';
import { type Engine, type EngineStatement, noBindings } from './connection.ts';
import { ofMachine } from './machine-errors.ts';
import type { SchemaObject } from './schema-objects.ts';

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

// Whether a command could see what last_insert_rowid() and changes() were left at by whatever ran
// before it, which differs between replicas. Setting them again costs as much as a small write, so
// it is done only then. Letters decide, wherever they stand: a false alarm costs a little speed.

/** By its first word: behind WITH, a table named `replace` is taken for the verb. */
const plainStart = /^\s*(?:insert|replace|update|delete)\s/i;

/** It asks for them, or is an INSERT that may change rows without setting an id: an upsert. */
const inStatement = /changes|last_insert_rowid|conflict/i;

/** The same of triggers, views and defaults; and of what takes rows without a rowid. */
const inSchema = /changes|last_insert_rowid|without|instead|virtual/i;

const usersObjects = "SELECT sql FROM sqlite_schema WHERE substr(name, 1, 10) <> '_stockade_'";

/** Whether a statement could, whatever the schema. */
export const statementSeesCounters = ({ text }: ParsedStatement): boolean =>
  !plainStart.test(text) || inStatement.test(text);

/** Whether its own text calls a function of this name. */
const statementCalls = ({ text, tokens }: ParsedStatement, name: string): boolean =>
  tokens.some((token, at) => tokens[at + 1]?.kind === 'open' && nameOf(text, token) === name);

/** Whether its own text asks for one of them. */
export const statementCallsCounters = (parsed: ParsedStatement): boolean =>
  inStatement.test(parsed.text) &&
  (statementCalls(parsed, 'changes') || statementCalls(parsed, 'last_insert_rowid'));

/** Whether any statement could, once the schema has this object. */
export const objectSeesCounters = ({ sql }: SchemaObject): boolean => inSchema.test(sql);

/** Whether any statement could under the present schema. */
export const schemaSeesCounters = (engine: Engine): boolean =>
  engine
    .prepare(usersObjects)
    .all(noBindings, false)
    .some(([sql]) => inSchema.test(String(sql)));
