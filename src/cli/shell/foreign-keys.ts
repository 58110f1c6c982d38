// In a cluster with `db.foreignKeys` off, the shell starts without them, while libSQL clients and
// the console enforce them. A person who expects a DELETE to cascade has to be told.

import { CodedError } from '#base/errors.ts';
import type { ShellConnection } from './connection.ts';

export const unenforcedKeysMessage =
  'The schema has foreign keys, which this shell does not enforce. Turn them on with: PRAGMA foreign_keys = ON;';

const keysQuery = `SELECT 1 FROM sqlite_schema s JOIN pragma_foreign_key_list(s.name)
  WHERE s.type = 'table' LIMIT 1`;

/**
 * Whether the schema has foreign keys while this connection has them turned off. False if that
 * cannot be determined, for example because the user may not read the schema.
 */
export const hasUnenforcedKeys = async (connection: ShellConnection): Promise<boolean> => {
  const firstValueOf = async (statement: string) => {
    // `none` needs no leader. A level that waits for one would delay the first prompt.
    const result = await connection.run(statement, { level: 'none' });
    return result.kind === 'rows' ? result.rows[0]?.[0] : undefined;
  };
  if (!connection.keepsState) return false;
  try {
    const areKeysOff = (await firstValueOf('PRAGMA foreign_keys')) === 0n;
    return areKeysOff && (await firstValueOf(keysQuery)) === 1n;
  } catch (error) {
    // A mere notice must not end the shell. A lasting fault also fails the user's next statement.
    if (error instanceof CodedError) return false;
    throw error;
  }
};
