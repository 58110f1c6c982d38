// An undo cannot see the rows of a virtual table, such as a full-text index. It leaves them to the
// triggers that maintain them, and reports where those would not reverse what was done.

import { foldCase, quoteName } from '#db/sql/names.ts';
import { isDataChange } from '#db/sql/statement-class.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import type { StoredObject } from '#db/sqlite/schema-objects.ts';
import type { KeptWrite } from '#db/writer/session.ts';
import type { Schema, Table } from './schema.ts';

/** The table that a statement may have changed without the row finder seeing it, if any. */
export const findUntrackedEffect = (
  { parsed: { text, verb }, outcome: { code, rowsAffected } }: KeptWrite,
  schema: Schema,
): string | undefined => {
  const [name] = untrackedTargets(text, schema);
  if (name === undefined) return undefined;
  const definitions = schema.triggers.map(({ sql }) => sql);
  if (code !== '') {
    const mayKeepRows =
      code.startsWith('SQLITE_CONSTRAINT') && [text, ...definitions].some(hasFail);
    return mayKeepRows ? name : undefined;
  }
  // SQLite does not count the rows that are written through a view.
  if (isDataChange(verb))
    return rowsAffected > 0 || triggersOn(name, schema).length > 0 ? name : undefined;
  if (verb === 'DROP') return schema.virtualTables.has(name) ? name : undefined;
  // The script of an earlier undo creates triggers again as they were.
  return definitions.includes(text) ? undefined : name;
};

/** The tables that a text writes to, and whose changes the row finder does not see. */
export const untrackedTargets = (sql: string, schema: Schema): readonly string[] =>
  writesIn(sql)
    .map(({ target }) => target)
    .filter((target) => isUntracked(target, schema));

/** Whether a trigger only maintains virtual tables. Such a trigger stays on during an undo. */
const isIndexTrigger = ({ sql }: StoredObject, { virtualTables }: Schema): boolean => {
  const writes = writesIn(sql);
  return writes.length > 0 && writes.every(({ target }) => virtualTables.has(target));
};

/** The triggers of a table that only maintain virtual tables. */
export const indexTriggersOn = ({ name }: Table, schema: Schema): readonly StoredObject[] =>
  triggersOn(name, schema).filter((trigger) => isIndexTrigger(trigger, schema));

/** The triggers of a table or view, oldest first. */
export const triggersOn = (name: string, { triggers }: Schema): readonly StoredObject[] =>
  triggers.filter(({ table }) => foldCase(table) === foldCase(name));

/**
 * Describes the virtual tables that the triggers of a table would not take back.
 *
 * @param changed all tables that the undo changes
 */
export const findTriggerFaults = (
  table: Table,
  changed: readonly Table[],
  schema: Schema,
): readonly string[] => {
  const faults: string[] = [];
  const triggers: StoredObject[] = [];
  for (const trigger of triggersOn(table.name, schema)) {
    const targets = untrackedTargets(trigger.sql, schema);
    if (targets.length === 0) continue;
    if (!isIndexTrigger(trigger, schema)) {
      const reason = `the trigger ${trigger.name} writes both to a virtual table and to another table`;
      faults.push(describeOutdated(targets, reason));
      continue;
    }
    triggers.push(trigger);
    // The other table may be restored before or after the trigger runs.
    const names = namesAfterFrom(trigger.sql);
    const source = changed.find(({ name }) => name !== table.name && names.has(foldCase(name)));
    if (source === undefined) continue;
    const reason = `the trigger ${trigger.name} reads ${source.name}, which changes too`;
    faults.push(describeOutdated(targets, reason));
  }
  const writes = triggers.flatMap(({ sql }) =>
    writesIn(sql).map((write) => ({ ...write, event: eventOf(sql) })),
  );
  for (const [target, ownWrites] of Map.groupBy(writes, (write) => write.target)) {
    const byEvent = Map.groupBy(ownWrites, ({ event }) => event);
    const removesOn = (event: string) => byEvent.get(event)?.some(({ onlyAdds }) => !onlyAdds);
    if (!byEvent.has('INSERT') || removesOn('DELETE') !== true || removesOn('UPDATE') === false) {
      const reason = `the triggers of ${table.name} do not both add and remove its rows`;
      faults.push(describeOutdated([target], reason));
    }
  }
  return faults;
};

/** The text for virtual tables that an undo may not take back. */
export const describeOutdated = (names: readonly string[], reason: string): string =>
  `${[...new Set(names)].join(', ')} may need a rebuild after the undo: ${reason}`;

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

/** With FAIL, a statement keeps the rows that it has written before its error. */
const hasFail = (sql: string): boolean =>
  tokensOf(sql).some((token) => keywordOf(sql, token) === 'FAIL');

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
