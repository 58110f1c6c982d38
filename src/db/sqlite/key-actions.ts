// The one rule for DROP TABLE and ALTER COLUMN: with foreign keys on, they never change child rows.
//
// SQLite deletes a table's rows before it drops the table, which runs the ON DELETE actions of its
// children (https://sqlite.org/foreignkeys.html#fk_schemacommands). A migration that rebuilds a
// parent table would so lose all child rows, and report success. A child that is dropped later is
// no exception, because its own children and triggers can reach tables that stay.
// Converting a parent key to a new type likewise runs the ON UPDATE actions.

import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { alteredTable, type ColumnChange, columnChangeOf } from './alter-column.ts';
import { type Engine, noBindings, type SqlError } from './connection.ts';
import { statementErrorFrom } from './machine-errors.ts';
import { objectsOf } from './schema-objects.ts';

/** A foreign key cannot leave its schema, so a table's children are in the same one. */
interface Table {
  readonly schema: string;
  readonly name: string;
}

/** A foreign key that has an action, and is set in some row. Column names are in lower case. */
interface ActiveKey {
  readonly child: string;
  readonly columns: readonly string[];
  readonly parentColumns: readonly string[];
  readonly onDelete: string;
  readonly onUpdate: string;
}

const actions = new Set(['CASCADE', 'SET NULL', 'SET DEFAULT']);

/**
 * Call it before a statement runs with foreign keys on. Returns the error with which the statement
 * must fail instead, or undefined if it may run. An error of the check itself is returned too.
 *
 * @throws MachineError
 */
export const refuseKeyActions = (
  engine: Engine,
  statement: ParsedStatement,
): SqlError | undefined => {
  try {
    const change = columnChangeOf(statement);
    if (change !== undefined) return refuseConversion(engine, change);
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
    'In a rebuild, do not rename the old table, because foreign keys follow it: fill a new table, drop the old one, and rename the new one. ' +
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
  const keys = activeKeysTo(engine, parent);
  const running = new Set(keys.filter(({ onDelete }) => actions.has(onDelete)));
  // The loop also visits the keys that it adds.
  for (const key of running) {
    if (key.child !== parent.name) return `delete or change rows of ${key.child}`;
    const trigger = triggerOfActions(engine, key.child);
    if (trigger !== undefined) return `fire the trigger ${trigger}`;
    // Unless it only deletes them, the action updates rows of the parent, to which keys may refer.
    if (key.onDelete === 'CASCADE' && !actions.has(key.onUpdate)) continue;
    for (const next of keysUpdatedWith(engine, parent, key.columns, keys)) running.add(next);
  }
  return undefined;
};

const refuseConversion = (engine: Engine, change: ColumnChange): SqlError | undefined => {
  const { name, changesValues, type } = alteredTable(objectsOf(engine), change);
  if (!changesValues) return undefined;
  const parent = { schema: 'main', name };
  const [key] = keysUpdatedWith(engine, parent, [change.column], activeKeysTo(engine, parent));
  if (key === undefined || !hasRow(engine, parent, isConvertedSql(change.column, type)))
    return undefined;
  return {
    code: 'SQLITE_CONSTRAINT_FOREIGNKEY',
    message:
      `cannot convert the column ${change.column} of ${name}: its foreign key actions would change rows of ${key.child}. ` +
      'To keep them, send PRAGMA foreign_keys=OFF before BEGIN, in the same request or stream (docs/guides/orms.md#rebuilding-a-table)',
  };
};

/**
 * The condition that a column of this type would store another value
 * (https://sqlite.org/datatype3.html, 3.1). Comparing with a CAST applies its affinity.
 */
const isConvertedSql = (column: string, type: string): string => {
  const value = `+${quoteName(column)}`;
  const isNumberText = `typeof(${value}) = 'text' AND ${value} = CAST(${value} AS NUMERIC)`;
  if (type.includes('INT')) return isNumberText;
  if (/CHAR|CLOB|TEXT/.test(type)) return `typeof(${value}) IN ('integer', 'real')`;
  if (/BLOB|^$/.test(type)) return 'false';
  if (!/REAL|FLOA|DOUB/.test(type)) return isNumberText;
  return `${isNumberText} OR typeof(${value}) = 'integer' AND ${value} <> CAST(${value} AS REAL)`;
};

/** The keys whose ON UPDATE action may run if these columns change, and so generated ones too. */
const keysUpdatedWith = (
  engine: Engine,
  { schema, name }: Table,
  columns: readonly string[],
  keys: readonly ActiveKey[],
): readonly ActiveKey[] => {
  const generated = engine
    .prepare('SELECT name FROM temp.pragma_table_xinfo(?, ?) WHERE hidden > 1')
    .all({ anonymous: [name, schema] }, false)
    .map(([column]) => foldCase(String(column)));
  const changed = new Set([...columns, ...generated]);
  return keys.filter(
    ({ onUpdate, parentColumns }) =>
      actions.has(onUpdate) && parentColumns.some((column) => changed.has(column)),
  );
};

/** Matching each reference to its parent would have to repeat SQLite's rules for comparing. */
const activeKeysTo = (engine: Engine, parent: Table): readonly ActiveKey[] =>
  engine
    .prepare(keysSql(parent))
    .all(noBindings, false)
    .map(([json]) => JSON.parse(String(json)) as ActiveKey)
    .filter(({ child, columns, onDelete, onUpdate }) => {
      const isSet = columns.map((column) => `${quoteName(column)} IS NOT NULL`).join(' AND ');
      const hasAction = actions.has(onDelete) || actions.has(onUpdate);
      return hasAction && hasRow(engine, { schema: parent.schema, name: child }, isSet);
    });

/** Each key to the parent, as JSON. A key that names no columns refers to the primary key. */
const keysSql = ({ schema, name }: Table): string => `
  SELECT json_object('child', s.name, 'onDelete', k.on_delete, 'onUpdate', k.on_update,
    'columns', json_group_array(lower(k."from")),
    'parentColumns', json_group_array(lower(coalesce(k."to",
      (SELECT name FROM temp.pragma_table_info(k."table", '${schema}') WHERE pk = k.seq + 1)))))
  FROM ${schema}.sqlite_schema s, temp.pragma_foreign_key_list(s.name, '${schema}') k
  WHERE s.type = 'table' AND s.sql LIKE '%references%'
    AND k."table" = ${quoteString(name)} COLLATE NOCASE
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
