// The table in which a database records its migrations, and what that leaves to be done.

import { CodedError } from '#base/errors.ts';
import type { ApiClient } from '#cli/client/api-client.ts';
import { quoteString } from '#db/sql/names.ts';
import type { Migration } from './migration.ts';

const table = 'stockade_migrations';

/** Those of Prisma, Drizzle, goose, sql-migrate, and of dbmate and golang-migrate. */
const otherToolsTables = [
  '_prisma_migrations',
  '__drizzle_migrations',
  'goose_db_version',
  'gorp_migrations',
  'schema_migrations',
];

export interface Records {
  readonly hasTable: boolean;
  /** A table in which another tool has recorded migrations. */
  readonly otherTable: string | undefined;
  readonly applied: ReadonlyMap<bigint, Pick<Migration, 'number' | 'name' | 'checksum'>>;
}

type Rows = readonly (readonly string[])[];

/** A stale answer could not tell whether a write whose response was lost has been applied. */
const query = async (client: ApiClient, sql: string): Promise<Rows> => {
  const body = JSON.stringify([sql]);
  const response = JSON.parse(
    await client.request({ path: '/db/query?level=linearizable', body }),
  ) as {
    readonly error?: string;
    readonly results?: readonly { readonly error?: string; readonly values?: Rows }[];
  };
  const [result] = response.results ?? [];
  const error = response.error ?? result?.error;
  if (result !== undefined && error === undefined) return result.values ?? [];
  throw new CodedError('bad_request', `${table} cannot be read: ${error}`);
};

/** @throws CodedError */
export const readRecords = async (client: ApiClient): Promise<Records> => {
  const wanted = [table, ...otherToolsTables].map(quoteString).join();
  const tables = (
    await query(client, `SELECT name FROM sqlite_schema WHERE name IN (${wanted})`)
  ).flat();
  const hasTable = tables.includes(table);
  const rows = hasTable ? await query(client, `SELECT number, name, checksum FROM ${table}`) : [];
  const applied = rows.map(([digits = '', name = '', checksum = '']) => {
    const number = BigInt(digits);
    return [number, { number, name, checksum }] as const;
  });
  return { hasTable, otherTable: tables.find((name) => name !== table), applied: new Map(applied) };
};

/**
 * One line of SQL that records migrations. It fails if one is recorded already, and so does the
 * write that begins with it. WITHOUT ROWID leaves `last_insert_rowid()` alone.
 */
export const recordSql = (migrations: readonly Migration[], { hasTable }: Records): string => {
  const create = `CREATE TABLE IF NOT EXISTS ${table}(number TEXT PRIMARY KEY CHECK (number NOT GLOB '*[^0-9]*'), name TEXT NOT NULL, checksum TEXT NOT NULL, applied_at TEXT NOT NULL) WITHOUT ROWID;`;
  const inserts = migrations.map(({ number, name, checksum }) => {
    const values = [String(number), name, checksum].map(quoteString).join();
    return `INSERT INTO ${table} VALUES (${values}, datetime('now'));`;
  });
  return [...(hasTable ? [] : [create]), ...inserts].join(' ');
};

const refusal = (message: string, hint: string): CodedError =>
  new CodedError('safety_check', message, { hint });

/** @throws CodedError `safety_check` if the file has changed since it was applied */
export const isApplied = ({ number, path, checksum }: Migration, { applied }: Records): boolean => {
  const record = applied.get(number);
  if (record === undefined || record.checksum === checksum) return record !== undefined;
  throw refusal(
    `${path} has changed since it was applied, as ${record.name}`,
    `Put it back as it was, and make the change in a new migration. If the database already matches it, run DELETE FROM ${table} WHERE number = '${number}', and then pass --mark-applied ${number}.`,
  );
};

/** The records that have no file, as with an older version of the application. */
export const findMissing = (migrations: readonly Migration[], { applied }: Records) => {
  const numbers = new Set(migrations.map(({ number }) => number));
  return [...applied.values()].filter(({ number }) => !numbers.has(number));
};

/** @throws CodedError `safety_check` if the pending migrations could repeat or undo others */
export const requireRunnable = (migrations: readonly Migration[], records: Records): void => {
  const { hasTable, otherTable, applied } = records;
  if (!hasTable && otherTable !== undefined) {
    throw refusal(
      `another tool has migrated this database: it has the table ${otherTable}`,
      'Pass --mark-applied with the number of the last migration that the database has. If it has none, drop that table.',
    );
  }
  const pending = migrations.filter(({ number }) => !applied.has(number));
  const missing = new Map(findMissing(migrations, records).map((one) => [one.checksum, one.name]));
  for (const { path, number, checksum } of pending) {
    if (!missing.has(checksum)) continue;
    throw refusal(
      `${path} has been applied with another number, as ${missing.get(checksum)}`,
      `Give it that name again, or pass --mark-applied ${number}.`,
    );
  }
  const [first] = pending;
  const later = first && applied.values().find(({ number }) => number > first.number);
  if (first === undefined || later === undefined) return;
  // If it rebuilds a table, it would drop the columns that the later one has added.
  throw refusal(
    `${first.path} is new, but comes before ${later.name}, which has been applied`,
    'Check that it fits the current schema, and give it a number above all others.',
  );
};
