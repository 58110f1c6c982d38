// The shell starts without foreign keys, as sqlite3 does, while libSQL clients and the console
// enforce them. A person who expects a DELETE to cascade has to be told.

import { CodedError } from '#errors.ts';
import type { ShellConnection } from './connection.ts';

export const unenforcedKeysMessage =
  'The schema has foreign keys, which this shell does not enforce. Turn them on with: PRAGMA foreign_keys = ON;';

const keysQuery = `SELECT 1 FROM sqlite_schema s JOIN pragma_foreign_key_list(s.name)
  WHERE s.type = 'table' LIMIT 1`;

/** False also if the user may not find out. */
export const hasUnenforcedKeys = async (connection: ShellConnection): Promise<boolean> => {
  const firstValueOf = async (statement: string) => {
    // At this level, the shell also starts at once when there is no leader.
    const result = await connection.run(statement, { level: 'none' });
    return result.kind === 'rows' ? result.rows[0]?.[0] : undefined;
  };
  if (!connection.keepsState) return false;
  try {
    return (
      (await firstValueOf('PRAGMA foreign_keys')) === 0n && (await firstValueOf(keysQuery)) === 1n
    );
  } catch (error) {
    // The user's own statement will report it.
    if (error instanceof CodedError) return false;
    throw error;
  }
};
