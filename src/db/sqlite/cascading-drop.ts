// The one rule for DROP TABLE: with foreign keys on, it never changes the rows of another table.
//
// SQLite deletes a table's rows before it drops the table, which runs the ON DELETE actions of its
// children (https://sqlite.org/foreignkeys.html#fk_schemacommands). A migration that rebuilds a
// parent table would so lose all child rows, and report success. A child that is dropped later is
// no exception, because its own children and triggers can reach tables that stay.

import { quoteName, quoteString } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, noBindings, type SqlError } from './connection.ts';
import { statementErrorFrom } from './machine-errors.ts';

/** A foreign key cannot leave its schema, so a table's children are in the same one. */
interface Table {
  readonly schema: string;
  readonly name: string;
}

/**
 * Call it before a statement runs with foreign keys on. Returns the error with which the statement
 * must fail instead, or undefined if it may run. An error of the check itself is returned too.
 *
 * @throws MachineError
 */
export const refuseCascadingDrop = (
  engine: Engine,
  statement: ParsedStatement,
): SqlError | undefined => {
  try {
    const table = droppedTable(engine, statement);
    if (table === undefined || !hasRow(engine, table, '1')) return undefined;
    const effect = describeCascade(engine, table);
    return effect === undefined ? undefined : cascadeError(table.name, effect);
  } catch (thrown) {
    return statementErrorFrom(thrown);
  }
};

const cascadeError = (parent: string, effect: string): SqlError => ({
  code: 'SQLITE_CONSTRAINT_FOREIGNKEY',
  message:
    `cannot drop the table ${parent}: its foreign key actions would ${effect}. ` +
    'To keep the child rows, send PRAGMA foreign_keys=OFF before BEGIN, in the same request or stream (docs/guides/orms.md#rebuilding-a-table). ' +
    `To let the actions run, first run DELETE FROM ${quoteName(parent)}`,
});

/** Undefined unless the statement drops an ordinary table that exists. */
const droppedTable = (
  engine: Engine,
  { verb, explained, text, tokens }: ParsedStatement,
): Table | undefined => {
  if (verb !== 'DROP' || explained || keywordOf(text, tokens[1]) !== 'TABLE') return undefined;
  const qualifier = tokens.at(-2)?.kind === 'dot' ? nameOf(text, tokens.at(-3)) : undefined;
  const wanted = quoteString(nameOf(text, tokens.at(-1)));
  // As in SQLite, a TEMP table hides a permanent one.
  for (const schema of ['temp', 'main']) {
    if (qualifier !== undefined && qualifier !== schema) continue;
    const name = engine.value(`SELECT name FROM ${schema}.sqlite_schema
      WHERE type = 'table' AND rootpage > 0 AND name = ${wanted} COLLATE NOCASE`);
    if (typeof name === 'string') return { schema, name };
  }
  return undefined;
};

/** What deleting the table's rows could do outside it, in words; undefined if nothing. */
const describeCascade = (engine: Engine, parent: Table): string | undefined => {
  const keys = engine.prepare(keysWithActionsSql(parent)).all(noBindings, false);
  for (const [child, isReference] of keys) {
    const name = String(child);
    // Matching each reference to its parent would have to repeat SQLite's rules for comparing.
    if (!hasRow(engine, { schema: parent.schema, name }, String(isReference))) continue;
    if (name !== parent.name) return `delete or change rows of ${name}`;
    const trigger = triggerOfActions(engine, name);
    if (trigger !== undefined) return `fire the trigger ${trigger}`;
  }
  return undefined;
};

/** For each key to the parent that has an action: its table, and the condition that it is set. */
const keysWithActionsSql = ({ schema, name }: Table): string => `
  SELECT s.name, group_concat(format('"%w" IS NOT NULL', k."from"), ' AND ')
  FROM ${schema}.sqlite_schema s, temp.pragma_foreign_key_list(s.name, '${schema}') k
  WHERE s.type = 'table' AND s.sql LIKE '%references%'
    AND k."table" = ${quoteString(name)} COLLATE NOCASE
    AND k.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')
  GROUP BY s.name, k.id`;

/** A user's DELETE or UPDATE trigger. The DROP itself fires none, but its actions do. */
const triggerOfActions = (engine: Engine, table: string): string | undefined => {
  const triggers = engine
    .prepare(`SELECT name, sql
      FROM (SELECT * FROM main.sqlite_schema UNION ALL SELECT * FROM temp.sqlite_schema)
      WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE AND name NOT GLOB '_stockade_*'`)
    .all({ anonymous: [table] }, false);
  const [name] = triggers.find(([, sql]) => eventOf(String(sql)) !== 'INSERT') ?? [];
  return name === undefined ? undefined : String(name);
};

/** The three events are reserved words, so the first that occurs is the trigger's. */
const eventOf = (triggerSql: string): string | undefined =>
  tokensOf(triggerSql)
    .map((token) => keywordOf(triggerSql, token))
    .find((word) => word === 'DELETE' || word === 'INSERT' || word === 'UPDATE');

const hasRow = (engine: Engine, { schema, name }: Table, condition: string): boolean =>
  engine.value(`SELECT 1 FROM ${schema}.${quoteName(name)} WHERE ${condition} LIMIT 1`) === 1;
