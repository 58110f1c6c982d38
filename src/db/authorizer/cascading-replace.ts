// REPLACE deletes the row in its way, which runs the ON DELETE actions of that row's children. A
// program that was written with foreign keys off does not expect that, so such a statement is
// refused unless someone has asked for the keys. The schema decides, and not the rows, so that a
// statement that passes its tests does not begin to fail in production.

import type { ParsedStatement } from '#db/sql/statement-text.ts';
import type { SchemaDb } from './schema-database.ts';

/** A statement can replace rows only if it, or a table or trigger that it reaches, has the word. */
export const mentionsReplace = (sql: string): boolean => /replace/i.test(sql);

/**
 * The message with which to refuse a write that may run an action by a REPLACE; otherwise
 * undefined. `schemaDb` must have foreign keys on, and be able to prepare the statement.
 */
export const describeCascadingReplace = (
  schemaDb: SchemaDb,
  parsed: ParsedStatement,
): string | undefined => {
  // Of the deletes that name their table, only those of a REPLACE have no flag in P2.
  const replaced = schemaDb
    .explain(parsed)
    .flatMap(({ opcode, p2, p4 }) => (opcode === 'Delete' && p2 === 0 && p4 !== '' ? [p4] : []));
  for (const parent of new Set(replaced)) {
    const child = schemaDb.childWithDeleteAction(parent);
    if (child === undefined) continue;
    return (
      `REPLACE deletes the old row of ${parent}, so a foreign key would delete or change its rows in ${child}; ` +
      'use an upsert (INSERT ... ON CONFLICT DO UPDATE), or ask for that effect with PRAGMA foreign_keys=ON before the statement, ' +
      'with foreign_keys=True in Python, or elsewhere with the setting db.foreignKeys: true'
    );
  }
  return undefined;
};
