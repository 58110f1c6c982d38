// The words that the editor completes. CodeMirror's list for SQLite also has those of standard SQL
// and the commands of the sqlite3 program.
import { functionRules, otherVectorTypes } from '#db/sql/functions.ts';

/** https://sqlite.org/lang_keywords.html, without those for attaching, which Stockade refuses. */
export const keywords = `
  abort action add after all alter always analyze and as asc autoincrement before begin between
  by cascade case cast check collate column commit conflict constraint create cross current
  current_date current_time current_timestamp default deferrable deferred delete desc distinct do
  drop each else end escape except exclude exclusive exists explain fail filter first following
  for foreign from full generated glob group groups having if ignore immediate in index indexed
  initially inner insert instead intersect into is isnull join key last left like limit match
  materialized natural no not nothing notnull null nulls of offset on or order others outer over
  partition plan pragma preceding primary query raise range recursive references regexp reindex
  release rename replace restrict returning right rollback row rows savepoint select set table
  temp temporary then ties to transaction trigger unbounded union unique update using vacuum
  values view virtual when where window with without`
  .trim()
  .split(/\s+/);

/** Type names, and other words of the syntax that SQLite does not count as keywords. */
export const otherWords =
  'any blob false int integer numeric real rowid stored strict text true'.split(' ');

export const functionNames = functionRules
  .filter(({ treatment }) => treatment !== 'refused')
  .flatMap(({ names }) => names)
  .filter(
    (name) => /^\w+$/.test(name) && !keywords.includes(name) && !otherVectorTypes.includes(name),
  );
