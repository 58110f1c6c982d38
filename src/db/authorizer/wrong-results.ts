// Refuses the statements with which SQLite 3.54.1 silently stores wrong values; see "Known defects"
// in docs/reference/sql.md. Entries are not authorized, so old logs replay as they ran.

import { currentSqlite } from '#db/extensions/binding.ts';
import type { Refusal } from '#db/sql/statement-class.ts';
import type { ParsedStatement } from '#db/sql/statement-text.ts';
import { keywordOf, nameOf, tokensOf } from '#db/sql/tokenizer.ts';
import type { Instruction } from '#db/sqlite/explain.ts';
import type { SchemaDb } from './schema-database.ts';

const isAffected = (): boolean => currentSqlite() === '3.54.1';

type Schema = Pick<SchemaDb, 'objects'>;

/** How often each trigger says `excluded.`, by its name. */
const excludedCounts = (schemaDb: Schema): ReadonlyMap<string, number> =>
  new Map(
    schemaDb
      .objects()
      .filter(({ type }) => type === 'trigger')
      .map(({ name, sql }) => {
        const uses = tokensOf(sql).filter(
          (token, at, tokens) =>
            tokens[at + 1]?.kind === 'dot' && nameOf(sql, token) === 'excluded',
        );
        return [name, uses.length];
      }),
  );

/**
 * When a table is renamed, SQLite also replaces `excluded` with the new name in the triggers that
 * upsert into it. Call this before a schema change, and its result after it.
 */
export const watchRename = (
  schemaDb: Schema,
  { verb, text, tokens }: ParsedStatement,
): (() => Refusal | undefined) | undefined => {
  if (
    verb !== 'ALTER' ||
    !isAffected() ||
    !tokens.some((token) => keywordOf(text, token) === 'RENAME')
  )
    return undefined;
  const before = excludedCounts(schemaDb);
  return () => {
    const [damaged] =
      [...excludedCounts(schemaDb)].find(([name, count]) => count < (before.get(name) ?? 0)) ?? [];
    if (damaged === undefined) return undefined;
    return {
      reason: `the trigger ${damaged} upserts into this table, and SQLite would replace its "excluded" with the new name, so that it stores wrong values`,
      hint: 'drop the trigger, rename the table and create the trigger again, in one transaction',
    };
  };
};

/**
 * `INSERT INTO a SELECT * FROM b` copies the records of an index unchanged if the other table has
 * one with the same key. In WITHOUT ROWID tables, the columns after that key may differ.
 */
export const refuseMisalignedCopy = (
  schemaDb: SchemaDb,
  code: readonly Instruction[],
): Refusal | undefined => {
  if (!isAffected()) return undefined;
  const columnsAt = (at: number): string | undefined => {
    const open = code.findLast(
      ({ opcode, p1 }, before) => before < at && p1 === code[at]?.p1 && opcode.startsWith('Open'),
    );
    if (open?.opcode !== 'OpenRead' && open?.opcode !== 'OpenWrite') return undefined;
    return schemaDb.indexColumnsAt(open.p2, open.p3 === 0 ? 'main' : 'temp').join();
  };
  const isMisaligned = code.some(({ opcode, p2: record }, at) => {
    if (opcode !== 'RowData') return false;
    // If SQLite has the pre-update hook, two instructions for that come in between.
    const insertAt = [at + 1, at + 3].find(
      (next) => code[next]?.opcode === 'IdxInsert' && code[next].p2 === record,
    );
    if (insertAt === undefined) return false;
    const [from, to] = [columnsAt(at), columnsAt(insertAt)];
    return from !== undefined && to !== undefined && from !== to;
  });
  if (!isMisaligned) return undefined;
  return {
    reason:
      'SELECT * copies between WITHOUT ROWID tables with different primary keys: SQLite would store values in the wrong columns',
    hint: 'list the columns instead of *',
  };
};
