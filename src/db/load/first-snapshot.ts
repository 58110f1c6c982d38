// Turns a converted file into the database that a new cluster begins with. The writer adds its
// other tables when it first opens the file.

import type { FileSystem } from '#base/io/file-system.ts';
import { currentSqlite } from '#db/extensions/binding.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { type ClusterSettings, recordSettings } from '#db/storage/cluster-settings.ts';
import { clusterKey, createMetadataTables, PositionStore } from '#db/storage/position.ts';
import { checkFile } from './check-file.ts';

/** The cluster that a database belongs to. */
export interface DatabaseOwner extends ClusterSettings {
  /** The ID in its certificates. */
  readonly cluster: string;
}

/**
 * Validates the file as a writer validates a load, and gives it the position of entry 1 of term 1.
 * The caller syncs it.
 *
 * @param timeMs milliseconds since the Unix epoch
 * @throws CodedError `bad_request` for an invalid file; MachineError
 */
export const makeFirstSnapshot = (
  path: string,
  { cluster, ...settings }: DatabaseOwner,
  timeMs: number,
  files: FileSystem,
): void => {
  checkFile(path, files);
  using engine = openEngine(path, { readonly: false });
  engine.execute('PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; BEGIN');
  createMetadataTables(engine);
  const store = new PositionStore(engine);
  store.writeValue(clusterKey, cluster);
  recordSettings(store, settings);
  store.writeSqlite(currentSqlite());
  store.write({ ...store.read(), index: 1, term: 1, schemaIndex: 1, timeMs });
  engine.execute('COMMIT');
};
