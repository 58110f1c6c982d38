// An undo cannot see the rows of a virtual table, such as a full-text index. It leaves them to the
// triggers that maintain them, and refuses where those would not reverse what was done.
import { type Engine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import type { StoredObject } from '#db/sqlite/schema-objects.ts';
import { foldCase, quoteName } from '#sql/names.ts';
import { keywordOf, nameOf, tokensOf } from '#sql/tokenizer.ts';
import type { Schema, Table } from './schema.ts';

/** The first table in a text whose changes the row finder does not see, if it writes to one. */
export const findUntrackedWrite = (sql: string, schema: Schema): string | undefined =>
  writesIn(sql).find(({ target }) => isUntracked(target, schema))?.target;

/** Whether a trigger only maintains virtual tables. Such a trigger stays on during an undo. */
export const isIndexTrigger = ({ sql }: StoredObject, { virtualTables }: Schema): boolean => {
  const writes = writesIn(sql);
  return writes.length > 0 && writes.every(({ target }) => virtualTables.has(target));
};

/** The triggers of a table or view, oldest first. */
export const triggersOn = (name: string, { triggers }: Schema): readonly StoredObject[] =>
  triggers.filter(({ table }) => foldCase(table) === foldCase(name));

/**
 * Why the triggers of a table would not take its virtual tables back, if there is a reason.
 *
 * @param changed all tables that the undo changes
 */
export const findTriggerFault = (
  table: Table,
  changed: readonly Table[],
  schema: Schema,
): string | undefined => {
  const triggers = triggersOn(table.name, schema).filter(
    ({ sql }) => findUntrackedWrite(sql, schema) !== undefined,
  );
  for (const trigger of triggers) {
    if (!isIndexTrigger(trigger, schema))
      return `the trigger ${trigger.name} writes both to a virtual table and to another table`;
    // The other table may be restored before or after the trigger runs.
    const names = namesAfterFrom(trigger.sql);
    const source = changed.find(({ name }) => name !== table.name && names.has(foldCase(name)));
    if (source !== undefined)
      return `the trigger ${trigger.name} fills a virtual table from ${source.name}, which changes too`;
  }
  const writes = triggers.flatMap(({ sql }) =>
    writesIn(sql).map((write) => ({ ...write, event: eventOf(sql) })),
  );
  for (const [target, ownWrites] of Map.groupBy(writes, (write) => write.target)) {
    const byEvent = Map.groupBy(ownWrites, ({ event }) => event);
    const removesOn = (event: string) => byEvent.get(event)?.some(({ onlyAdds }) => !onlyAdds);
    if (!byEvent.has('INSERT') || removesOn('DELETE') !== true || removesOn('UPDATE') === false)
      return `the triggers of ${table.name} do not both add and remove its rows in ${target}`;
  }
  return undefined;
};

/** The full-text indexes that differ from their external content. It reads all of both. */
export const findStaleIndexes = (engine: Engine, { virtualTables }: Schema): readonly string[] =>
  [...virtualTables].flatMap(([name, { module, content = '', isDerived }]) => {
    if (content === '' || isDerived === true) return [];
    const index = quoteName(name);
    try {
      // Without the rank, FTS5 would not compare the index with its content.
      engine.execute(
        module === 'fts5'
          ? `INSERT INTO ${index}(${index}, rank) VALUES('integrity-check', 1)`
          : `INSERT INTO ${index}(${index}) VALUES('integrity-check')`,
      );
      return [];
    } catch (thrown) {
      if (/^SQLITE_(?:CORRUPT|ERROR)/.test(sqlErrorFrom(thrown)?.code ?? '')) return name;
      throw thrown;
    }
  });

/** A view counts if its triggers lead to a virtual table. */
const isUntracked = (target: string, schema: Schema): boolean => {
  const reached = new Set([target]);
  for (const name of reached) {
    if (schema.tables.has(name)) continue;
    if (name.startsWith('sqlite_')) return true;
    for (const [virtual, { reserved }] of schema.virtualTables)
      if (name === virtual || reserved.includes(name)) return true;
    for (const write of triggersOn(name, schema).flatMap(({ sql }) => writesIn(sql)))
      reached.add(write.target);
  }
  return false;
};

interface Write {
  /** In lower case. */
  readonly target: string;
  /** An INSERT that replaces no row, and is not the `delete` command of FTS5. */
  readonly onlyAdds: boolean;
}

/** The writes in a text, including those in the body of a trigger. Dropping a table is one. */
const writesIn = (sql: string): readonly Write[] => {
  const tokens = tokensOf(sql);
  const keywords = tokens.map((token) => keywordOf(sql, token));
  return keywords.flatMap((keyword, at) => {
    const start = targetAfter(keywords, at);
    if (start === undefined) return [];
    const nameAt = tokens[start + 1]?.kind === 'dot' ? start + 2 : start;
    const target = nameOf(sql, tokens[nameAt]);
    // A command is an insert into the column that has the name of the index.
    const isCommand = nameOf(sql, tokens[nameAt + 2]) === target;
    return { target, onlyAdds: keyword === 'INTO' && keywords[at - 1] !== 'REPLACE' && !isCommand };
  });
};

/** Where the name of the written table begins, if this keyword introduces one. */
const targetAfter = (keywords: readonly string[], at: number): number | undefined => {
  const [keyword, next = '', third] = keywords.slice(at, at + 3);
  if (keyword === 'INTO') return at + 1;
  if (keyword === 'DELETE' && next === 'FROM') return at + 2;
  if (keyword === 'DROP' && next === 'TABLE') return at + (third === 'IF' ? 4 : 2);
  // UPDATE also occurs in an upsert, and as the event of a trigger.
  if (keyword !== 'UPDATE' || ['SET', 'OF', 'ON'].includes(next)) return undefined;
  return at + (next === 'OR' ? 3 : 1);
};

const eventOf = (sql: string): string | undefined =>
  tokensOf(sql)
    .map((token) => keywordOf(sql, token))
    .find((keyword) => ['INSERT', 'UPDATE', 'DELETE'].includes(keyword));

/** The names after FROM in each statement of a trigger, which include the tables that it reads. */
const namesAfterFrom = (sql: string): ReadonlySet<string> => {
  const names = new Set<string>();
  let isAfterFrom = false;
  for (const token of tokensOf(sql)) {
    if (isAfterFrom) names.add(nameOf(sql, token));
    if (keywordOf(sql, token) === 'FROM') isAfterFrom = true;
    if (token.kind === 'semicolon') isAfterFrom = false;
  }
  return names;
};
