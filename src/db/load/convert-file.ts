// Turns an untrusted database file into the file that is replicated: validated, vacuumed, in UTF-8
// with the standard page size, and without Stockade's internal tables. Runs in the load process.

import type { FileSystem } from '#base/io/file-system.ts';
import { singleQuotedSchema } from '#db/authorizer/double-quoted.ts';
import { compactCopy } from '#db/backup/compact-copy.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { checkTable, checkTables } from '#db/snapshot/find-damage.ts';
import { quoteName, quoteString } from '#db/sql/names.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import {
  columnsOf,
  deletePrivateStatistics,
  hasRowids,
  objectsOf,
  type StoredObject,
  tablesOf,
} from '#db/sqlite/schema-objects.ts';
import { type ClusterSettings, recordedSettings } from '#db/storage/cluster-settings.ts';
import {
  applySettings,
  checkSqliteVersion,
  readerSettings,
} from '#db/storage/connection-settings.ts';
import { headerMagic, pageBytesFrom } from '#db/storage/database-files.ts';
import { PositionStore } from '#db/storage/position.ts';
import {
  checkFile,
  checkPages,
  checkSchemaRows,
  invalidFileError,
  withFileErrors,
} from './check-file.ts';
import { withDjangoAdvice } from './django-schema.ts';
import { createCounters } from './interpret-script.ts';
import { declareVirtualTables } from './run-script.ts';

const headerBytes = 100;
const pageBytes = 4096;

/** A file to replicate. */
export interface ConvertedFile {
  readonly bytes: number;
  /** SHA-256, hexadecimal. */
  readonly digest: string;
  /** The tables whose indexes did not match them, and were rebuilt. */
  readonly rebuiltTables: readonly string[];
  /** See {@link settingsOfFile}. */
  readonly settings: ClusterSettings | undefined;
}

/**
 * Converts `from`, which may be modified, into the new file `to`. Statistics from elsewhere could
 * be forged to give queries slow plans, so they are gathered again.
 *
 * @param isOwn this node has built the file with SQL text, perhaps on a copy of its database. Its
 *   statistics are kept. Damage is refused, because the other replicas may be intact.
 * @throws CodedError `bad_request` with the reason; MachineError
 */
export const convertFile = (
  from: string,
  to: string,
  files: FileSystem,
  isOwn = false,
): Pick<ConvertedFile, 'rebuiltTables' | 'settings'> => {
  normalizeHeader(from, files);
  const settings = settingsOfFile(from);
  const needsStatistics = !isOwn && withFileErrors(() => hasStatistics(from));
  const objects = isOwn ? [] : withFileErrors(() => readObjects(from));
  try {
    withFileErrors(() => convertQuotes(from));
    withFileErrors(() => convertEncoding(from, to, files));
    validateAndVacuum(from, to, !isOwn);
    withFileErrors(() => dropInternalTables(to, isOwn));
    checkFile(to, files, false);
    const rebuiltTables = withFileErrors(() => rebuildIndexes(to, !isOwn));
    if (needsStatistics) withFileErrors(() => withFunctions(to, false, gatherStatistics));
    return { rebuiltTables, settings };
  } catch (error) {
    throw withDjangoAdvice(error, objects);
  }
};

/** Drops trailing bytes, and clears WAL mode because no WAL comes with an upload. */
const normalizeHeader = (path: string, files: FileSystem): void => {
  using file = files.open(path, 'write');
  const header = Buffer.alloc(headerBytes);
  if (file.read(header, 0) < headerBytes || header.toString('latin1', 0, 16) !== headerMagic) {
    throw invalidFileError('it is not a database');
  }
  file.truncate(databaseBytes(header, file.status().bytes));
  if (header[18] === 2 && header[19] === 2) file.write([Buffer.of(1, 1)], 18);
};

/** SQLite ignores bytes after the last page. It would read missing ones as zeros. */
const databaseBytes = (header: Buffer, fileBytes: number): number => {
  const size = pageBytesFrom(header);
  // The page count is valid only if these two counters agree (file format, section 1.3.7).
  const pages = header.readUInt32BE(24) === header.readUInt32BE(92) ? header.readUInt32BE(28) : 0;
  if (size < 512) throw invalidFileError('its page size is invalid');
  const bytes = size * (pages || Math.ceil(fileBytes / size));
  if (bytes > fileBytes)
    throw invalidFileError(`it is truncated: it has ${fileBytes} of ${bytes} bytes`);
  return bytes;
};

/** The objects of a file. */
export const readObjects = (path: string): readonly StoredObject[] => {
  using engine = openEngine(path, { readonly: true });
  applySettings(engine, readerSettings);
  return objectsOf(engine);
};

/** The schema is not authorized yet, so only an ordinary table is read, as SQLite itself does. */
const hasStatistics = (path: string): boolean => {
  using engine = openEngine(path, { readonly: true });
  applySettings(engine, readerSettings);
  return (
    tablesOf(engine).some(({ name, kind }) => name === 'sqlite_stat1' && kind === 'table') &&
    engine.value('SELECT 1 FROM main.sqlite_stat1') === 1
  );
};

/**
 * The settings of the cluster that a file is from. Only a backup in a store records them, so they
 * are undefined for any other file, and for one that cannot be read.
 */
export const settingsOfFile = (path: string): ClusterSettings | undefined => {
  try {
    using engine = openEngine(path, { readonly: true });
    applySettings(engine, readerSettings);
    const isOrdinary = tablesOf(engine).some(
      ({ name, kind }) => name === '_stockade_values' && kind === 'table',
    );
    return isOrdinary ? recordedSettings(new PositionStore(engine)) : undefined;
  } catch (thrown) {
    if (sqlErrorFrom(thrown) === undefined) throw thrown;
    return undefined;
  }
};

const gatherStatistics = (engine: Engine): void => {
  engine.execute('PRAGMA synchronous = OFF; BEGIN; ANALYZE main');
  deletePrivateStatistics(engine);
  engine.execute('COMMIT');
};

/** Our SQLite could not use views and triggers that have double-quoted strings. */
const convertQuotes = (path: string): void => {
  const updates = singleQuotedSchema(readObjects(path)).map(
    ({ type, name, sql }) => `UPDATE sqlite_schema SET sql = ${quoteString(sql)}
      WHERE type = ${quoteString(type)} AND name = ${quoteString(name)};`,
  );
  if (updates.length === 0) return;
  using engine = openEngine(path, { readonly: false });
  applySettings(engine, readerSettings);
  engine.executeWithoutDefensive(`PRAGMA writable_schema = ON; BEGIN; ${updates.join('')} COMMIT`);
};

/** Replaces a UTF-16 file with a UTF-8 one. VACUUM and ATTACH cannot change the encoding. */
const convertEncoding = (path: string, temporary: string, files: FileSystem): void => {
  using source = openEngine(path, { readonly: true });
  applySettings(source, readerSettings);
  if (source.value('PRAGMA encoding') === 'UTF-8') return;
  checkSchema(source, invalidFileError);
  checkPages(source);
  files.create(temporary).close();
  withFunctions(temporary, false, (target) => copyContent(source, target));
  files.rename(temporary, path);
};

const copyContent = (source: Engine, target: Engine): void => {
  const tables = tablesOf(source);
  const copyRows = (table: string, withRowids: boolean): void => {
    const { stored, rowid } = columnsOf(source, table);
    const columns = [...(withRowids && rowid !== undefined ? [rowid] : []), ...stored].map(
      quoteName,
    );
    const values = columns.map(() => '?').join();
    const insert = target.prepare(
      `INSERT INTO ${quoteName(table)}(${columns.join()}) VALUES(${values})`,
    );
    const select = source.prepare(`SELECT ${columns.join()} FROM ${quoteName(table)}`);
    for (const anonymous of select.iterate(noBindings, true)) insert.run({ anonymous });
  };
  target.execute('PRAGMA synchronous = OFF; PRAGMA ignore_check_constraints = ON; BEGIN');
  for (const table of tables) {
    if (table.kind === 'virtual' || table.name.startsWith('sqlite_')) continue;
    target.prepare(table.sql).run(noBindings);
    copyRows(table.name, hasRowids(table));
  }
  if (tables.some(({ name }) => name === 'sqlite_sequence')) {
    target.execute(createCounters.join(';'));
    target.execute('DELETE FROM sqlite_sequence');
    copyRows('sqlite_sequence', true);
  }
  for (const { type, sql } of objectsOf(source)) {
    if (type !== 'table') target.prepare(sql).run(noBindings);
  }
  for (const name of ['user_version', 'application_id']) {
    target.execute(`PRAGMA ${name} = ${Number(source.value(`PRAGMA ${name}`))}`);
  }
  target.execute('COMMIT');
  declareVirtualTables(
    target,
    tables.filter(({ kind }) => kind === 'virtual'),
  );
};

const validateAndVacuum = (from: string, to: string, rebuildsIndexes: boolean): void => {
  withFileErrors(() => {
    using engine = openEngine(from, { readonly: true });
    checkSqliteVersion(engine);
    applySettings(engine, readerSettings);
    checkSchema(engine, invalidFileError);
    checkSchemaRows(engine);
    checkPages(engine, rebuildsIndexes);
    engine.execute(`PRAGMA page_size = ${pageBytes}; PRAGMA auto_vacuum = NONE`);
    compactCopy(engine, to);
  });
};

const internalTablesSql = `SELECT type, name FROM sqlite_schema WHERE type IN ('table', 'view')
  AND (lower(name) GLOB '_stockade_*' OR (lower(name) GLOB 'sqlite_stat*' AND NOT ?))`;

/** Drops Stockade's tables from a private file, and the statistics unless they are our own. */
export const dropInternalTables = (path: string, keepStatistics: boolean): void => {
  using engine = openEngine(path, { readonly: false });
  // Their pages are overwritten but not reclaimed, because an in-place VACUUM would change
  // rowids.
  engine.execute(`PRAGMA journal_mode = DELETE; PRAGMA synchronous = OFF;
      PRAGMA foreign_keys = OFF; PRAGMA secure_delete = ON`);
  const anonymous = [Number(keepStatistics)];
  for (const [type, name] of engine.prepare(internalTablesSql).all({ anonymous }, false)) {
    engine.execute(`DROP ${String(type)} IF EXISTS ${quoteName(String(name))}`);
  }
};

/** Whether a table has a default, a generated column, or a partial or expression index. */
const computesValuesSql = `SELECT 1 FROM temp.pragma_table_xinfo(:name)
    WHERE hidden > 0 OR dflt_value IS NOT NULL
  UNION ALL SELECT 1 FROM temp.pragma_index_list(:name) AS list, temp.pragma_index_xinfo(list.name)
    WHERE partial OR cid = -2`;

/**
 * Builds the indexes of a table again if they differ from it, or cannot be compared with it, and
 * returns the tables that differed. Without `acceptsDamage`, only SQL may be the cause: SQLite
 * computes some values differently while it writes a row and afterwards.
 */
const rebuildIndexes = (path: string, acceptsDamage: boolean): readonly string[] => {
  const rebuilt: string[] = [];
  for (const { name, finding } of withFunctions(path, true, checkTables)) {
    if (finding === 'ok') continue;
    withFunctions(path, false, (engine) => {
      const bindings = { anonymous: [], named: { name } };
      const computesValues = engine.prepare(computesValuesSql).all(bindings, false).length > 0;
      if (finding === undefined || computesValues || acceptsDamage)
        engine.execute(`REINDEX main.${quoteName(name)}`);
      const remaining = finding === undefined ? 'ok' : checkTable(engine, name);
      if (remaining !== 'ok') throw invalidFileError(`it is damaged: ${remaining}`);
    });
    if (finding !== undefined) rebuilt.push(name);
  }
  return rebuilt;
};

/** Opens a file with the writer's functions. Its schema must be authorized already. */
const withFunctions = <Result>(
  path: string,
  readonly: boolean,
  work: (engine: Engine) => Result,
): Result => {
  using engine = openEngine(path, { readonly });
  using _functions = defineDeterministicFunctions(engine);
  applySettings(engine, readerSettings);
  return work(engine);
};
