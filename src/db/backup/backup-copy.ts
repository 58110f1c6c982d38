// Each backup works on a private copy of the database, so that several can run at once and a slow
// client blocks nothing.
import { type CopyHooks, copyDatabase } from '#db/snapshot/copy-database.ts';
import { type Engine, openEngine } from '#db/sqlite/connection.ts';
import type { BackupSource } from './backup-path.ts';

/**
 * Copies the database and opens the copy with syncs off. Parameters and errors are those of {@link
 * copyDatabase}.
 */
export const openBackupCopy = async (
  source: BackupSource,
  path: string,
  spaceFactor: number,
  hooks?: CopyHooks,
): Promise<Engine> => {
  await copyDatabase(source.dataDirectory, path, spaceFactor, source.files, hooks);
  const engine = openEngine(path, { readonly: false });
  try {
    engine.execute(
      'PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; PRAGMA foreign_keys = OFF',
    );
    return engine;
  } catch (thrown) {
    engine.close();
    throw thrown;
  }
};
