// The applied log position and other metadata. They are stored in the database so that they commit
// atomically with the data. See docs/internals/formats.md#database.

import { CodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { firstSqlite, sqliteVersions } from '#base/sqlite-versions.ts';
import { refuseNewerFormat } from '#base/version.ts';
import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlValue,
} from '#db/sqlite/connection.ts';
import { type MaintenanceKind, maintenanceKinds } from '#protocol/maintenance-codec.ts';

/** Version of the tables below and of the data directory's layout. */
const formatVersion = 3;
/** The same, in a database that names its SQLite. Stockade 2.0 would ignore that name. */
const formatWithSqlite = 4;

const sqliteKey = 'sqlite';

/** What is recorded with every applied entry. */
export interface Position {
  /** The last applied entry. */
  readonly index: number;
  readonly term: number;
  /** The leader's wall clock at the last command, milliseconds since 1970. */
  readonly timeMs: number;
  /** Cluster time of the last command; see replication/cluster-clock.ts. */
  readonly clusterTimeMs: number;
  /** Last entry that changed the schema. */
  readonly schemaIndex: number;
  /** Outcome chain after `index`: 32 bytes. */
  readonly chain: Buffer;
}

/** Metadata key of the last configuration entry's data, in data format 2. */
export const configurationKey = 'configuration';

/** Metadata key of the cluster id. */
export const clusterKey = 'cluster';

/** Before the first entry. */
const initialPosition: Position = {
  index: 0,
  term: 0,
  timeMs: 0,
  clusterTimeMs: 0,
  schemaIndex: 0,
  chain: Buffer.alloc(32),
};

/** A single row, so that the position costs each transaction only one page. */
const createMetaSql = `
  CREATE TABLE _stockade_meta (
    key INTEGER PRIMARY KEY CHECK (key = 0),
    applied_index INTEGER NOT NULL,
    applied_term INTEGER NOT NULL,
    time_ms INTEGER NOT NULL,
    schema_index INTEGER NOT NULL,
    chain BLOB NOT NULL,
    cluster_time_ms INTEGER NOT NULL
  ) STRICT;`;

const createValuesSql = `
  CREATE TABLE _stockade_values (
    name TEXT PRIMARY KEY,
    value ANY NOT NULL
  ) STRICT, WITHOUT ROWID;`;

const numberFrom = (value: SqlValue | undefined): number => {
  invariant(typeof value === 'number' || typeof value === 'bigint', 'position fields are numeric');
  return Number(value);
};

const bufferFrom = (value: SqlValue | undefined): Buffer => {
  invariant(value instanceof Uint8Array, 'the outcome chain is bytes');
  return Buffer.from(value);
};

const selectPosition = `SELECT applied_index, applied_term, time_ms, schema_index, chain,
  cluster_time_ms FROM _stockade_meta`;

const positionFrom = (row: readonly SqlValue[]): Position => ({
  index: numberFrom(row[0]),
  term: numberFrom(row[1]),
  timeMs: numberFrom(row[2]),
  schemaIndex: numberFrom(row[3]),
  chain: bufferFrom(row[4]),
  clusterTimeMs: numberFrom(row[5]),
});

const metadataTablesSql = `SELECT count(*) FROM sqlite_schema WHERE type = 'table'
  AND name IN ('_stockade_meta', '_stockade_values')`;

/** Whether the metadata tables exist. */
export const hasMetadataTables = (engine: Engine): boolean => engine.value(metadataTablesSql) === 2;

const formatVersionSql = "SELECT value FROM _stockade_values WHERE name = 'format'";
const sqliteSql = `SELECT value FROM _stockade_values WHERE name = '${sqliteKey}'`;

/** Creates the tables in a new database. Must run inside a transaction. */
export const createMetadataTables = (engine: Engine): void => {
  if (hasMetadataTables(engine)) return;
  engine.execute(createMetaSql + createValuesSql);
  engine.execute(`INSERT INTO _stockade_values VALUES ('format', ${formatVersion}), ('epoch', 0)`);
};

const checkFormatVersion = (engine: Engine): void => {
  if (!hasMetadataTables(engine)) {
    throw new CodedError('data_directory_foreign', 'the database was not created by Stockade', {
      hint: 'start a node on this directory first, which creates the metadata tables',
    });
  }
  const version = engine.value(formatVersionSql);
  refuseNewerFormat('the database', version, formatWithSqlite);
  if (version === formatVersion) return;
  if (version === formatWithSqlite) {
    const sqlite = String(engine.value(sqliteSql));
    if (sqliteVersions.includes(sqlite)) return;
    throw new CodedError(
      'format_too_new',
      `the database needs SQLite ${sqlite}, which this release lacks`,
      {
        hint: 'Use the release of Stockade that wrote it, or a later one.',
      },
    );
  }
  throw new CodedError(
    'data_directory_foreign',
    `the database has format ${String(version)}, this program reads ${formatVersion}`,
    { hint: 'start the version that wrote it, or restore a backup into a new directory' },
  );
};

/** Reads and writes the position through one connection. */
export class PositionStore {
  readonly #engine: Engine;
  readonly #select: EngineStatement;
  readonly #selectIndexes: EngineStatement;
  readonly #replaceRow: EngineStatement;
  readonly #selectValue: EngineStatement;
  readonly #replaceValue: EngineStatement;
  readonly #selectFence: EngineStatement;

  /** Opens the tables. @throws CodedError `format_too_new`, `data_directory_foreign` */
  constructor(engine: Engine) {
    checkFormatVersion(engine);
    this.#engine = engine;
    this.#select = engine.prepare(selectPosition);
    this.#selectIndexes = engine.prepare('SELECT applied_index, schema_index FROM _stockade_meta');
    this.#replaceRow = engine.prepare('REPLACE INTO _stockade_meta VALUES (0, ?, ?, ?, ?, ?, ?)');
    this.#selectValue = engine.prepare('SELECT value FROM _stockade_values WHERE name = ?');
    this.#replaceValue = engine.prepare('REPLACE INTO _stockade_values VALUES (?, ?)');
    this.#selectFence = engine.prepare(
      `SELECT (SELECT applied_index FROM _stockade_meta),
        (SELECT value FROM _stockade_values WHERE name = 'epoch')`,
    );
  }

  /** The stored position. */
  read(): Position {
    const row = this.#select.all(noBindings, false)[0];
    return row === undefined ? initialPosition : positionFrom(row);
  }

  /** The part of the position that reads need. */
  readIndexes(): Pick<Position, 'index' | 'schemaIndex'> {
    const row = this.#selectIndexes.all(noBindings, false)[0];
    return { index: numberFrom(row?.[0] ?? 0), schemaIndex: numberFrom(row?.[1] ?? 0) };
  }

  /** Applied index and epoch of the database now. */
  readFence(): { readonly index: number; readonly epoch: number } {
    const row = this.#selectFence.all(noBindings, false)[0];
    return { index: numberFrom(row?.[0] ?? 0), epoch: numberFrom(row?.[1]) };
  }

  /** Stores the position. Sets last_insert_rowid() to 0 and changes() to 1. */
  write({ index, term, timeMs, schemaIndex, chain, clusterTimeMs }: Position): void {
    this.#replaceRow.run({
      anonymous: [index, term, timeMs, schemaIndex, chain, clusterTimeMs],
    });
  }

  /** A metadata value, or null if it is not set. */
  readValue(name: string): SqlValue {
    return this.#selectValue.all({ anonymous: [name] }, false)[0]?.[0] ?? null;
  }

  writeValue(name: string, value: SqlValue): void {
    // The configuration holds password hashes, and a backup copies free pages too.
    const isSecret = name === configurationKey;
    if (isSecret) this.#engine.execute('PRAGMA secure_delete = ON');
    this.#replaceValue.run({ anonymous: [name, value] });
    if (isSecret) this.#engine.execute('PRAGMA secure_delete = OFF');
  }

  /** The version of SQLite that executes the next entry. */
  readSqlite(): string {
    return String(this.readValue(sqliteKey) ?? firstSqlite);
  }

  writeSqlite(version: string): void {
    if (version === firstSqlite) return;
    this.writeValue(sqliteKey, version);
    this.writeValue('format', BigInt(formatWithSqlite));
  }

  /** Fences older writers of this file: they stop when they see the new epoch. */
  raiseEpoch(): number {
    const epoch = this.readFence().epoch + 1;
    this.writeValue('epoch', BigInt(epoch));
    invariant(this.#engine.inTransaction, 'the epoch is raised within a transaction');
    return epoch;
  }
}

/** Metadata key of the time (milliseconds since 1970) at which maintenance last ran. */
export const maintenanceKey = (kind: MaintenanceKind): string => `maintained ${kind}`;

/** When each kind of maintenance last ran, so that a new leader can keep the schedule. */
export const readMaintenanceTimes = (store: PositionStore): Readonly<Record<string, number>> =>
  Object.fromEntries(
    maintenanceKinds.flatMap((kind) => {
      const timeMs = store.readValue(maintenanceKey(kind));
      return timeMs === null ? [] : [[kind, Number(timeMs)]];
    }),
  );
