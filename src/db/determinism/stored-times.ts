// Keeps the current time out of indexes, generated columns and CHECK constraints.
//
// With an index on date(at), a row whose `at` is the text 'now' would have a key that changes every
// day. SQLite's own date() knows that it is called for an index, and fails. The writer's
// replacement cannot know. So a temporary trigger evaluates such expressions once more for each
// written row, with variants of the functions that fail as SQLite's do.

import { foldCase, quoteName, rowidNames } from '#db/sql/names.ts';
import { argumentsOf, closingParenIndex } from '#db/sql/schema-rules.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import { hasRowids } from '#db/sqlite/schema-objects.ts';
import { changeTemporaryTriggers } from './temporary-triggers.ts';
import { pureVariantOf, timeFunctionNames } from './time-functions.ts';

export const timeTriggerPrefix = '_stockade_times_';
/** Of the triggers of db/writer/row-digest.ts, which name columns too. */
export const rowTriggerPrefix = '_stockade_rows_';

const possibleCall = new RegExp(`(?:${timeFunctionNames.join('|')})["'\`\\]\\s]*[(/-]`, 'i');

/** Whether the SQL of a table or an index stores or checks the result of a time function. */
export const storesTime = ({
  type,
  sql,
}: {
  readonly type: string;
  readonly sql: string;
}): boolean => checkExpressions(type, sql) !== undefined;

/** The triggers that the schema needs, by name, with their SQL as SQLite stores it. */
export const timeTriggersOf = (engine: Engine): ReadonlyMap<string, string> => {
  const triggers = new Map<string, string>();
  for (const schema of ['main', 'temp']) {
    const rows = engine
      .prepare(
        `SELECT type, name, tbl_name, sql FROM ${schema}.sqlite_schema WHERE rootpage > 0 AND sql NOTNULL`,
      )
      .all(noBindings, false)
      .map((row) => row.map(String));
    for (const [type = '', name, table = '', sql = ''] of rows) {
      const check = checkExpressions(type, sql);
      if (check === undefined) continue;
      const target = `${schema}.${quoteName(table)}`;
      const tableSql = rows.find((row) => row[1] === table)?.[3] ?? '';
      const conditions = keyColumns(engine, schema, table, tableSql).map(
        (key) => `${key} = new.${key}`,
      );
      const query = `SELECT ${check} FROM ${target} WHERE ${conditions.join(' AND ') || '1'}`;
      for (const event of ['INSERT', 'UPDATE']) {
        const trigger = `${timeTriggerPrefix}${schema}_${event}_${name}`;
        triggers.set(
          trigger,
          `CREATE TRIGGER ${quoteName(trigger)} AFTER ${event} ON ${target} BEGIN ${query}; END`,
        );
      }
    }
  }
  return triggers;
};

/** Before ALTER TABLE: SQLite would not drop a column that one of the triggers names. */
export const dropColumnTriggers = (engine: Engine): void => {
  const query = `SELECT name FROM temp.sqlite_schema
    WHERE name GLOB '${timeTriggerPrefix}*' OR name GLOB '${rowTriggerPrefix}*'`;
  const names = engine
    .prepare(query)
    .all(noBindings, false)
    .map(([name]) => String(name));
  changeTemporaryTriggers(engine, names);
};

/** The quoted columns that identify a row. */
const keyColumns = (
  engine: Engine,
  schema: string,
  name: string,
  sql: string,
): readonly string[] => {
  const columns = engine
    .prepare('SELECT name, pk FROM temp.pragma_table_xinfo(?, ?)')
    .all({ anonymous: [name, schema] }, false);
  const rowid = rowidNames.find(
    (alias) => !columns.some(([column]) => foldCase(String(column)) === alias),
  );
  if (rowid !== undefined && hasRowids({ type: 'table', name, sql })) return [rowid];
  return columns.filter(([, pk]) => pk !== 0).map(([column]) => quoteName(String(column)));
};

/** Result columns that evaluate the object's expressions; undefined if none has a time function. */
const checkExpressions = (type: string, sql: string): string | undefined => {
  if ((type !== 'table' && type !== 'index') || !possibleCall.test(sql)) return undefined;
  const tokens = tokensOf(sql);
  const hasCall = (expression: readonly Token[]): boolean =>
    expression.some((_token, at) => isCall(sql, expression, at));
  if (type === 'table') {
    const expressions = tokens.flatMap(({ kind }, at) =>
      kind === 'open' && ['AS', 'CHECK'].includes(keywordOf(sql, tokens[at - 1]))
        ? [tokens.slice(at + 1, closingParenIndex(tokens, at))]
        : [],
    );
    return (
      expressions
        .filter(hasCall)
        .map((expression) => withPureCalls(sql, expression))
        .join(', ') || undefined
    );
  }
  const open = tokens.findIndex(({ kind }) => kind === 'open');
  const where = tokens.slice(closingParenIndex(tokens, open) + 2);
  const terms = argumentsOf(tokens, open).filter(hasCall);
  if (terms.length === 0) return hasCall(where) ? withPureCalls(sql, where) : undefined;
  const condition = where.length === 0 ? '1' : withPureCalls(sql, where);
  return terms
    .map((term) => `CASE WHEN ${condition} THEN ${withPureCalls(sql, withoutOrder(sql, term))} END`)
    .join(', ');
};

/** After these, `desc` is the name of a column. */
const beforeOperand = /^(?:AND|OR|NOT|IS|FROM|LIKE|GLOB|ESCAPE)$/;

const withoutOrder = (sql: string, term: readonly Token[]): readonly Token[] => {
  const [before, last] = term.slice(-2);
  const isOperand = before?.kind === 'operator' || beforeOperand.test(keywordOf(sql, before));
  return !isOperand && ['ASC', 'DESC'].includes(keywordOf(sql, last)) ? term.slice(0, -1) : term;
};

const isCall = (sql: string, tokens: readonly Token[], at: number): boolean =>
  tokens[at + 1]?.kind === 'open' && timeFunctionNames.includes(nameOf(sql, tokens[at]));

/** The expression in parentheses, calling the pure variants. */
const withPureCalls = (sql: string, expression: readonly Token[]): string => {
  const parts = expression.map((token, at) =>
    isCall(sql, expression, at)
      ? ` ${pureVariantOf(nameOf(sql, token))}`
      : sql.slice(expression[at - 1]?.end ?? token.start, token.end),
  );
  return `(${parts.join('')})`;
};
