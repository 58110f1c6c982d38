// The versions of SQLite that this release ships. A cluster executes its entries with one of them,
// and moves to a newer one at a single entry. See docs/internals/write-path.md#versions-of-sqlite.

/**
 * Oldest first. Archives hold entries for each of them, so none is ever removed.
 * See docs/internals/releasing.md#taking-a-new-sqlite.
 */
export const sqliteVersions: readonly string[] = ['3.54.1'];

/** What a database uses until it records another. */
export const firstSqlite = sqliteVersions[0] ?? '';

export const newestSqlite = sqliteVersions.at(-1) ?? '';

/** False if this release lacks `version`. */
export const isNewerSqlite = (version: string, than: string): boolean =>
  sqliteVersions.indexOf(version) > sqliteVersions.indexOf(than);

/** The name in package.json of the binding that contains a version. */
export const bindingNameOf = (version: string): string =>
  version === newestSqlite ? 'better-sqlite3' : `better-sqlite3-${version}`;

/** Reads the list that a node announces. One that announces none has only the first version. */
export const sqliteVersionsFrom = (list: string | undefined): readonly string[] =>
  list?.split(',') ?? [firstSqlite];
