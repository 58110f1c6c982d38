// Tells a damaged file from one that holds what statements have made. SQLite's checks go through
// the pages first; then they compute generated columns and look into virtual tables, where a user
// can make them fail. That must keep no node from catching up and no backup from being restored.
import { type Engine, noBindings } from '#db/engine.ts';
import { unlessFailing } from '#db/machine-errors.ts';
import { quoted } from '#db/names.ts';
import { columnsOf, tablesOf } from '#db/schema-objects.ts';

const ofPages = /^(?:\*\*\* in database |wrong # of entries in index )/;

/**
 * What is wrong with the pages of a file, or of one table and its indexes; undefined for nothing.
 *
 * @throws what SQLite says of a file that it cannot read
 */
export const damagedPages = (engine: Engine, table?: string): string | undefined => {
  const check = engine.prepare(`PRAGMA quick_check(${table === undefined ? 1 : quoted(table)})`);
  const found = String(unlessFailing(() => check.all(noBindings, false)[0]?.[0]));
  return ofPages.test(found) ? found : undefined;
};

const walkText = `SELECT 'page ' || pageno || ' of ' || name FROM temp.dbstat('main')
  WHERE pagetype = 'corrupted' LIMIT 1`;

/**
 * The same in a time that follows from the size of the file, whatever users have made: the pages of
 * tables whose virtual columns SQLite's check would compute are only walked, which finds less.
 */
export const damagedPagesQuickly = (engine: Engine): string | undefined => {
  engine.execute('PRAGMA ignore_check_constraints = ON');
  const tables = tablesOf(engine).filter(({ kind }) => kind !== 'virtual');
  const plain = tables.filter(({ name }) => columnsOf(engine, name).computed.length === 0);
  if (plain.length === tables.length) return damagedPages(engine);
  let found = engine.value(walkText)?.toString();
  for (const { name } of plain) found ??= damagedPages(engine, name);
  return found;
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
