// Distinguishes file corruption from failures that SQL can cause. After the pages, SQLite's checks
// evaluate generated columns and virtual tables, which a user can make fail. That must not block a
// snapshot or a restore.

import { checkCachePragma } from '#base/io/check-cache.ts';
import { disableUnlistedRanks } from '#db/authorizer/extension-rules.ts';
import { generatedColumnsOf } from '#db/sql/generated-columns.ts';
import { quoteString } from '#db/sql/names.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { ignoreStatementError } from '#db/sqlite/machine-errors.ts';
import { columnsOf, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';

/** Checking the pages reads the whole file, so a user must not be able to repeat it at will. */
export const pageCheckIntervalMs = 60_000;

const pageFinding = /^(?:\*\*\* in database |wrong # of entries in index )/;

/**
 * The first page-level problem in a file, if any.
 *
 * @throws SQLite's error if the file is unreadable
 */
export const findPageDamage = (engine: Engine): string | undefined => {
  const check = engine.prepare('PRAGMA quick_check(1)');
  const finding = String(ignoreStatementError(() => check.all(noBindings, false)[0]?.[0]));
  return pageFinding.test(finding) ? finding : undefined;
};

/** Whether a finding is b-tree corruption rather than an index that mismatches its table. */
export const isTreeCorruption = (finding: string | undefined): boolean =>
  finding?.startsWith('***') === true;

/** Tables with virtual columns, which SQLite's check computes for each row. */
const tablesWithVirtualColumns = (engine: Engine): readonly SchemaObject[] =>
  tablesOf(engine).filter(
    ({ kind, name }) => kind === 'table' && columnsOf(engine, name).computed.length > 0,
  );

/** Replaces each generated column's expression with NULL. */
const withNullExpressions = (sql: string): string => {
  let [result, copied] = ['', 0];
  for (const { expression } of generatedColumnsOf(sql)) {
    result += `${sql.slice(copied, expression[0]?.start)}NULL`;
    copied = expression.at(-1)?.end ?? sql.length;
  }
  return result + sql.slice(copied);
};

/**
 * Like `findPageDamage`, in time proportional to the file's size. Virtual columns are replaced with
 * NULL in a transaction that is rolled back, so the connection must be writable if there are any.
 */
export const findPageDamageQuickly = (engine: Engine): string | undefined => {
  engine.execute('PRAGMA ignore_check_constraints = ON');
  const changes = tablesWithVirtualColumns(engine).map(
    ({ name, sql }) => `UPDATE sqlite_schema SET sql = ${quoteString(withNullExpressions(sql))}
      WHERE type = 'table' AND name = ${quoteString(name)};`,
  );
  if (changes.length === 0) return findPageDamage(engine);
  const reset = 'PRAGMA writable_schema = RESET';
  engine.execute('PRAGMA cache_spill = OFF; BEGIN');
  try {
    engine.executeWithoutDefensive(`PRAGMA writable_schema = ON; ${changes.join('')} ${reset}`);
    return findPageDamage(engine);
  } finally {
    if (engine.inTransaction) engine.execute('ROLLBACK');
    engine.execute(reset);
  }
};

/**
 * Like `findPageDamageQuickly`, for a private file that `reader` has open. It may open a writable
 * connection, but leaves the file unchanged.
 */
export const findPageDamageInCopy = (reader: Engine, path: string): string | undefined => {
  if (tablesWithVirtualColumns(reader).length === 0) return findPageDamage(reader);
  using engine = openEngine(path, { readonly: false });
  disableUnlistedRanks(engine);
  applySettings(engine, readerSettings);
  engine.execute('PRAGMA journal_mode = MEMORY');
  return findPageDamageQuickly(engine);
};

/**
 * Whether the b-trees of a live database are intact, ignoring index mismatches. Reads the whole
 * file on a new connection. No write may be in progress.
 */
export const hasIntactPages = (path: string): boolean => {
  try {
    using engine = openEngine(path, { readonly: false });
    engine.execute('PRAGMA cell_size_check = ON');
    return !isTreeCorruption(findPageDamageQuickly(engine));
  } catch (thrown) {
    if (sqlErrorFrom(thrown) === undefined) throw thrown;
    return false;
  }
};

const isStoredNull = (finding: string): boolean => finding.startsWith('NULL value in ');

const fullTextFinding =
  /^(?:malformed inverted index |unable to validate the inverted index |fts5: )/;

/** SQLite stops the check of a single table after this many findings. */
const tableFindingsMax = 100;

/**
 * Returns `ok` or the first finding of integrity_check. NULL in a NOT NULL column does not count:
 * migrations that edit sqlite_schema leave such rows, and SQLite works with them.
 *
 * @throws SQLite's error if the file is unreadable or an expression fails
 */
export const checkTable = (engine: Engine, name: string): string => {
  const findings = engine
    .prepare(`PRAGMA main.integrity_check(${quoteString(name)})`)
    .all(noBindings, false)
    .map(([finding]) => String(finding));
  const first = findings.find((finding) => !isStoredNull(finding));
  if (first !== undefined || findings.length < tableFindingsMax) return first ?? 'ok';
  // The NULLs may hide damage. Only the check of the whole database accepts a higher limit.
  const fullCheck = engine.prepare('PRAGMA main.integrity_check(2147483647)');
  for (const [value] of fullCheck.iterate(noBindings, false)) {
    const finding = String(value);
    if (!isStoredNull(finding) && !fullTextFinding.test(finding)) return finding;
  }
  return 'ok';
};

/** The result of checking a table against its indexes and constraints. */
export interface CheckedTable {
  readonly name: string;
  /** `ok`, or what is wrong; undefined: an expression failed before the end. */
  readonly finding: string | undefined;
}

/**
 * Omits FTS4 indexes without their own content: their check fails if they are merely stale, and
 * such a backup must still restore. FTS5 checks only their structure.
 */
export const checkableTables = (engine: Engine) =>
  tablesOf(engine).filter(
    ({ virtual }) => virtual?.content === undefined || virtual.module === 'fts5',
  );

/**
 * Runs integrity_check on each table. An error in a virtual table is thrown, because the writer
 * would hit it too.
 *
 * @throws SQLite's error if the file is unreadable
 */
export const checkTables = (engine: Engine): readonly CheckedTable[] => {
  engine.execute(checkCachePragma());
  return checkableTables(engine).map(({ name, kind }) => {
    const check = (): string => checkTable(engine, name);
    return { name, finding: kind === 'table' ? ignoreStatementError(check) : check() };
  });
};
