// Tells a damaged file from one that holds what statements have made. SQLite's checks go through
// the pages first; then they compute generated columns and look into virtual tables, where a user
// can make them fail. That must keep no node from catching up and no backup from being restored.
import { type Engine, noBindings } from '#db/engine.ts';
import { unlessFailing } from '#db/machine-errors.ts';
import { columnsOf, tablesOf } from '#db/schema-objects.ts';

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

const walkText = `SELECT 'page ' || pageno || ' of ' || name FROM temp.dbstat('main')
  WHERE pagetype = 'corrupted' LIMIT 1`;

/**
 * The same in a time that follows from the size of the file, whatever users have made: where
 * SQLite's check would compute virtual columns, the pages are only walked, which finds less.
 */
export const damagedPagesQuickly = (engine: Engine): string | undefined => {
  const computes = tablesOf(engine).some(
    ({ kind, name }) => kind === 'table' && columnsOf(engine, name).computed.length > 0,
  );
  if (computes) return engine.value(walkText)?.toString();
  engine.execute('PRAGMA ignore_check_constraints = ON');
  return damagedPages(engine);
};

/** What came of comparing a table with its indexes and constraints. */
export interface CheckedTable {
  readonly name: string;
  /** `ok`, or what is wrong; undefined: an expression failed before the end. */
  readonly found: string | undefined;
}

/**
 * Of all tables. A virtual one that fails is damaged: it would fail in the writer too.
 *
 * @throws what SQLite says of a file that it cannot read
 */
export const checkTables = (engine: Engine): readonly CheckedTable[] => {
  const check = engine.prepare('SELECT * FROM temp.pragma_integrity_check(?) LIMIT 1');
  return tablesOf(engine).map(({ name, kind }) => {
    const find = (): string => String(check.all({ anonymous: [name] }, false)[0]?.[0]);
    return { name, found: kind === 'table' ? unlessFailing(find) : find() };
  });
};
