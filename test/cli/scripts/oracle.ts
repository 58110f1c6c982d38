// What a script does in plain SQLite, observed only in the content of the database.
import { DatabaseSync } from 'node:sqlite';

export const objectsSql =
  "SELECT type, name, sql FROM sqlite_schema WHERE name NOT GLOB '_stockade*' AND name NOT GLOB 'sqlite_*' ORDER BY name";

export type Rows = readonly (readonly unknown[])[];

/** One line for each object. `rowsOf` gives the rows of a table. */
export const contentFrom = (objects: Rows, rowsOf: (table: string) => Rows): string =>
  objects
    .map(([type, name, sql]) => {
      const rows = type === 'table' ? rowsOf(String(name)).map((row) => JSON.stringify(row)) : [];
      return `${String(name)}: ${String(sql)} ${rows.toSorted().join('')}`;
    })
    .join('\n');

export interface Expectation {
  /**
   * The content at the start, and after each statement up to the first that fails or must not run.
   * A `boundary` is outside the script's transactions.
   */
  readonly states: readonly { readonly content: string; readonly isBoundary: boolean }[];
  /** `cascade`: a DROP TABLE has changed another table. */
  readonly ending: 'success' | 'failure' | 'cascade';
  /** The script sets `foreign_keys` inside a transaction, where SQLite ignores it. */
  readonly hasIgnoredPragma: boolean;
  /**
   * SQLite loses count of an orphan, and commits it although foreign keys are on. The script turns
   * `defer_foreign_keys` off while that is off, or an INSERT also gives an older orphan its parent.
   */
  readonly hasForgottenOrphan: boolean;
}

export interface OracleOptions {
  readonly foreignKeys: boolean;
  /** As in a restore, `defer_foreign_keys` outside a transaction holds until it is turned off. */
  readonly hasLastingDeferral: boolean;
}

/** Runs `script` on a database that `setup` has filled. */
export const expectationOf = (
  setup: readonly string[],
  script: readonly string[],
  { foreignKeys, hasLastingDeferral }: OracleOptions,
): Expectation => {
  using database = new DatabaseSync(':memory:', { enableForeignKeyConstraints: false });
  database.exec(`${setup.join(';')}; PRAGMA foreign_keys = ${Number(foreignKeys)}`);
  const all = (sql: string): Rows => database.prepare(sql).all().map(Object.values);
  const read = () => contentFrom(all(objectsSql), (table) => all(`SELECT * FROM "${table}"`));
  const connection = new Connection(database, hasLastingDeferral);
  const states = [{ content: read(), isBoundary: true }];
  let hasIgnoredPragma = false;
  let hasForgottenOrphan = false;
  const end = (ending: Expectation['ending']) => ({
    states,
    ending,
    hasIgnoredPragma,
    hasForgottenOrphan,
  });
  const hasOrphanWithoutDeferral = (): boolean =>
    connection.isInTransaction &&
    all('PRAGMA defer_foreign_keys')[0]?.[0] === 0 &&
    orphansIn(database).length > 0;
  let orphans = orphansIn(database);
  for (const sql of script) {
    hasIgnoredPragma ||= sql.startsWith('PRAGMA foreign_keys') && connection.isInTransaction;
    hasForgottenOrphan ||= sql === 'PRAGMA defer_foreign_keys=OFF' && hasOrphanWithoutDeferral();
    if (!succeeds(() => connection.run(sql))) return end('failure');
    const before = states.at(-1)?.content ?? '';
    // A read would end SQLite's own deferral.
    const content = sql.startsWith('PRAGMA') ? before : read();
    const isChanged = (line: string): boolean => line !== '' && !before.split('\n').includes(line);
    if (sql.startsWith('DROP TABLE') && content.split('\n').some(isChanged)) return end('cascade');
    states.push({ content, isBoundary: !connection.isInTransaction });
    if (sql.startsWith('PRAGMA')) continue;
    const olderOrphans = orphans;
    orphans = orphansIn(database);
    hasForgottenOrphan ||=
      sql.startsWith('INSERT') &&
      !database.isTransaction &&
      all('PRAGMA foreign_keys')[0]?.[0] === 1 &&
      orphans.some((orphan) => !olderOrphans.includes(orphan));
  }
  return end(succeeds(() => connection.finish()) ? 'success' : 'failure');
};

/** One text for each row that lacks a parent. */
const orphansIn = (database: DatabaseSync): readonly string[] =>
  database
    .prepare('PRAGMA foreign_key_check')
    .all()
    .map((row) => JSON.stringify(row));

const succeeds = (work: () => void): boolean => {
  try {
    work();
    return true;
  } catch {
    return false;
  }
};

/** Holds a lasting deferral in a real transaction, within which the script's are savepoints. */
class Connection {
  readonly #database: DatabaseSync;
  readonly #hasLastingDeferral: boolean;
  /** The script's transactions only: an empty database has no keys that could fail them. */
  readonly #levels = new DatabaseSync(':memory:');
  #isDeferring = false;
  #isEnding = false;

  constructor(database: DatabaseSync, hasLastingDeferral: boolean) {
    this.#database = database;
    this.#hasLastingDeferral = hasLastingDeferral;
  }

  get isInTransaction(): boolean {
    return this.#levels.isTransaction;
  }

  run(sql: string): void {
    const wasInTransaction = this.isInTransaction;
    const isControl = /^(?:BEGIN|COMMIT|ROLLBACK|SAVEPOINT|RELEASE)/.test(sql);
    if (isControl) this.#levels.exec(sql);
    const [, deferral] = /^PRAGMA defer_foreign_keys=(\w+)/.exec(sql) ?? [];
    if (deferral === 'ON' && this.#hasLastingDeferral && !wasInTransaction) {
      if (!this.#isDeferring) this.#database.exec(`BEGIN; ${sql}`);
      this.#isDeferring = true;
    } else if (!this.#isDeferring) this.#database.exec(sql);
    else if (deferral === 'OFF') this.#isEnding = true;
    else if (sql.startsWith('PRAGMA foreign_keys') && !wasInTransaction) this.#switchKeys(sql);
    else if (isControl) this.#runControl(sql, wasInTransaction);
    else this.#database.exec(sql);
    if (this.#isEnding && !this.isInTransaction) this.finish();
  }

  finish(): void {
    if (this.isInTransaction) throw new Error('the script ends inside a transaction');
    if (this.#isDeferring) this.#database.exec('COMMIT');
    this.#isDeferring = false;
    this.#isEnding = false;
  }

  #switchKeys(sql: string): void {
    const isOn = this.#database.prepare('PRAGMA foreign_keys').get()?.['foreign_keys'] === 1;
    if (isOn !== sql.endsWith('ON'))
      this.#database.exec(`COMMIT; ${sql}; BEGIN; PRAGMA defer_foreign_keys=ON`);
  }

  #runControl(sql: string, wasInTransaction: boolean): void {
    if (!wasInTransaction) this.#database.exec('SAVEPOINT own');
    if (sql === 'ROLLBACK') this.#database.exec('ROLLBACK TO own');
    if (!this.isInTransaction) this.#database.exec('RELEASE own');
    else if (sql !== 'BEGIN') this.#database.exec(sql);
  }
}
