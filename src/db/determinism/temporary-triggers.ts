// Creates and drops the writer's own TEMP triggers, of which each table has two or more.

import { invariant } from '#base/invariant.ts';
import { quoteName, quoteString } from '#db/sql/names.ts';
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
import type { Engine } from '#db/sqlite/connection.ts';

/**
 * SQLite scans the TEMP schema for each CREATE or DROP. Beyond this many, it is cheaper to edit
 * that table, and load the schema again. The order of the triggers is the same either way.
 */
const statementsMax = 256;

/**
 * Drops and then creates triggers. May change the results of changes() and last_insert_rowid().
 *
 * @param created by name, as SQLite stores it: `CREATE TRIGGER ... ON schema.table ...`
 */
export const changeTemporaryTriggers = (
  engine: Engine,
  dropped: readonly string[],
  created: ReadonlyMap<string, string> = new Map(),
): void => {
  if (dropped.length + created.size <= statementsMax) {
    const statements = [
      ...dropped.map((name) => `DROP TRIGGER temp.${quoteName(name)}`),
      ...[...created.values()].map((sql) => sql.replace('CREATE', 'CREATE TEMP')),
    ];
    if (statements.length > 0) engine.executeWithoutDefensive(statements.join(';\n'));
    return;
  }
  const inserts = [...created].map(
    ([name, sql]) => `INSERT INTO temp.sqlite_schema
      VALUES ('trigger', ${quoteString(name)}, ${quoteString(tableOf(sql))}, 0, ${quoteString(sql)});`,
  );
  engine.executeWithoutDefensive(`PRAGMA writable_schema = ON;
    DELETE FROM temp.sqlite_schema
      WHERE type = 'trigger' AND name IN (${dropped.map(quoteString).join()});
    ${inserts.join('')}`);
  engine.reloadSchema();
};

const tableOf = (sql: string): string => {
  const tokens = tokensOf(sql);
  const on = tokens.findIndex((token) => keywordOf(sql, token) === 'ON');
  const table = tokens[on + 3];
  invariant(table?.kind === 'name', 'the table of a trigger is qualified and quoted');
  return sql.slice(table.start + 1, table.end - 1).replaceAll('""', '"');
};
