// Puts the INSERTs that a reader has rewritten for reserved rowids (db/authorizer/rowid-inserts.ts)
// in place of those that a client sent, and arranges their values to match.

import type { Sql, Statement, Value } from '#protocol/command.ts';
import type { RowidInsert, RowidRequest } from '#protocol/reserved-rowids.ts';

/** Arranging more values would keep the API server busy. SQLite then chooses the rowids. */
const valuesMax = 65_536;

export interface SqlWithRowids extends Sql {
  readonly rowids?: readonly RowidRequest[] | undefined;
}

/** Undefined if the statement gives a rowid itself, or its values do not fit its parameters. */
const valuesFor = (
  { names, sources, rowids }: RowidInsert,
  { positional, named, places }: Statement,
): readonly Value[] | undefined => {
  if (places !== undefined || positional.length + named.length < names.length) return undefined;
  const byName = new Map(named);
  const values = sources.map((source) => {
    const name = names[source] ?? '';
    return (name !== '' && byName.has(name) ? byName.get(name) : positional[source]) ?? null;
  });
  return rowids.every((at) => values[at] === null) ? values : undefined;
};

/** @param inserts for each text, its rewritten form if it has one */
export const withRowidParameters = (
  sql: Sql,
  inserts: readonly (RowidInsert | undefined)[],
): SqlWithRowids => {
  const count = sql.statements.reduce(
    (sum, { text }) => sum + (inserts[text]?.sources.length ?? 0),
    0,
  );
  if (count === 0 || count > valuesMax) return { texts: sql.texts, statements: sql.statements };
  // A text is replaced for all of its statements or for none, so that it keeps its position.
  const usable = [...inserts];
  const values = sql.statements.map((statement) => {
    const insert = usable[statement.text];
    const arranged = insert && valuesFor(insert, statement);
    if (arranged === undefined) usable[statement.text] = undefined;
    return arranged;
  });
  const rowids: RowidRequest[] = [];
  const statements = sql.statements.map((statement, at) => {
    const [insert, positional] = [usable[statement.text], values[at]];
    if (insert === undefined || positional === undefined) return statement;
    rowids.push({ statement: at, table: insert.table, parameters: insert.rowids });
    return { text: statement.text, positional, named: [] };
  });
  return { texts: sql.texts.map((text, at) => usable[at]?.text ?? text), statements, rowids };
};
