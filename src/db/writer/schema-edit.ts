// `UPDATE sqlite_schema SET sql = ...`, which migrations use to change a column in place (see
// "Making Other Kinds Of Table Schema Changes" in SQLite's ALTER TABLE page). SQLite does not check
// such an edit, so the statement is never run as it is. The writer computes the new definitions,
// and stores them only if they differ in column types, NOT NULL and literal defaults, and the rows
// still fit. Such an edit changes neither the file's structure nor what a statement can reach.
//
// ALTER COLUMN (sqlite/alter-column.ts) is stored in the same way. The authorizer follows it, so
// it may change more.

import { statementBytesMax } from '#base/limits.ts';
import { checkTable } from '#db/snapshot/find-damage.ts';
import { definitionsOf, refuseCommentInGenerated } from '#db/sql/generated-columns.ts';
import { quoteName, quoteString } from '#db/sql/names.ts';
import { closingParenIndex, refuseSchemaText, tableConstraints } from '#db/sql/schema-rules.ts';
import { type ParsedStatement, parseUserText } from '#db/sql/statement-text.ts';
import { keywordOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { alteredTable, type ColumnChange, storeTableSql } from '#db/sqlite/alter-column.ts';
import {
  type Bindings,
  type Engine,
  noBindings,
  openEngine,
  StatementError,
} from '#db/sqlite/connection.ts';
import { ignoreStatementError } from '#db/sqlite/machine-errors.ts';
import { objectsOf, tablesOf } from '#db/sqlite/schema-objects.ts';

/**
 * The rows violate a new constraint. Earlier releases accept that, so only the leader looks for it,
 * and the other nodes must skip the statement.
 */
export class UnfitRows extends StatementError {}

/**
 * Applies an edit whose form `classify` has checked. Returns the number of rows that it matched.
 *
 * @param isLeader whether to look for {@link UnfitRows}
 * @throws StatementError or SQLite's error; the caller must then roll back and reload the schema
 */
export const editSchema = (
  engine: Engine,
  { text, tokens }: ParsedStatement,
  bindings: Bindings,
  isLeader: boolean,
): number => {
  const equals = tokens.find(({ kind }) => kind === 'operator');
  const where = tokens.find((token) => keywordOf(text, token) === 'WHERE')?.start ?? text.length;
  const rows = engine
    .prepare(`WITH objects AS MATERIALIZED (SELECT type, name, tbl_name, sql FROM main.sqlite_schema
        WHERE tbl_name NOT GLOB '_stockade_*' ORDER BY type, name)
      SELECT name, sql, (${text.slice(equals?.end, where)}) FROM objects ${text.slice(where)}`)
    .all(bindings, false);
  const tables = tablesOf(engine).filter(
    ({ kind, name }) => kind === 'table' && !name.startsWith('sqlite_'),
  );
  for (const [name, before, after] of rows) {
    if (after === before) continue;
    const table = tables.find((candidate) => candidate.name === name && candidate.sql === before);
    if (
      table === undefined ||
      typeof after !== 'string' ||
      !isSafeEdit(table.name, table.sql, after)
    ) {
      throw new StatementError('SQLITE_ERROR', unsafeEditMessage);
    }
    const nullable = isLeader ? nullableColumns(engine, table.name) : [];
    writeSchema(engine, storeTableSql({ name: table.name, sql: after }));
    checkRows(engine, table.name);
    refuseNulls(engine, table.name, nullable);
  }
  return rows.length;
};

/**
 * Unlike libSQL, this keeps the rows consistent with their table: they keep their values under a
 * new default, and are converted to a new type.
 *
 * @throws as {@link editSchema} does
 */
export const alterColumn = (engine: Engine, change: ColumnChange, isLeader: boolean): void => {
  const table = alteredTable(objectsOf(engine), change);
  const [name, column] = [`main.${quoteName(table.name)}`, quoteName(change.column)];
  // A row that violates a constraint stays as it is, and is left to `checkRows`.
  const rewriteRows = (): void =>
    withoutTriggers(engine, () =>
      engine.execute(`UPDATE OR IGNORE ${name} SET ${column} = ${column}`),
    );
  const checksKeys =
    isLeader &&
    /\breferences\b/i.test(change.definition) &&
    engine.value('PRAGMA foreign_keys') === 1;
  const orphansBefore = checksKeys ? countOrphans(engine, table.name) : 0;
  // A row that is older than its column has no value for it, and shows the current default.
  if (table.changesDefault) rewriteRows();
  writeSchema(engine, storeTableSql(table));
  if (table.changesValues) {
    engine.execute(`REINDEX ${name}`);
    rewriteRows();
  }
  checkRows(engine, table.name);
  if (isLeader) refuseNulls(engine, table.name, [change.column]);
  if (checksKeys && countOrphans(engine, table.name) > orphansBefore)
    throw new UnfitRows('SQLITE_CONSTRAINT_FOREIGNKEY', 'FOREIGN KEY constraint failed');
};

/** In lower case. */
const nullableColumns = (engine: Engine, table: string): readonly string[] =>
  engine
    .prepare(`SELECT lower(name) FROM temp.pragma_table_xinfo(?, 'main') WHERE NOT "notnull"`)
    .all({ anonymous: [table] }, false)
    .map(([name]) => String(name));

/** Queries trust NOT NULL, so IS NULL would miss these rows. `columns` are in lower case. */
const refuseNulls = (engine: Engine, table: string, columns: readonly string[]): void => {
  if (columns.length === 0) return;
  const nullable = nullableColumns(engine, table);
  for (const column of columns.filter((name) => !nullable.includes(name))) {
    const query = `SELECT 1 FROM main.${quoteName(table)} WHERE typeof(${quoteName(column)}) = 'null'`;
    if (engine.value(query) !== 1) continue;
    const message = `NOT NULL constraint failed: ${table}.${column}; give its rows a value first`;
    throw new UnfitRows('SQLITE_CONSTRAINT_NOTNULL', message);
  }
};

/** 0 if a key names no unique columns of its parent, for which SQLite refuses every write. */
const countOrphans = (engine: Engine, table: string): number =>
  Number(
    ignoreStatementError(() =>
      engine.value(
        `SELECT count(*) FROM temp.pragma_foreign_key_check(${quoteString(table)}, 'main')`,
      ),
    ) ?? 0,
  );

const writeSchema = (engine: Engine, sql: string): void => {
  // Other connections reload the schema when its version changes.
  const version = (Number(engine.value('PRAGMA schema_version')) + 1) | 0;
  engine.executeWithoutDefensive(`${sql}; PRAGMA schema_version = ${version}`);
  engine.reloadSchema();
};

const checkRows = (engine: Engine, table: string): void => {
  const finding = checkTable(engine, table);
  if (finding !== 'ok') {
    throw new StatementError('SQLITE_ERROR', `the rows do not fit the edited table: ${finding}`);
  }
};

const userTriggers = "type = 'trigger' AND name NOT GLOB '_stockade_*'";

/**
 * Runs `work` with the user's triggers removed from sqlite_schema, because the binding cannot
 * disable them. They are restored with their rowids, which decide the order in which they fire.
 */
const withoutTriggers = (engine: Engine, work: () => void): void => {
  if (engine.value(`SELECT 1 FROM temp.sqlite_schema WHERE ${userTriggers}`) === 1)
    throw new StatementError('SQLITE_ERROR', 'drop the TEMP triggers before altering this column');
  const rows =
    engine.value(`SELECT group_concat(format('(%d, %Q, %Q, %Q, 0, %Q)', rowid, type, name, tbl_name, sql))
    FROM main.sqlite_schema WHERE ${userTriggers}`);
  if (typeof rows !== 'string') {
    work();
    return;
  }
  writeSchema(
    engine,
    `PRAGMA writable_schema = ON; DELETE FROM main.sqlite_schema WHERE ${userTriggers}`,
  );
  work();
  writeSchema(
    engine,
    `PRAGMA writable_schema = ON;
    INSERT INTO main.sqlite_schema(rowid, type, name, tbl_name, rootpage, sql) VALUES ${rows}`,
  );
};

const unsafeEditMessage =
  'an UPDATE of sqlite_schema may change only NOT NULL, literal defaults, and the types of columns outside the primary key; create a new table and copy the rows instead';

const isSafeEdit = (name: string, before: string, after: string): boolean => {
  if (Buffer.byteLength(after) > statementBytesMax || !after.startsWith('CREATE TABLE '))
    return false;
  const [parsed] = parseUserText(after).statements;
  if (parsed?.text !== after.trimEnd() || parsed.tokens.some(({ kind }) => kind === 'illegal'))
    return false;
  if (
    (parsed.refusal ?? refuseSchemaText(parsed) ?? refuseCommentInGenerated(parsed)) !== undefined
  )
    return false;
  return (
    fixedPartsOf(before) === fixedPartsOf(after) &&
    describePrimaryKey(name, before) === describePrimaryKey(name, after)
  );
};

/** The type of a primary key decides whether it is the rowid. @throws if SQLite rejects the SQL */
const describePrimaryKey = (name: string, sql: string): string => {
  using scratch = openEngine(':memory:', { readonly: false });
  scratch.prepare(sql).run(noBindings);
  const query = `SELECT upper(type), (SELECT count(*) FROM temp.pragma_index_list(:name))
      FROM temp.pragma_table_xinfo(:name) WHERE pk > 0`;
  return JSON.stringify(scratch.prepare(query).all({ anonymous: [], named: { name } }, false));
};

/** A CREATE TABLE without the parts that an edit may change. */
const fixedPartsOf = (sql: string): string => {
  const tokens = tokensOf(sql);
  const columns = definitionsOf(tokens).filter(
    ([first]) => !tableConstraints.has(keywordOf(sql, first)),
  );
  const editable = new Set(columns.flatMap((column) => editableIn(sql, column)));
  const fixed = tokens.filter((token) => !editable.has(token));
  return JSON.stringify(
    fixed.map((token) => keywordOf(sql, token) || sql.slice(token.start, token.end)),
  );
};

const constraintStart =
  /^(?:CONSTRAINT|DEFAULT|NULL|NOT|PRIMARY|UNIQUE|CHECK|REFERENCES|DEFERRABLE|COLLATE|GENERATED|AS)$/;

const editableIn = (sql: string, column: readonly Token[]): readonly Token[] => {
  const keywords = column.map((token) => keywordOf(sql, token));
  const typeEnd = keywords.findIndex((keyword, at) => at > 0 && constraintStart.test(keyword));
  if (typeEnd < 0) return column.slice(1);
  const editable = column.slice(1, typeEnd);
  for (let at = typeEnd; at < column.length; at++) {
    const next = column[at + 1]?.kind;
    let length = 0;
    if (column[at]?.kind === 'open') at = closingParenIndex(column, at);
    // SET NULL and SET DEFAULT are foreign key actions.
    else if (keywords[at] === 'SET') at += 1;
    else if (keywords[at] === 'DEFAULT' && next !== 'open') length = next === 'operator' ? 3 : 2;
    // ON CONFLICT must stay with its constraint.
    else if (keywords[at] === 'NULL' && keywords[at + 1] !== 'ON') length = 1;
    else if (keywords[at] === 'NOT' && keywords[at + 1] === 'NULL') length = 1;
    editable.push(...column.slice(at, at + length));
  }
  return editable;
};
