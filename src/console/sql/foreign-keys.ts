// The foreign keys between tables, and the rows that they connect.
import { foldCase } from '#db/sql/names.ts';
import type { Query } from './table.ts';
import { literalOf, quoteName } from './values.ts';

export interface ForeignKey {
  readonly child: string;
  /** Columns of the child. */
  readonly from: readonly string[];
  readonly parent: string;
  /** Columns of the parent. Empty if they do not exist, or the user may not read the parent. */
  readonly to: readonly string[];
  /** In upper case, such as `SET NULL`. */
  readonly onUpdate: string;
  readonly onDelete: string;
}

/** What table rules must let a user read for `readForeignKeys`. */
export const foreignKeySources = ['pragma_foreign_key_list', 'pragma_table_xinfo'];

/**
 * The keys that `tables` declare. A declaration may spell names in another case, and may leave out
 * the parent's columns to mean its primary key. Both are resolved here.
 */
export const readForeignKeys = async (
  query: Query,
  tables: readonly string[],
): Promise<readonly ForeignKey[]> => {
  const rows = await query(`SELECT t.value, json_group_array(k."from" ORDER BY k.seq),
      k."table", json_group_array(p.name ORDER BY k.seq), k.on_update, k.on_delete
    FROM json_each(${literalOf(JSON.stringify(tables))}) t, pragma_foreign_key_list(t.value) k
      LEFT JOIN pragma_table_xinfo(k."table") p
        ON iif(k."to" IS NULL, p.pk = k.seq + 1, p.name = k."to" COLLATE NOCASE)
    GROUP BY t.key, k.id ORDER BY t.key, k.id DESC`);
  const spellings = new Map(tables.map((name) => [foldCase(name), name]));
  return rows.map(([child, from, declaredParent, to, onUpdate, onDelete]) => {
    const parent = spellings.get(foldCase(String(declaredParent)));
    const columns: (string | null)[] = JSON.parse(String(to));
    return {
      child: String(child),
      from: JSON.parse(String(from)),
      parent: parent ?? String(declaredParent),
      to: parent !== undefined && columns.every((name) => name !== null) ? columns : [],
      onUpdate: String(onUpdate),
      onDelete: String(onDelete),
    };
  });
};

export const canFollow = ({ to }: ForeignKey): boolean => to.length > 0;

/**
 * Joins the aliases `parent` and `child`. The parent is on the left, so that its collation applies,
 * as it does to the key (https://sqlite.org/foreignkeys.html, section 1).
 */
export const joinConditionOf = ({ from, to }: ForeignKey): string =>
  to
    .map((name, at) => `parent.${quoteName(name)} = child.${quoteName(from[at] ?? '')}`)
    .join(' AND ');

/**
 * Matches the child's rows that refer to the parent row with these values of `to`. Comparing the
 * values directly would miss a child 'a' of the case-insensitive key 'A', or '1' of the integer 1.
 */
export const childConditionOf = (key: ForeignKey, literals: readonly string[]): string => {
  const columns = key.from.map(quoteName);
  const isParent = key.to.map((name, at) => `parent.${quoteName(name)} = ${literals[at]}`);
  const references = `SELECT ${columns.map((name) => `child.${name}`).join(', ')}
    FROM ${quoteName(key.parent)} parent JOIN ${quoteName(key.child)} child ON ${joinConditionOf(key)}
    WHERE ${isParent.join(' AND ')}`;
  const exactColumns = columns.map((name) => `${name} COLLATE BINARY`);
  // The first can use an index. The second drops what only the child's own collation matches.
  return `(${columns.join(', ')}) IN (${references}) AND (${exactColumns.join(', ')}) IN (${references})`;
};
