// The table that `.import` fills: its columns, or how it is created.
import { CodedError } from '#base/errors.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import { findReferences, type Reference } from './import-references.ts';
import type { ShellSession } from './session.ts';

export interface ImportColumn {
  readonly name: string;
  /** As declared. Empty if it has none. */
  readonly type: string;
  /** It is neither NOT NULL nor part of the primary key. */
  readonly isOptional: boolean;
  /** An export has its values, but SQLite computes them. */
  readonly isGenerated: boolean;
}

export interface ImportTable {
  /** The number of values that an INSERT takes. */
  readonly width: number;
  /** Undefined for a user who may not read the schema. */
  readonly columns: readonly ImportColumn[] | undefined;
  readonly references: readonly Reference[];
}

const hiddenInVirtualTable = 1n;

/** Undefined if there is no such table. @throws CodedError if the user may not insert into it */
export const findTable = async (
  session: ShellSession,
  name: string,
): Promise<ImportTable | undefined> => {
  // Reading the schema needs the permission `query`. So this inserts zero rows of one value, and
  // takes the width from SQLite's error.
  const probe = await session.run(`INSERT INTO ${quoteName(name)} SELECT NULL WHERE 0`);
  const failure = probe.kind === 'failed' ? probe.message : undefined;
  if (failure?.startsWith('no such table')) return undefined;
  const width = failure === undefined ? 1 : / has (\d+) columns but 1 values/.exec(failure)?.[1];
  if (width === undefined) throw new CodedError('bad_request', String(failure));
  const info = await session.rowsOf(`PRAGMA table_xinfo(${quoteName(name)})`);
  const columns = (info ?? [])
    .filter(([, , , , , , hidden]) => hidden !== hiddenInVirtualTable)
    .map(([, column, type, notNull, , keyPosition, hidden]) => ({
      name: String(column),
      type: String(type),
      isOptional: !notNull && !keyPosition,
      isGenerated: Boolean(hidden),
    }));
  if (columns.length === 0) return { width: Number(width), columns: undefined, references: [] };
  return { width: Number(width), columns, references: await findReferences(session, name) };
};

/** Whether a table has all these columns. It asks in a way that needs only `execute`. */
export const hasColumns = async (
  session: ShellSession,
  table: string,
  names: readonly string[],
): Promise<boolean> => {
  const into = `${quoteName(table)}(${names.map(quoteName).join()})`;
  const nulls = names.map(() => 'NULL').join();
  const probe = await session.run(`INSERT INTO ${into} SELECT ${nulls} WHERE 0`);
  return probe.kind !== 'failed';
};

/** The CREATE TABLE that sqlite3 makes of headings, with its layout, which `.schema` shows. */
export const tableDefinitionOf = (table: string, headings: readonly string[]): string => {
  const columnsPerLine = 4;
  const foldedNames = headings.map(foldCase);
  const columns = foldedNames.map((folded, at) => {
    const isDuplicate = foldedNames.indexOf(folded) !== foldedNames.lastIndexOf(folded);
    const name = headings[at] || '?';
    const uniqueName = isDuplicate ? `${name}_${at + 1}` : name;
    const column = `${quoteName(uniqueName)} TEXT`;
    if (at === 0) return column;
    return at % columnsPerLine === 0 ? `\n ${column}` : ` ${column}`;
  });
  return `CREATE TABLE ${quoteName(table)}(\n${columns.join()})`;
};
