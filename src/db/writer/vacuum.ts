// The database without its free pages, as a generation of its own: readers of the old file go on,
// and a crash leaves one of the two. What it holds stays the same to the last rowid, those of the
// schema's rows included (by them SQLite orders triggers, plans and what ANALYZE writes); so a
// replica that has no room for it goes on with the file that it has, and no other can tell.

import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { compactCopy } from '#db/backup/compact-copy.ts';
import { requireDiskSpace } from '#db/snapshot/snapshot-file.ts';
import {
  type Engine,
  noBindings,
  openEngine,
  type SqlValue,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import {
  type DatabasePaths,
  type FileEffects,
  fileBytes,
  makeDirectory,
  reusableBytesOf,
} from '#db/storage/database-files.ts';
import {
  addGeneration,
  clearDirectory,
  databaseName,
  emptyDirectory,
  loadingDirectory,
} from '#db/storage/generations.ts';
import { maintainedKey, type Position, PositionStore } from '#db/storage/position.ts';
import { readQuarantine, writeQuarantine } from '#db/storage/quarantine-mark.ts';
import { CodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';
import { meansNoRoom } from '#io/file-system.ts';

/**
 * The entry whose VACUUM made the generation of a database file; undefined: it was made otherwise.
 */
export const vacuumedAt = (databasePath: string): number | undefined => {
  const index = /^v(\d+)t\d+$/.exec(basename(dirname(databasePath)))?.[1];
  return index === undefined ? undefined : Number(index);
};

/** More than any file has schema rows: out of the way of those that are still to be moved. */
const asideBy = 2 ** 40;

/** One that gives back more than it takes may use the room of a low disk, short of critical. */
const shrinkingShare = 1 / 3;

/** What it is made of. */
export interface VacuumOptions extends FileEffects {
  readonly dataDirectory: string;
  /** The files in use; nothing of them is uncommitted. */
  readonly paths: DatabasePaths;
  /** Behind the entry. */
  readonly position: Position;
}

/**
 * Makes it and gives its name; undefined when the disk has no room for a second one. Other errors
 * are this machine's: SQLite's, and the file system's.
 */
export const vacuumGeneration = (options: VacuumOptions): string | undefined => {
  const { dataDirectory, files, paths } = options;
  try {
    const bytes = fileBytes(paths.database, files) + fileBytes(paths.writeAheadLog, files);
    const reusable = reusableIn(paths.database);
    const needed = Math.max(0, bytes - reusable);
    requireDiskSpace(dataDirectory, needed, files, reusable > needed ? shrinkingShare : 1);
    return makeGeneration(options);
  } catch (thrown) {
    if (!isLackOfRoom(thrown)) throw thrown;
    clearDirectory(loadingDirectory(dataDirectory), files);
    return undefined;
  }
};

const reusableIn = (path: string): number => {
  const engine = openEngine(path, { readonly: true, busyTimeoutMs: 5000 });
  try {
    return reusableBytesOf(engine);
  } finally {
    engine.close();
  }
};

const isLackOfRoom = (thrown: unknown): boolean => {
  if (thrown instanceof CodedError) return thrown.code === 'disk_full';
  if (sqlErrorFrom(thrown)?.code === 'SQLITE_FULL') return true;
  return meansNoRoom(thrown);
};

const makeGeneration = (options: VacuumOptions): string => {
  const { dataDirectory, files, paths, position } = options;
  const generation = `v${position.index}t${position.term}`;
  const directory = join(loadingDirectory(dataDirectory), generation);
  emptyDirectory(loadingDirectory(dataDirectory), files);
  makeDirectory(directory, files);
  const path = join(directory, databaseName);
  const schema = copyWithoutFreePages(paths.database, path);
  finish(path, schema, position);
  const file = files.open(path, 'write');
  file.syncData();
  file.close();
  // What is wrong is copied as well.
  const mark = readQuarantine(dataDirectory, files);
  if (mark !== undefined) writeQuarantine(dataDirectory, mark, options, directory);
  files.syncDirectory(directory);
  addGeneration(dataDirectory, directory, generation, files);
  return generation;
};

/** Type, name and rowid of a row of sqlite_schema. */
type SchemaRow = readonly SqlValue[];

const schemaOf = (engine: Engine): readonly SchemaRow[] =>
  engine
    .prepare('SELECT type, name, rowid FROM sqlite_schema ORDER BY rowid')
    .all(noBindings, true);

/**
 * On a connection of its own: the writer's has all places for other files taken. Gives the schema's
 * rows as they are in the old file.
 */
const copyWithoutFreePages = (from: string, to: string): readonly SchemaRow[] => {
  const source = openEngine(from, { readonly: true, busyTimeoutMs: 5000 });
  try {
    compactCopy(source, to);
    return schemaOf(source);
  } finally {
    source.close();
  }
};

const finish = (path: string, schema: readonly SchemaRow[], position: Position): void => {
  const target = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
  try {
    // It is synced as a whole before it counts for anything.
    target.execute('PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF; BEGIN');
    const store = new PositionStore(target);
    store.write(position);
    store.writeValue(maintainedKey('vacuum'), position.timeMs);
    restoreSchemaRows(target, schema);
    target.execute('COMMIT');
  } finally {
    target.close();
  }
};

/** VACUUM writes tables first, then indexes, then the rest: each row goes back to its place. */
const restoreSchemaRows = (target: Engine, schema: readonly SchemaRow[]): void => {
  target.execute(
    'CREATE TEMP TABLE places(type, name, place, PRIMARY KEY(type, name)) WITHOUT ROWID',
  );
  const place = target.prepare('INSERT INTO temp.places VALUES(?, ?, ?)');
  for (const row of schema) place.run({ anonymous: row });
  target.executeUndefended(`
    PRAGMA writable_schema = ON;
    UPDATE sqlite_schema SET rowid = rowid + ${asideBy};
    UPDATE sqlite_schema AS s SET rowid =
      (SELECT place FROM temp.places AS p WHERE p.type = s.type AND p.name = s.name)`);
  invariant(
    isDeepStrictEqual(schemaOf(target), schema),
    'the copy has the objects of the schema, each in its place',
  );
};
