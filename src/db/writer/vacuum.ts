// Vacuums the database into a new generation, so that readers continue and a crash leaves one
// complete file. All rowids are preserved, so a replica without the disk space can skip the vacuum.

import { dirname } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { isDiskFull } from '#base/io/file-system.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { compactReplica } from '#db/backup/compact-copy.ts';
import { requireDiskSpace } from '#db/snapshot/snapshot-file.ts';
import { openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { type DatabasePaths, fileBytes, reusableBytesOf } from '#db/storage/database-files.ts';
import { buildGeneration } from '#db/storage/generations.ts';
import { maintenanceKey, type Position, PositionStore } from '#db/storage/position.ts';
import { readQuarantine, writeQuarantine } from '#db/storage/quarantine-mark.ts';

/**
 * A copy must normally leave a reserve of disk space free. A vacuum that frees more space than its
 * copy needs has to leave only this share of that reserve.
 */
const shrinkingShare = 1 / 3;

export interface VacuumOptions extends FileEffects {
  readonly dataDirectory: string;
  /** The current files. No transaction may be open on them. */
  readonly paths: DatabasePaths;
  /** The position after the entry. */
  readonly position: Position;
}

/**
 * Builds the vacuumed generation and returns its name; undefined if disk space is short.
 *
 * @throws SQLite and file system errors
 */
export const vacuumGeneration = (options: VacuumOptions): string | undefined => {
  const { dataDirectory, files, paths, position } = options;
  const generation = `v${position.index}t${position.term}`;
  try {
    using source = openEngine(paths.database, { readonly: true, busyTimeoutMs: 5000 });
    const bytes = fileBytes(paths.database, files) + fileBytes(paths.writeAheadLog, files);
    const reusableBytes = reusableBytesOf(source);
    const neededBytes = Math.max(0, bytes - reusableBytes);
    const share = reusableBytes > neededBytes ? shrinkingShare : 1;
    requireDiskSpace(dataDirectory, neededBytes, files, share);
    buildGeneration(dataDirectory, generation, files, (path) => {
      compactReplica(source, path);
      finalizeCopy(path, position);
      // A copy of diverged data is still diverged.
      const mark = readQuarantine(dataDirectory, files);
      if (mark !== undefined) writeQuarantine(dataDirectory, mark, options, dirname(path));
    });
    return generation;
  } catch (thrown) {
    if (!isOutOfSpace(thrown)) throw thrown;
    return undefined;
  }
};

const isOutOfSpace = (thrown: unknown): boolean => {
  if (thrown instanceof CodedError) return thrown.code === 'disk_full';
  if (sqlErrorFrom(thrown)?.code === 'SQLITE_FULL') return true;
  return isDiskFull(thrown);
};

const finalizeCopy = (path: string, position: Position): void => {
  using target = openEngine(path, { readonly: false });
  // The whole file is synced before it is used.
  target.execute('PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; BEGIN');
  const store = new PositionStore(target);
  store.write(position);
  store.writeValue(maintenanceKey('vacuum'), position.timeMs);
  target.execute('COMMIT');
};
