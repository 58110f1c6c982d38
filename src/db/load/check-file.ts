// Validates the header, schema, pages and counters of a database file that is being loaded. The
// file is opened read-only, and nothing in it runs before its schema is authorized. Every node
// reaches the same result for the same bytes.

import { isUtf8 } from 'node:buffer';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { isRankRefused } from '#db/authorizer/extension-rules.ts';
import { crisisMergeMax, indexPageBytesMax } from '#db/authorizer/index-commands.ts';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { rowidLimit } from '#db/determinism/rowid-space.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { findPageDamage, isTreeCorruption } from '#db/snapshot/find-damage.ts';
import { checkHeader } from '#db/snapshot/snapshot-file.ts';
import { foldCase, quoteName } from '#db/sql/names.ts';
import { keywordOf, tokensOf } from '#db/sql/tokenizer.ts';
import { type Engine, noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, MachineError } from '#db/sqlite/machine-errors.ts';
import { columnsOf, hasRowids, type SchemaObject, tablesOf } from '#db/sqlite/schema-objects.ts';
import {
  applySettings,
  checkSqliteVersion,
  readerSettings,
} from '#db/storage/connection-settings.ts';
import { prepareSegmentCheck } from '#db/storage/fts-segments.ts';

/** Codes that blame the file here, although elsewhere they blame the disk. */
const corruptFileCode = /^SQLITE_(?:CORRUPT|NOTADB)/;

/**
 * Runs `work` and turns SQLite's errors about the file into refusals.
 *
 * @throws MachineError
 */
export const withFileErrors = <Result>(work: () => Result): Result => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined) throw thrown;
    if (isMachineError(error.code) && !corruptFileCode.test(error.code))
      throw new MachineError(error);
    throw invalidFileError(`SQLite says "${error.message}"`, thrown);
  }
};

/**
 * @param checksPages false if the caller runs integrity_check, which reads them all again
 * @throws CodedError `bad_request` for an invalid file; MachineError for a local fault
 */
export const checkFile = (path: string, files: FileSystem, checksPages = true): void => {
  checkHeader(path, files, invalidFileError);
  withFileErrors(() => {
    using engine = openEngine(path, { readonly: true });
    checkSqliteVersion(engine);
    applySettings(engine, readerSettings);
    checkSchema(engine, invalidFileError);
    checkSchemaRows(engine);
    checkContent(engine, checksPages);
  });
};

/** Conversion drops these names. They would skip the authorizer and collide with our tables. */
const reservedNameSql = `SELECT name FROM sqlite_schema
  WHERE '_stockade_' IN (substr(lower(name), 1, 10), substr(lower(tbl_name), 1, 10))`;

const checkContent = (engine: Engine, checksPages: boolean): void => {
  const reservedName = engine.value(reservedNameSql);
  if (reservedName !== undefined)
    throw invalidFileError(`the name ${String(reservedName)} is reserved`);
  const encoding = String(engine.value('PRAGMA encoding'));
  if (encoding !== 'UTF-8') throw invalidFileError(`its encoding is ${encoding}, not UTF-8`);
  // The schema is authorized, so its expressions may now run as they will in the writer.
  using _functions = defineDeterministicFunctions(engine);
  if (checksPages) checkPages(engine);
  const table = findExhaustedTable(engine);
  if (table !== undefined) throw invalidFileError(`the rowids of its table ${table} are used up`);
  const index = findFullIndex(engine);
  if (index !== undefined)
    throw invalidFileError(
      `its full-text index ${index} is out of segments, or has unsupported settings`,
    );
  checkCounters(engine);
};

/** libSQL keeps such an index in a shadow table and leaves its b-tree empty. Ours have no table. */
const libsqlIndexesSql = `SELECT name FROM sqlite_schema
  WHERE type = 'index' AND instr(lower(sql), 'libsql_vector_idx')
    AND name || '_shadow' IN (SELECT name FROM sqlite_schema WHERE type = 'table')`;

/**
 * @param rebuildsIndexes the caller compares each index with its table afterwards
 * @throws CodedError `bad_request` if a page is damaged, or an index that is kept lacks entries
 */
export const checkPages = (engine: Engine, rebuildsIndexes = false): void => {
  const damage = findPageDamage(engine);
  if (damage === undefined) return;
  const indexes = engine.prepare(libsqlIndexesSql).all(noBindings, false);
  if (indexes.length === 0 && rebuildsIndexes && !isTreeCorruption(damage)) return;
  if (indexes.length === 0 || isTreeCorruption(damage))
    throw invalidFileError(`it is damaged: ${damage}`);
  const drops = indexes.map(([name]) => `DROP INDEX ${quoteName(String(name))};`).join(' ');
  throw invalidFileError(
    `only libSQL can read its vector indexes. Drop them with libSQL, and create them again after the load: ${drops}`,
  );
};

const sequenceSql = 'CREATE TABLE sqlite_sequence(name,seq)';

const invalidCountersSql = `SELECT 1 FROM sqlite_sequence
  WHERE typeof(name) <> 'text' OR typeof(seq) <> 'integer' LIMIT 1`;

/** With a malformed counter, an INSERT would fail as if the disk were corrupt. */
const checkCounters = (engine: Engine): void => {
  const sql = engine.value("SELECT sql FROM sqlite_schema WHERE name = 'sqlite_sequence'");
  if (sql === undefined) return;
  if (sql !== sequenceSql)
    throw invalidFileError('its sqlite_sequence has a non-standard definition');
  if (engine.prepare(invalidCountersSql).all(noBindings, false).length > 0) {
    throw invalidFileError('a counter in its sqlite_sequence is not a number');
  }
};

/**
 * Finds malformed sqlite_schema rows. Only a constraint's index lacks SQL, and triggers have their
 * own namespace. SQLite ends a name at NUL when reading it, but not when dropping it. VACUUM
 * silently omits a table or index whose SQL starts in lower case.
 */
const malformedRowSql = `SELECT CAST(name AS TEXT) FROM main.sqlite_schema
  GROUP BY type = 'trigger', lower(name) HAVING count(*) > 1
    OR type NOT IN ('table', 'index', 'view', 'trigger')
    OR typeof(type) || typeof(name) || typeof(tbl_name) <> 'texttexttext'
    OR instr(CAST(name || tbl_name AS BLOB), x'00') > 0
    OR type IN ('table', 'index') AND substr(sql, 1, 3) <> 'CRE'
    OR typeof(sql) <> 'text' AND NOT (sql IS NULL AND type = 'index')`;

/** Read as bytes: invalid UTF-8 would be authorized, dropped and hashed under another name. */
const schemaBytesSql = `SELECT CAST(name AS TEXT),
  CAST(concat_ws(' ', name, tbl_name, sql) AS BLOB) FROM main.sqlite_schema`;

const checkEncoding = (engine: Engine): void => {
  for (const [name, bytes] of engine.prepare(schemaBytesSql).all(noBindings, false)) {
    if (bytes instanceof Uint8Array && isUtf8(bytes)) continue;
    throw invalidFileError(`the definition of ${String(name)} in its schema is not UTF-8`);
  }
};

/** Columns, keys and indexes. Declared types differ between versions of SQLite, and tools. */
const shapeSql = `SELECT
  (SELECT json_group_array(json_array(lower(name), pk, "notnull") ORDER BY cid)
    FROM temp.pragma_table_xinfo(:name, 'main')),
  (SELECT group_concat(origin ORDER BY origin) FROM temp.pragma_index_list(:name, 'main'))`;

/** Keywords that affect storage but do not show in `shapeSql`. */
const storageKeywords = new Set(['AUTOINCREMENT', 'CONFLICT', 'STRICT']);

const shapeOf = (engine: Engine, table: SchemaObject): string => {
  const { name, sql } = table;
  const [row] = engine.prepare(shapeSql).all({ anonymous: [], named: { name } }, false);
  const keywords = tokensOf(sql).map((token) => keywordOf(sql, token));
  const options = keywords.filter((keyword) => storageKeywords.has(keyword));
  return JSON.stringify([row, hasRowids(table), options]);
};

const checkShadows = (engine: Engine): void => {
  const tables = tablesOf(engine);
  const virtuals = tables.filter(({ kind }) => kind === 'virtual');
  if (virtuals.length === 0) return;
  const tablesByName = new Map(tables.map((table) => [foldCase(table.name), table]));
  using scratch = openEngine(':memory:', { readonly: false });
  for (const { sql } of virtuals) scratch.prepare(sql).run(noBindings);
  for (const expected of tablesOf(scratch).filter(({ kind }) => kind === 'shadow')) {
    const table = tablesByName.get(foldCase(expected.name));
    if (table !== undefined && shapeOf(engine, table) === shapeOf(scratch, expected)) continue;
    throw invalidFileError(`its table ${expected.name} does not match its virtual table`);
  }
};

/**
 * Finds defects that the authorizer cannot see: malformed sqlite_schema rows and altered shadow
 * tables. SQLite opens such a file, but later fails on every node. Call this after `checkSchema`.
 *
 * @throws CodedError `bad_request`
 */
export const checkSchemaRows = (engine: Engine): void => {
  const malformedName = engine.value(malformedRowSql);
  if (malformedName !== undefined)
    throw invalidFileError(`its schema has no statement that creates ${String(malformedName)}`);
  checkEncoding(engine);
  checkShadows(engine);
};

/** A primary key without an index is the rowid. */
const rowidKeySql = `SELECT name FROM temp.pragma_table_info(:table) WHERE pk > 0
  AND NOT EXISTS (SELECT 1 FROM temp.pragma_index_list(:table) WHERE origin = 'pk')`;

const isExhausted = (engine: Engine, table: string): boolean => {
  const rowid =
    columnsOf(engine, table).rowid ??
    engine.prepare(rowidKeySql).all({ anonymous: [], named: { table } }, false)[0]?.[0];
  // Columns hide every alias of the rowid, so assume the worst.
  if (typeof rowid !== 'string') return true;
  const text = `SELECT 1 FROM main.${quoteName(table)} WHERE ${quoteName(rowid)} >= ${rowidLimit} LIMIT 1`;
  return engine.value(text) === 1;
};

/**
 * The first table that may hold a rowid near the maximum. Past the maximum, SQLite picks random
 * rowids and replicas diverge.
 */
const findExhaustedTable = (engine: Engine): string | undefined =>
  tablesOf(engine)
    .filter((table) => table.kind !== 'virtual' && hasRowids(table))
    .find(({ name }) => isExhausted(engine, name))?.name;

const isFull = (engine: Engine, index: string): boolean => {
  const table = (suffix: string): string => quoteName(`${index}_${suffix}`);
  if (prepareSegmentCheck(engine, index)()) return true;
  // FTS5 reads a key up to its first NUL, so such a key could mean any setting.
  const text = `SELECT EXISTS (SELECT 1 FROM ${table('config')} WHERE instr(CAST(k AS BLOB), x'00')
      OR lower(k) = 'crisismerge' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${crisisMergeMax}
      OR lower(k) = 'pgsz' AND CAST(v AS INTEGER) NOT BETWEEN 0 AND ${indexPageBytesMax})`;
  const ranksSql = `SELECT CAST(v AS TEXT) FROM ${table('config')} WHERE lower(k) = 'rank'`;
  const ranks = engine.prepare(ranksSql).all(noBindings, false);
  return engine.value(text) === 1 || ranks.some(([rank]) => isRankRefused(String(rank)));
};

/** The first FTS5 index that is nearly out of segments, which would look like a full disk. */
const findFullIndex = (engine: Engine): string | undefined =>
  tablesOf(engine).find(({ name, virtual }) => virtual?.module === 'fts5' && isFull(engine, name))
    ?.name;

/** The error for an invalid database file; `reason` is appended to the message. */
export const invalidFileError = (reason: string, cause?: unknown): CodedError =>
  new CodedError('bad_request', `the database file is refused: ${reason}`, {
    hint: 'Nothing was changed.',
    applied: 'no',
    cause,
  });
