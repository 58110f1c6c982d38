// The binding with which this thread opens connections: that of the newest SQLite, unless
// `useSqlite` has chosen another.
import { createRequire } from 'node:module';
import Newest from 'better-sqlite3';
import { bindingNameOf, newestSqlite } from '#base/sqlite-versions.ts';

let current = { version: newestSqlite, Database: Newest };

export const currentSqlite = (): string => current.version;

export const openDatabase = (path: string, options?: Newest.Options): Newest.Database =>
  new current.Database(path, options);

/** Our SQL functions throw the newest binding's class, whichever binding calls them. */
export const isSqliteError = (thrown: unknown): thrown is InstanceType<Newest.SqliteError> =>
  thrown instanceof current.Database.SqliteError || thrown instanceof Newest.SqliteError;

/** Only for `useSqlite`. */
export const loadBinding = (version: string): void => {
  current = { version, Database: createRequire(import.meta.url)(bindingNameOf(version)) };
};
