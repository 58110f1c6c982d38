// Double-quoted strings. Most builds of SQLite read "text" as a string where no column has that
// name; ours does not. Such strings are given single quotes before a statement is authorized and
// logged, so every replica runs the same text whatever its settings.

import { insertedRowTokens } from '#db/sql/inserted-rows.ts';
import { foldCase, quoteString } from '#db/sql/names.ts';
import { createdKind, tableQueryOf } from '#db/sql/schema-rules.ts';
import { type ParsedStatement, parseText } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import type { SchemaObject } from '#db/sqlite/schema-objects.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import { refuseModule } from './extension-rules.ts';
import { SchemaDb } from './schema-database.ts';

/** The statement with single quotes around its strings; the same object if it needs no change. */
export const withSingleQuotes = (
  parsed: ParsedStatement,
  schemaDb: SchemaDb,
  where: DoubleQuotedStrings,
): ParsedStatement => {
  if (where === false) return parsed;
  if (parsed.verb === 'PRAGMA' || parsed.access === 'unknown' || !parsed.text.includes('"'))
    return parsed;
  const candidates = parsed.tokens.filter((_token, at) => mayBeString(parsed, at));
  if (candidates.length === 0) return parsed;
  let strings: ReadonlySet<Token>;
  if (where !== true && !(where === 'in-dumps' && isDefinition(parsed)))
    strings = stringsInRows(parsed, candidates);
  else if (resolvesNamesLater(parsed)) strings = findStringsByExecuting(parsed, schemaDb.objects());
  else strings = findStringsByPreparing(parsed, candidates, schemaDb);
  return strings.size === 0
    ? parsed
    : (parseText(requoteStrings(parsed, strings)).statements[0] ?? parsed);
};

/**
 * The objects of a loaded file that have double-quoted strings, each with single quotes in its
 * `sql`. SQLite makes the same change to a whole schema when a column is renamed.
 */
export const singleQuotedSchema = <Row extends SchemaObject>(
  objects: readonly Row[],
): readonly Row[] => {
  if (!objects.some(({ sql }) => sql.includes('"'))) return [];
  // The file is untrusted: run only single CREATE statements that pass the token rules.
  const safeObjects = objects.filter(({ sql }) => {
    const [parsed, ...others] = parseText(sql).statements;
    if (parsed?.verb !== 'CREATE' || others.length > 0) return false;
    return (parsed.refusal ?? refuseModule(parsed)) === undefined;
  });
  const scratch = new SchemaDb(safeObjects, scratchOptions);
  try {
    const before = new Set(scratch.objects().map(({ sql }) => sql));
    const changed = fixQuotes(scratch).filter(({ sql }) => !before.has(sql));
    const sqlByKey = new Map(changed.map((object) => [keyOf(object), object.sql]));
    return safeObjects.flatMap((object) => {
      const sql = sqlByKey.get(keyOf(object));
      return sql === undefined ? [] : [{ ...object, sql }];
    });
  } finally {
    scratch.close();
  }
};

const keyOf = ({ type, name }: SchemaObject): string => `${type} ${name}`;

const scratchOptions = { doubleQuotedStrings: true, defensive: false };

/** RENAME COLUMN calls sqlite_rename_quotefix(); with writable_schema it skips invalid objects. */
const fixQuotes = (scratch: SchemaDb): readonly SchemaObject[] => {
  scratch.execute(`PRAGMA writable_schema = ON; CREATE TABLE _stockade_quotes(a);
    ALTER TABLE _stockade_quotes RENAME COLUMN a TO b`);
  return scratch.objects();
};

const beforeNames = new Set(['AS', 'TABLE', 'COLUMN', 'ADD', 'VIEW', 'TRIGGER', 'INTO', 'JOIN']);

const mayBeString = ({ text, tokens }: ParsedStatement, at: number): boolean => {
  const [before, token, after] = [tokens[at - 1], tokens[at], tokens[at + 1]];
  if (token?.kind !== 'name' || text[token.start] !== '"') return false;
  if (before?.kind === 'dot' || after?.kind === 'dot' || after?.kind === 'open') return false;
  return !beforeNames.has(keywordOf(text, before));
};

const contentOf = (text: string, { start, end }: Token): string =>
  text.slice(start + 1, end - 1).replaceAll('""', '"');

const requoteStrings = ({ text, tokens }: ParsedStatement, strings: ReadonlySet<Token>): string => {
  let result = '';
  let copied = 0;
  for (const token of tokens.filter((candidate) => strings.has(candidate))) {
    const separator = text[token.end] === "'" ? ' ' : '';
    result += text.slice(copied, token.start) + quoteString(contentOf(text, token)) + separator;
    copied = token.end;
  }
  return result + text.slice(copied);
};

/** CREATE TABLE AS runs a query, in which a misspelt column would copy the wrong rows. */
const isDefinition = (parsed: ParsedStatement): boolean =>
  parsed.verb === 'CREATE' && tableQueryOf(parsed) === undefined;

/** Preparing these does not resolve the names in their expressions. */
const resolvesNamesLater = (parsed: ParsedStatement): boolean =>
  ['VIEW', 'TRIGGER'].includes(createdKind(parsed)) ||
  (parsed.verb === 'ALTER' &&
    parsed.tokens.some((token) => ['CHECK', 'AS'].includes(keywordOf(parsed.text, token))));

/** Runs DDL on a copy of the objects that it names, and sees which quotes SQLite changes. */
const findStringsByExecuting = (
  parsed: ParsedStatement,
  schema: readonly SchemaObject[],
): ReadonlySet<Token> => {
  const scratch = new SchemaDb(objectsNamedBy(parsed.text, schema), scratchOptions);
  try {
    const before = new Set(scratch.objects().map(({ sql }) => sql));
    scratch.execute(parsed.text);
    const created = scratch.objects().find(({ sql }) => !before.has(sql));
    const fixed = created && fixQuotes(scratch).find((object) => keyOf(object) === keyOf(created));
    if (created === undefined || fixed === undefined) return new Set();
    // The stored SQL contains the end of the statement verbatim, which gives each token's place.
    const fixedTokens = tokensOf(fixed.sql);
    const offsets = tokensOf(created.sql)
      .filter(({ kind }, at) => kind === 'name' && fixedTokens[at]?.kind === 'string')
      .map(({ start }) => start);
    const [first = -1] = offsets;
    const anchor = parsed.tokens.find(
      ({ start }) => first >= 0 && created.sql.startsWith(parsed.text.slice(start), first),
    );
    const starts = new Set(anchor && offsets.map((offset) => offset - first + anchor.start));
    return new Set(parsed.tokens.filter(({ kind, start }) => kind === 'name' && starts.has(start)));
  } finally {
    scratch.close();
  }
};

/** The tables and views that a text may use, directly or through views. */
const objectsNamedBy = (text: string, schema: readonly SchemaObject[]): readonly SchemaObject[] => {
  const namesIn = (sql: string): readonly string[] =>
    tokensOf(sql).map((token) => nameOf(sql, token));
  const relations = schema.filter(({ type }) => type === 'table' || type === 'view');
  const byName = new Map(relations.map((object) => [foldCase(object.name), object]));
  const names = new Set(namesIn(text));
  for (const name of names) {
    const object = byName.get(name);
    if (object?.type === 'view') for (const inner of namesIn(object.sql)) names.add(inner);
  }
  return relations.filter(({ name }) => names.has(foldCase(name)));
};

const misquotedError =
  /^no such column: "(.*)" - should this be a string literal in single-quotes\?$/s;

/** Adds the settings to SQLite's error for what may have been meant as a string. */
export const explainMisquoted = (message: string): string =>
  misquotedError.test(message)
    ? `${message} (compat.doubleQuotedStrings, or compat.rqlite on /db, reads it as one)`
    : message;

/** These cannot name columns, so a bulk insert needs no search. */
const stringsInRows = (
  { text, tokens }: ParsedStatement,
  candidates: readonly Token[],
): ReadonlySet<Token> => {
  const inRows = new Set(insertedRowTokens(text, tokens));
  return new Set(candidates.filter((token) => inRows.has(token)));
};

/** Prepares the statement repeatedly: each time, SQLite's error names one more string. */
const findStringsByPreparing = (
  parsed: ParsedStatement,
  candidates: readonly Token[],
  schemaDb: SchemaDb,
): ReadonlySet<Token> => {
  const strings = new Set(stringsInRows(parsed, candidates));
  const nextMisquoted = (): string | undefined =>
    misquotedError.exec(schemaDb.errorOf(requoteStrings(parsed, strings)) ?? '')?.[1];
  const byContent = Map.groupBy(
    candidates.filter((token) => !strings.has(token)),
    (token) => contentOf(parsed.text, token),
  );
  const repeated: Token[] = [];
  for (let content = nextMisquoted(); content !== undefined; content = nextMisquoted()) {
    const tokens = byContent.get(content);
    if (tokens === undefined) return strings;
    byContent.delete(content);
    for (const token of tokens) strings.add(token);
    if (tokens.length > 1) repeated.push(...tokens);
  }
  // The same word may be a string in one place and a column in another.
  for (const token of repeated) {
    strings.delete(token);
    if (nextMisquoted() !== undefined) strings.add(token);
  }
  return strings;
};
