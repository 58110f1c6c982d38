// Recognises database corruption. The node process imports this, so it must not load SQLite.
import type { Condition } from '#base/errors.ts';

/** `damage` for SQLite's extended codes of a corrupt or truncated file. */
export const conditionOfCode = (sqliteCode: string): Condition | undefined =>
  /^SQLITE_(?:CORRUPT|NOTADB|IOERR_SHORT_READ)$/.test(sqliteCode) ? 'damage' : undefined;

/** The warning of a load that has rebuilt the indexes of these tables. It fits an HTTP header. */
export const describeRebuiltIndexes = (tables: readonly string[]): string => {
  const names = tables.slice(0, 5).map((name) => name.slice(0, 64).replace(/[^ -~]/g, '?'));
  const others = tables.length > names.length ? ` and ${tables.length - names.length} more` : '';
  return `an index does not match its table (${names.join(', ')}${others}), so a load rebuilds it from the table. The table may be the damaged side: see "A damaged index" in docs/guides/recovery.md`;
};

/** The hint for a corrupt database. */
export const damageAdvice =
  'a restart will not fix this: see "A damaged database" in docs/guides/recovery.md';

/** The hint for an unreadable log or database. The directory may hold the last copy. */
export const rejoinAdvice =
  'If the cluster is still available, remove this node from it and let it join again with an empty directory; keep its authority directory, if it has one. Otherwise keep this directory and see "A log or a database cannot be read" in docs/guides/recovery.md.';
