// Tells a damaged file from one that holds what statements have made. SQLite's checks go through
// the pages first; then they compute generated columns and look into virtual tables, where a user
// can make them fail. That must keep no node from catching up and no backup from being restored.

import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { unlessFailing } from '#db/sqlite/machine-errors.ts';
import { columnsOf, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import { applySettings, readerSettings } from '#db/storage/connection-settings.ts';
import { generatedColumnsOf } from '#sql/generated-columns.ts';
import { literal } from '#sql/names.ts';

const ofPages = /^(?:\*\*\* in database |wrong # of entries in index )/;

/**
 * What is wrong with the pages of a file; undefined for nothing.
 *
 * @throws what SQLite says of a file that it cannot read
 */
export const damagedPages = (engine: Engine): string | undefined => {
  const check = engine.prepare('PRAGMA quick_check(1)');
  const found = String(unlessFailing(() => check.all(noBindings, false)[0]?.[0]));
  return ofPages.test(found) ? found : undefined;
};

/** Whether what was found is damage of the trees, not an index that does not fit its table. */
export const isOfTrees = (found: string | undefined): boolean => found?.startsWith('***') === true;

/** Tables with virtual columns, which SQLite's check computes for each row. */
const computingTables = (engine: Engine): readonly SchemaObject[] =>
  tablesOf(engine).filter(
    ({ kind, name }) => kind === 'table' && columnsOf(engine, name).computed.length > 0,
  );

/** The text of a table with NULL for what each generated column is made of. */
const computingNothing = (sql: string): string => {
  let [result, copied] = ['', 0];
  for (const { expression } of generatedColumnsOf(sql)) {
    result += `${sql.slice(copied, expression[0]?.start)}NULL`;
    copied = expression.at(-1)?.end ?? sql.length;
  }
  return result + sql.slice(copied);
};

/**
 * The same in a time that follows from the size of the file, whatever users have made: virtual
 * columns are NULL for as long, in a transaction that is undone. Where there are any, the
 * connection must be one that may write.
 */
export const damagedPagesQuickly = (engine: Engine): string | undefined => {
  engine.execute('PRAGMA ignore_check_constraints = ON');
  const changes = computingTables(engine).map(
    ({ name, sql }) => `UPDATE sqlite_schema SET sql = ${literal(computingNothing(sql))}
      WHERE type = 'table' AND name = ${literal(name)};`,
  );
  if (changes.length === 0) return damagedPages(engine);
  const reset = 'PRAGMA writable_schema = RESET';
  engine.execute('PRAGMA cache_spill = OFF; BEGIN');
  try {
    engine.executeUndefended(`PRAGMA writable_schema = ON; ${changes.join('')} ${reset}`);
    return damagedPages(engine);
  } finally {
    if (engine.inTransaction) engine.execute('ROLLBACK');
    engine.execute(reset);
  }
};

/**
 * As quickly for a file that nobody else uses, and that `reader` has open. A second connection may
 * write, and writes nothing to the disk.
 */
export const damagedPagesOfCopy = (reader: Engine, path: string): string | undefined => {
  if (computingTables(reader).length === 0) return damagedPages(reader);
  const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
  try {
    applySettings(engine, readerSettings);
    engine.execute('PRAGMA journal_mode = MEMORY');
    return damagedPagesQuickly(engine);
  } finally {
    engine.close();
  }
};

/**
 * Whether the trees of a database that is in use are whole, whatever its indexes hold. Reads all of
 * it, on a connection of its own; nobody may be writing.
 */
export const hasSoundPages = (path: string): boolean => {
  try {
    const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
    try {
      engine.execute('PRAGMA cell_size_check = ON');
      return !isOfTrees(damagedPagesQuickly(engine));
    } finally {
      engine.close();
    }
  } catch (thrown) {
    if (sqlErrorFrom(thrown) === undefined) throw thrown;
    return false;
  }
};

/** What came of comparing a table with its indexes and constraints. */
export interface CheckedTable {
  readonly name: string;
  /** `ok`, or what is wrong; undefined: an expression failed before the end. */
  readonly found: string | undefined;
}

/**
 * Of all tables. A virtual one that fails is damaged: it would fail in the writer too.
 * Full-text indexes without their own content are left out: ordinary statements can put them out of
 * step with their source, and a backup of that must still restore.
 *
 * @throws what SQLite says of a file that it cannot read
 */
export const checkTables = (engine: Engine): readonly CheckedTable[] => {
  const check = engine.prepare('SELECT * FROM temp.pragma_integrity_check(?) LIMIT 1');
  const tables = tablesOf(engine).filter(({ virtual }) => virtual?.content === undefined);
  return tables.map(({ name, kind }) => {
    const find = (): string => String(check.all({ anonymous: [name] }, false)[0]?.[0]);
    return { name, found: kind === 'table' ? unlessFailing(find) : find() };
  });
};
