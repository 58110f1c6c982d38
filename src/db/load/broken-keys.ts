// Finds foreign keys that SQLite cannot enforce. It accepts their definitions, and then fails every
// insert into their tables (https://sqlite.org/foreignkeys.html#fk_indexes).

import { SchemaDb } from '#db/authorizer/schema-database.ts';
import { foldCase } from '#db/sql/names.ts';
import { keywordOf, nameOf, type Token, tokensOf } from '#db/sql/tokenizer.ts';
import { type SchemaObject, tablesAmong } from '#db/sqlite/schema-objects.ts';

interface ForeignKey {
  readonly child: string;
  /** As they are written, with their quotes. */
  readonly columns: readonly string[];
  /** In lower case. */
  readonly parent: string;
  /** The parent and its columns, as they are written. */
  readonly target: string;
}

/** Describes each key whose parent table is missing, or whose parent columns are not unique. */
export const findBrokenKeys = (objects: readonly SchemaObject[]): readonly string[] => {
  const tables = tablesAmong(objects);
  const keys = tables.filter(({ kind }) => kind === 'table').flatMap(keysOf);
  if (keys.length === 0) return [];
  const names = new Set(tables.map(({ name }) => foldCase(name)));
  using schema = new DisposableStack();
  const database = schema.adopt(openSchema(objects), (opened) => opened.close());
  // SQLite itself judges each key, in a table that has nothing else that could fail.
  for (const [at, key] of keys.entries()) database.execute(probeSql(at, key));
  database.configure({ ['foreign_keys']: true });
  return keys.flatMap(({ child, columns, parent, target }, at) => {
    const key = `the foreign key ${child}(${columns.join(', ')}) refers to ${target}`;
    if (!names.has(parent)) return `${key}, but there is no such table`;
    const error = database.errorOf(`INSERT INTO ${probeName(at)} DEFAULT VALUES`);
    const isMismatch = error?.startsWith('foreign key mismatch') === true;
    return isMismatch ? `${key}, which is neither a primary key nor unique` : [];
  });
};

/** A schema-only database of the objects that users have made. The caller closes it. */
export const openSchema = (objects: readonly SchemaObject[]): SchemaDb =>
  new SchemaDb(
    objects.filter(({ name }) => !name.startsWith('sqlite_')),
    { doubleQuotedStrings: true },
  );

const probeName = (at: number): string => `_stockade_key_${at}`;

const probeSql = (at: number, { columns, target }: ForeignKey): string => {
  const names = columns.map((_, position) => `c${position}`).join();
  return `CREATE TABLE ${probeName(at)}(${names}, FOREIGN KEY(${names}) REFERENCES ${target})`;
};

/** REFERENCES and FOREIGN are reserved words, so they occur nowhere else. */
const keysOf = ({ name: child, sql }: SchemaObject): readonly ForeignKey[] => {
  if (!/references/i.test(sql)) return [];
  const tokens = tokensOf(sql);
  const written = (token: Token | undefined): string => sql.slice(token?.start, token?.end);
  const listAt = (open: number): readonly string[] => {
    const names: string[] = [];
    if (tokens[open]?.kind !== 'open') return names;
    for (let at = open; at < tokens.length && tokens[at]?.kind !== 'close'; at += 2)
      names.push(written(tokens[at + 1]));
    return names;
  };
  const keys: ForeignKey[] = [];
  let columns: readonly string[] = [];
  let depth = 0;
  for (const [at, token] of tokens.entries()) {
    if (token.kind === 'open') depth += 1;
    if (token.kind === 'close') depth -= 1;
    const startsColumn = token.kind === 'comma' || token.kind === 'open';
    if (depth === 1 && startsColumn) columns = [written(tokens[at + 1])];
    const keyword = keywordOf(sql, token);
    if (keyword === 'FOREIGN') columns = listAt(at + 2);
    if (keyword !== 'REFERENCES') continue;
    const list = listAt(at + 2);
    const target = `${written(tokens[at + 1])}${list.length > 0 ? `(${list.join(', ')})` : ''}`;
    keys.push({ child, columns, parent: nameOf(sql, tokens[at + 1]), target });
  }
  return keys;
};
