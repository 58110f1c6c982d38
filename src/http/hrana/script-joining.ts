// Joins the statements of a script into few writes. Otherwise every statement would be a call to
// the leader and, outside a transaction, a log entry.

import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';
import { type ClassifiedSql, isTransactionControl, joinStatements } from '#service/sql-text.ts';

/** Joins each write with the reads and writes that follow it. This suits any script. */
export const withWritesJoined = (
  statements: readonly ClassifiedSql[],
): readonly ClassifiedSql[] => {
  const groups: ClassifiedSql[][] = [];
  for (const sql of statements) {
    const last = groups.at(-1);
    if (last?.[0]?.kind === 'write' && (sql.kind === 'write' || sql.kind === 'read'))
      last.push(sql);
    else groups.push([sql]);
  }
  return groups.flatMap((group) => (group.length > 1 ? joinStatements(group) : group));
};

/**
 * Joins a script that ends its stream, including its BEGINs and COMMITs. Sent in pieces, the script
 * would lose its TEMP tables between them, hold the writer across round trips, and have no key.
 *
 * @returns one write for each setting of `foreign_keys`, and the reads and pragmas between those.
 *   Undefined if nothing writes, or if there is a statement that only the stream can run.
 */
export const withScriptJoined = (
  statements: readonly ClassifiedSql[],
): readonly ClassifiedSql[] | undefined => {
  // SQLite does not know READONLY.
  const needsStream = (sql: ClassifiedSql): boolean =>
    sql.kind === 'malformed' || (sql.kind === 'begin' && sql.readOnly);
  if (!statements.some(({ kind }) => kind === 'write') || statements.some(needsStream))
    return undefined;
  return splitAtForeignKeys(statements).flatMap(joinSection);
};

/** A log entry has one setting for foreign keys, so each such pragma begins a new section. */
const splitAtForeignKeys = (statements: readonly ClassifiedSql[]): readonly ClassifiedSql[][] => {
  const sections: ClassifiedSql[][] = [[]];
  const levels: Control[] = [];
  for (const sql of statements) {
    const error = isTransactionControl(sql)
      ? followControl(levels, controlFrom(sql.text))
      : undefined;
    // The script will stop at this error, which ends its transaction.
    if (error !== undefined) levels.length = 0;
    if (sql.kind !== 'setting' || sql.name !== 'foreign_keys') sections.at(-1)?.push(sql);
    // As in SQLite, the pragma does nothing inside a transaction.
    else if (levels.length === 0) sections.push([sql]);
  }
  return sections;
};

/** Pragmas at either end stay apart, because only the stream can keep them for the next section. */
const joinSection = (section: readonly ClassifiedSql[]): readonly ClassifiedSql[] => {
  const start = section.findIndex(({ kind }) => kind !== 'read' && kind !== 'setting');
  if (start < 0) return section;
  const end = section.findLastIndex(({ kind }) => kind !== 'setting') + 1;
  const body = section.slice(start, end);
  const lastingPragmas = body.filter(
    (sql) => sql.kind === 'setting' && sql.isOn !== undefined && sql.name !== 'defer_foreign_keys',
  );
  return [
    ...section.slice(0, start),
    joinStatements(body),
    ...lastingPragmas,
    ...section.slice(end),
  ];
};
