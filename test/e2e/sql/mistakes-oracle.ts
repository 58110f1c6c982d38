// What the scripts of mistakes.ts do in a local SQLite. Stockade must do better in three things,
// which are added here:
//
// - a statement that fails in a transaction changes nothing, unless it asks for FAIL;
// - `last_insert_rowid()` is that of a row which was stored, and a counter without a value fails;
// - a client that has not asked for foreign keys can turn them off inside a transaction.
import { DatabaseSync } from 'node:sqlite';
import { contentQueries, keptMessage, keysOff, quotedString, setup } from './mistakes.ts';
import type { Parameter, Script, Statement } from './ways/way.ts';

/** A place at which a script may end. An open transaction is then rolled back. */
export interface Ending {
  /** The statements that have run. */
  readonly script: Script;
  /** As `/db/query` returns `contentQueries`. */
  readonly rows: unknown;
  readonly hasFailed: boolean;
  /** The last statement has failed, or was the last of the script. */
  readonly isNatural: boolean;
}

/**
 * Each place from the beginning of `script` to its end or its first error that is not caught.
 *
 * @param history the scripts that have run before, each on a connection of its own
 */
export const endingsOf = (
  history: readonly Script[],
  script: Script,
  asksForKeys: boolean,
): readonly Ending[] => {
  const endings: Ending[] = [];
  for (let length = 0; length <= script.length; length++) {
    using sqlite = new DatabaseSync(':memory:');
    sqlite.exec(setup.join(';'));
    for (const earlier of history) runScript(sqlite, earlier, asksForKeys);
    const part = script.slice(0, length);
    const failures = runScript(sqlite, part, asksForKeys);
    const isNatural = failures.at(-1) === true || length === script.length;
    endings.push({
      script: part,
      rows: rowsOf(sqlite),
      hasFailed: failures.includes(true),
      isNatural,
    });
    if (failures.at(-1) && !part.at(-1)?.isCaught) break;
  }
  return endings;
};

const rowsOf = (sqlite: DatabaseSync): unknown =>
  contentQueries.map((sql) =>
    sqlite
      .prepare(sql)
      .all()
      .map((row) => Object.values(row).map((v) => (v instanceof Uint8Array ? v.toBase64() : v))),
  );

/** For each statement, whether it has failed. */
const runScript = (sqlite: DatabaseSync, script: Script, asksForKeys: boolean): boolean[] => {
  const hasKeys = asksForKeys || !script.some(({ sql }) => sql === keysOff);
  sqlite.exec(`PRAGMA foreign_keys=${Number(hasKeys)}`);
  const counters = new Map<string, number>();
  const failures = script.map((statement) => !runStatement(sqlite, statement, counters));
  if (sqlite.isTransaction) sqlite.exec('ROLLBACK');
  return failures;
};

const [rowid, changes] = ['last_insert_rowid()', 'changes()'];

const boundOf = (value: Parameter) => {
  if (typeof value === 'number') return Number.isInteger(value) ? BigInt(value) : value;
  return typeof value === 'string' || value === null ? value : Uint8Array.from(value);
};

const errorOf = (work: () => unknown): string | undefined => {
  try {
    work();
    return undefined;
  } catch (error) {
    return String(error);
  }
};

/** Returns whether it has succeeded. @param counters the value of each call that has one */
const runStatement = (
  sqlite: DatabaseSync,
  { sql, values = [] }: Statement,
  counters: Map<string, number>,
): boolean => {
  if (!/^(?:INSERT|UPDATE|DELETE)/.test(sql)) return errorOf(() => sqlite.exec(sql)) === undefined;
  const text = sql
    .replace(quotedString, "'a string'")
    .replaceAll(/last_insert_rowid\(\)|changes\(\)/g, (call) =>
      String(counters.get(call) ?? 'unset'),
    );
  if (errorOf(() => sqlite.prepare(text)) !== undefined) return false;

  if (sqlite.isTransaction) sqlite.exec('SAVEPOINT statement');
  const error = errorOf(() => sqlite.prepare(text).run(...values.map(boundOf)));
  const isKept = error === undefined || error.includes(keptMessage);
  if (sqlite.isTransaction)
    sqlite.exec(`${isKept ? '' : 'ROLLBACK TO statement;'} RELEASE statement`);

  const own = sqlite.prepare(`SELECT ${rowid}, ${changes}`).get() ?? {};
  counters.set(changes, isKept ? Number(own[changes]) : 0);
  if (isKept && sql.startsWith('INSERT') && own[changes] !== 0)
    counters.set(rowid, Number(own[rowid]));
  if (error === undefined && sql.startsWith('INSERT')) counters.getOrInsert(rowid, 0);
  return error === undefined;
};
