// The foreign keys of the table that `.import` fills. SQLite says neither which row violates one
// nor which key is missing, so that is looked up.
import { foldCase, quoteName, quoteString } from '#db/sql/names.ts';
import type { BoundValue } from './connection.ts';
import type { ShellSession } from './session.ts';

export interface Reference {
  readonly parent: string;
  /** The table refers to itself, so a parent can come later in the file. */
  readonly isToItself: boolean;
  readonly pairs: readonly {
    readonly column: string;
    readonly parentColumn: string;
    /** Whether a parent has the empty text there. */
    readonly hasEmptyParent: boolean;
  }[];
}

export const findReferences = async (
  session: ShellSession,
  table: string,
): Promise<Reference[]> => {
  const rows = (await session.rowsOf(`PRAGMA foreign_key_list(${quoteName(table)})`)) ?? [];
  const references: Reference[] = [];
  for (const parts of Map.groupBy(rows, ([id]) => id).values()) {
    const parent = String(parts[0]?.[2]);
    const parentInfo = await session.rowsOf(`PRAGMA table_info(${quoteName(parent)})`);
    const pairs: Reference['pairs'][number][] = [];
    for (const [, position, , from, to] of parts) {
      // A reference that names no column means the primary key.
      const key = parentInfo?.find((info) => Number(info[5]) === Number(position) + 1)?.[1];
      const parentColumn = String(to ?? key ?? 'rowid');
      const empty = await session.rowsOf(
        `SELECT 1 FROM ${quoteName(parent)} p WHERE p.${quoteName(parentColumn)} = '' LIMIT 1`,
      );
      pairs.push({ column: String(from), parentColumn, hasEmptyParent: empty?.length === 1 });
    }
    references.push({ parent, isToItself: foldCase(parent) === foldCase(table), pairs });
  }
  return references;
};

export interface Orphan {
  /** Its position among the rows. */
  readonly at: number;
  readonly reference: Reference;
  /** Says which key is missing. */
  readonly reason: string;
}

const literalOf = (value: BoundValue): string => {
  if (typeof value === 'string') return quoteString(value);
  return value instanceof Uint8Array ? `x'${value.toHex()}'` : String(value);
};

const findOrphanOf = async (
  session: ShellSession,
  reference: Reference,
  names: readonly string[],
  rows: readonly (readonly BoundValue[])[],
): Promise<Orphan | undefined> => {
  const { parent, isToItself, pairs } = reference;
  const keysIn = (columns: readonly string[]): (string[] | undefined)[] => {
    const positions = columns.map((it) => names.map(foldCase).indexOf(foldCase(it)));
    return rows.map((row) => {
      const key = positions.map((at) => row[at] ?? null);
      return key.includes(null) ? undefined : key.map(literalOf);
    });
  };
  const own = new Set(isToItself ? keysIn(pairs.map((it) => it.parentColumn)).map(String) : []);
  const keys = keysIn(pairs.map((it) => it.column));
  const tuples = keys.flatMap((key, at) =>
    key === undefined || own.has(String(key)) ? [] : `(${at},${key.join()})`,
  );
  if (tuples.length === 0) return undefined;
  const matches = pairs.map((it, at) => `p.${quoteName(it.parentColumn)} = f.column${at + 2}`);
  const found = await session.rowsOf(
    `SELECT min(f.column1) FROM (VALUES ${tuples.join()}) f
     WHERE NOT EXISTS (SELECT 1 FROM ${quoteName(parent)} p WHERE ${matches.join(' AND ')})`,
  );
  const at = Number(found?.[0]?.[0] ?? -1);
  const key = keys[at];
  if (key === undefined) return undefined;
  const columns = pairs.map((it) => it.column).join(', ');
  const wanted = pairs.map((it, part) => `${it.parentColumn} = ${key[part]?.slice(0, 80)}`);
  return {
    at,
    reference,
    reason: `no row of ${parent} has ${wanted.join(' and ')}, for ${columns}`,
  };
};

/**
 * The first row whose parent is neither in the database nor among these rows. Undefined if the user
 * may not read the parents, or if a default or a trigger has made the orphan.
 *
 * @param names the columns of the rows' values
 */
export const findOrphan = async (
  session: ShellSession,
  references: readonly Reference[],
  names: readonly string[],
  rows: readonly (readonly BoundValue[])[],
): Promise<Orphan | undefined> => {
  let first: Orphan | undefined;
  for (const reference of references) {
    const orphan = await findOrphanOf(session, reference, names, rows);
    if (orphan !== undefined && orphan.at < (first?.at ?? rows.length)) first = orphan;
  }
  return first;
};
