// Decides which statements a user without the permission `query` may run. As in PostgreSQL, such a
// statement reads no column, because RETURNING, a count of rows or an error would show its value.
// Triggers and foreign keys do not count: whoever could change the schema has defined them.

import { constants as sqlite } from 'node:sqlite';
import { namesInFromClauses } from '#db/sql/from-clauses.ts';
import { foldCase } from '#db/sql/names.ts';
import { createdKind, tableQueryOf } from '#db/sql/schema-rules.ts';
import { isDataChange, isSchemaEdit } from '#db/sql/statement-class.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf } from '#db/sql/tokenizer.ts';
import type { Allowed } from '#protocol/authorization.ts';
import type { SchemaDb } from './schema-database.ts';

/** Whether a statement, which is `allowed`, cannot reveal what a table holds. */
export const isBlind = (schemaDb: SchemaDb, parsed: ParsedStatement, allowed: Allowed): boolean => {
  // A new trigger, index or constraint could reveal a value.
  if (parsed.access === 'schema' || isSchemaEdit(parsed))
    return createdKind(parsed) === 'TABLE' && tableQueryOf(parsed) === undefined;
  if (parsed.access === 'read') return !allowed.reads.some((name) => holdsData(schemaDb, name));
  if (!isDataChange(parsed.verb)) return true;
  // SQLite does not report every table that a FROM clause reads; see table-access.ts.
  if ([...namesInFromClauses(parsed)].some((name) => holdsData(schemaDb, name))) return false;
  return withoutConflictTargets(parsed).every((text) => !readsColumn(schemaDb, parsed, text));
};

/** False for the alias of a subquery, and for a function such as json_each(). */
const holdsData = (schemaDb: SchemaDb, name: string): boolean =>
  /^(?:sqlite_|pragma_|dbstat$)/i.test(name) || schemaDb.has(name);

/** `text` is a form of `parsed`. It counts as reading if it cannot be prepared. */
const readsColumn = (schemaDb: SchemaDb, parsed: ParsedStatement, text: string): boolean => {
  const reads: { readonly table: string; readonly source: string | null }[] = [];
  const { kind } = schemaDb.prepare(text, ({ action, first, source }) => {
    if (action === sqlite.SQLITE_READ) reads.push({ table: first ?? '', source });
    return undefined;
  });
  const names = new Set(parsed.tokens.map((token) => nameOf(parsed.text, token)));
  // SQLite names as the source not only a trigger, but also a common table expression, and a view
  // whose rows the statement changes.
  const isOwn = (source: string): boolean =>
    names.has(foldCase(source)) &&
    (names.has('with') || (/^(?:UPDATE|DELETE)$/.test(parsed.verb) && schemaDb.isView(source)));
  return (
    kind !== 'prepared' ||
    reads.some(
      ({ table, source }) => (source === null || isOwn(source)) && holdsData(schemaDb, table),
    )
  );
};

/**
 * SQLite reports the columns after ON CONFLICT as read, although they only name an index. Only the
 * last clause of an upsert may omit them, so this returns a statement for each clause.
 */
const withoutConflictTargets = ({ text, tokens }: ParsedStatement): readonly string[] => {
  const keywords = tokens.map((token) => keywordOf(text, token));
  const startsOf = (first: string, second: RegExp): readonly number[] =>
    tokens.flatMap(({ start }, at) =>
      keywords[at] === first && second.test(keywords[at + 1] ?? '') ? start : [],
    );
  const clauses = startsOf('ON', /^CONFLICT$/);
  const actions = startsOf('DO', /^(?:NOTHING|UPDATE)$/);
  if (clauses.length === 0 || clauses.length !== actions.length) return [text];
  const head = text.slice(0, clauses[0]);
  return actions.map((start, at) => `${head} ON CONFLICT ${text.slice(start, clauses[at + 1])}`);
};
