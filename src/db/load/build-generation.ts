// Builds a generation from the chunks of a load: writes and validates the file, adds Stockade's
// internal tables, and syncs it. Files left by a crash are removed at the next start.

import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { withPeriodicSync } from '#base/io/large-file.ts';
import { type Engine, noBindings, openEngine } from '#db/sqlite/connection.ts';
import { buildGeneration } from '#db/storage/generations.ts';
import { type Position, PositionStore } from '#db/storage/position.ts';
import { checkFile } from './check-file.ts';
import { type LoadEnd, LoadStore } from './load-store.ts';

/** The name of the generation created by the load at this index. */
export const loadGenerationName = ({ index, term }: Position): string => `l${index}t${term}`;

export interface BuildOptions {
  readonly dataDirectory: string;
  readonly files: FileSystem;
  /** The current database, whose internal tables are copied. */
  readonly engine: Engine;
  readonly chunks: Iterable<Uint8Array>;
  /** The position after the load. */
  readonly position: Position;
  readonly step: LoadEnd;
}

/**
 * Builds the generation without making it current. Returns the reason if the file is refused.
 *
 * @throws MachineError, file system errors, and what `chunks` throws
 */
export const buildLoadedGeneration = (options: BuildOptions): string | undefined => {
  const { dataDirectory, files, position, chunks } = options;
  try {
    buildGeneration(dataDirectory, loadGenerationName(position), files, (path) => {
      writeChunks(path, chunks, files);
      checkFile(path, files);
      addInternalTables(path, options);
    });
    return undefined;
  } catch (thrown) {
    if (!(thrown instanceof CodedError) || thrown.code !== 'bad_request') throw thrown;
    return thrown.message;
  }
};

const writeChunks = (path: string, chunks: Iterable<Uint8Array>, files: FileSystem): void => {
  using file = withPeriodicSync(files.create(path));
  let at = 0;
  for (const chunk of chunks) {
    file.write([chunk], at);
    at += chunk.length;
  }
};

const internalObjectsSql = `SELECT type, name, sql FROM sqlite_schema
  WHERE sql IS NOT NULL AND substr(lower(tbl_name), 1, 10) = '_stockade_'
  ORDER BY type = 'table' DESC, rowid`;

/** The chunks of the finished load are not copied. */
const schemaOnlyTables = new Set(['_stockade_load']);

const addInternalTables = (path: string, { engine, position, step }: BuildOptions): void => {
  using target = openEngine(path, { readonly: false });
  // The whole file is synced before it is used.
  target.execute('PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; BEGIN');
  for (const [type, name, sql] of engine.prepare(internalObjectsSql).all(noBindings, false)) {
    target.execute(String(sql));
    if (type === 'table' && !schemaOnlyTables.has(String(name)))
      copyRows(engine, target, String(name));
  }
  const store = new PositionStore(target);
  store.write(position);
  new LoadStore(target, store).clear(step);
  target.execute('COMMIT');
};

const copyRows = (from: Engine, to: Engine, table: string): void => {
  const select = from.prepare(`SELECT * FROM "${table}"`);
  const placeholders = select.columns().map(() => '?');
  const insert = to.prepare(`INSERT INTO "${table}" VALUES (${placeholders.join(', ')})`);
  for (const row of select.iterate(noBindings, true)) insert.run({ anonymous: row });
};
