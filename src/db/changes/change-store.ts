// Stores change events in a separate database of bounded size, dropping the oldest first. Only the
// writer writes to it. See docs/internals/formats.md#captured-changes.
import { dirname, join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { refuseNewerFormat } from '#base/version.ts';
import {
  type Engine,
  type EngineStatement,
  noBindings,
  openEngine,
  sqlErrorFrom,
} from '#db/sqlite/connection.ts';
import { conditionOfCode } from '#db/sqlite/damage.ts';
import { ensureDirectory, fileBytes, syncFile } from '#db/storage/database-files.ts';
import type { WalPosition } from '#db/storage/wal-tail.ts';
import { resyncWal } from '#db/storage/write-ahead-log.ts';
import { type ChangeEvent, eventBytes } from './change-event.ts';
import { eventOverheadBytes, evictedFraction } from './limits.ts';

const formatVersion = 1;

/** The events of an entry. */
export interface EntryEvents {
  readonly index: number;
  /** The log's time, milliseconds since 1970. */
  readonly timeMs: number;
  readonly events: readonly ChangeEvent[];
}

/** How far capture has progressed in the log and in the WAL. */
export interface StoredPosition extends WalPosition {
  /** Every change up to this entry is stored or covered by a gap. */
  readonly index: number;
  /** The generation of the database that was read; '' before the first. */
  readonly generation: string;
}

export const changeStorePath = (dataDirectory: string): string =>
  join(dataDirectory, 'changes', 'changes.sqlite');

/** Omits SQLite's code, by which the node would take its database for the damaged one. */
const namingDamage = <Result>(path: string, work: () => Result): Result => {
  try {
    return work();
  } catch (thrown) {
    const error = sqlErrorFrom(thrown);
    if (error === undefined || conditionOfCode(error.code) !== 'damage') throw thrown;
    throw new CodedError('storage_failed', `${path} is damaged: ${error.message}`, {
      hint: `It holds only captured changes. Stop the node, remove ${dirname(path)}, and start it again. Consumers that still need those changes from this node get a gap.`,
    });
  }
};

/** Deletes all events, which the next writer reports as a gap. The store must be closed. */
export const clearChanges = (dataDirectory: string, files: FileSystem): void => {
  const path = changeStorePath(dataDirectory);
  if (fileBytes(path, files) === 0) return;
  namingDamage(path, () => {
    using engine = openEngine(path, { readonly: false, busyTimeoutMs: 5000 });
    engine.execute(`PRAGMA synchronous = FULL; BEGIN IMMEDIATE; ${createTablesSql} DELETE FROM events;
      UPDATE position SET generation = '', stored_index = dropped_index,
        bytes = 0; COMMIT`);
  });
};

/** `events` has a rowid: without one, an event of 1 KiB would take an overflow page of 4 KiB. */
const createTablesSql = `
  CREATE TABLE IF NOT EXISTS position (
    key INTEGER PRIMARY KEY CHECK (key = 0),
    format INTEGER NOT NULL,
    generation TEXT NOT NULL,
    salts TEXT NOT NULL,
    frames INTEGER NOT NULL,
    stored_index INTEGER NOT NULL,
    dropped_index INTEGER NOT NULL,
    high_water INTEGER NOT NULL,
    bytes INTEGER NOT NULL
  ) STRICT;
  CREATE TABLE IF NOT EXISTS events (
    entry INTEGER NOT NULL,
    number INTEGER NOT NULL,
    time_ms INTEGER NOT NULL,
    table_name TEXT NOT NULL,
    head TEXT NOT NULL,
    images TEXT NOT NULL,
    PRIMARY KEY (entry, number)
  ) STRICT;`;

/** As `eventBytes`. */
const eventBytesSql = `${eventOverheadBytes} + octet_length(table_name) + octet_length(head)
  + octet_length(images)`;

/** The events of one node. */
export class ChangeStore {
  readonly #engine: Engine;
  readonly #files: FileSystem;
  readonly #path: string;
  readonly #bytesMax: number;
  readonly #insert: EngineStatement;
  readonly #updatePosition: EngineStatement;
  #bytes: number;

  private constructor(engine: Engine, path: string, bytesMax: number, files: FileSystem) {
    this.#engine = engine;
    this.#path = path;
    this.#files = files;
    this.#bytesMax = bytesMax;
    this.#insert = engine.prepare('INSERT INTO events VALUES (?, ?, ?, ?, ?, ?)');
    this.#updatePosition = engine.prepare(
      `UPDATE position SET generation = ?, salts = ?, frames = ?, stored_index = ?,
        bytes = ?`,
    );
    this.#bytes = Number(engine.value('SELECT bytes FROM position'));
  }

  /**
   * Opens or creates the store. A new stream starts after entry `appliedIndex`.
   *
   * @throws CodedError `format_too_new`, or `storage_failed` if the file is damaged
   */
  static open(
    dataDirectory: string,
    appliedIndex: number,
    bytesMax: number,
    files: FileSystem,
  ): ChangeStore {
    const path = changeStorePath(dataDirectory);
    ensureDirectory(join(dataDirectory, 'changes'), files);
    if (files.status(path) === undefined) files.create(path).close();
    resyncWal(`${path}-wal`, files);
    return namingDamage(path, () => ChangeStore.#openFile(path, appliedIndex, bytesMax, files));
  }

  static #openFile(
    path: string,
    appliedIndex: number,
    bytesMax: number,
    files: FileSystem,
  ): ChangeStore {
    const engine = openEngine(path, { readonly: false, busyTimeoutMs: 5000 });
    try {
      engine.execute('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL');
      engine.execute(`BEGIN IMMEDIATE; ${createTablesSql}`);
      engine
        .prepare("INSERT OR IGNORE INTO position VALUES (0, ?, '', '', 0, ?, ?, 0, 0)")
        .run({ anonymous: [formatVersion, appliedIndex, appliedIndex] });
      engine.execute('COMMIT');
      refuseNewerFormat(path, engine.value('SELECT format FROM position'), formatVersion);
      return new ChangeStore(engine, path, bytesMax, files);
    } catch (thrown) {
      engine.close();
      throw thrown;
    }
  }

  get position(): StoredPosition {
    const [row] = this.#engine
      .prepare('SELECT generation, salts, frames, stored_index FROM position')
      .all(noBindings, false);
    const [generation, salts, frames, index] = row ?? [];
    return {
      generation: String(generation),
      salts: String(salts),
      frames: Number(frames),
      index: Number(index),
    };
  }

  /** Stores the events of entries and the position after them, atomically. */
  append(entries: readonly EntryEvents[], position: StoredPosition): void {
    this.#inTransaction(() => {
      for (const entry of entries) this.#insertEntry(entry);
      if (this.#bytes > this.#bytesMax) this.#dropOldest();
      const { generation, salts, frames, index } = position;
      this.#updatePosition.run({
        anonymous: [generation, salts, frames, index, this.#bytes],
      });
    });
  }

  #inTransaction(work: () => void): void {
    const before = this.#bytes;
    try {
      this.#engine.execute('BEGIN IMMEDIATE');
      work();
      this.#engine.execute('COMMIT');
    } catch (thrown) {
      this.#bytes = before;
      if (this.#engine.inTransaction) this.#engine.execute('ROLLBACK');
      throw thrown;
    }
  }

  #insertEntry({ index, timeMs, events }: EntryEvents): void {
    for (const [number, event] of events.entries()) {
      const { table, head, images } = event;
      this.#insert.run({ anonymous: [index, number, timeMs, table, head, images] });
      this.#bytes += eventBytes(event);
    }
  }

  /** Drops whole entries. A lagging reader learns of it from `dropped_index`. */
  #dropOldest(): void {
    const target = this.#bytesMax * (1 - evictedFraction);
    const oldest = this.#engine.prepare(
      `SELECT entry, sum(${eventBytesSql}) FROM events GROUP BY entry ORDER BY entry`,
    );
    let lastDropped = 0;
    for (const [entry, bytes] of oldest.iterate(noBindings, false)) {
      if (this.#bytes <= target) break;
      lastDropped = Number(entry);
      this.#bytes -= Number(bytes);
    }
    this.#deleteThrough(lastDropped);
  }

  #deleteThrough(lastDropped: number): void {
    this.#engine.prepare('DELETE FROM events WHERE entry <= ?').run({ anonymous: [lastDropped] });
    this.#engine
      .prepare('UPDATE position SET dropped_index = max(dropped_index, ?)')
      .run({ anonymous: [lastDropped] });
  }

  /**
   * Drops the events up to entry `index`, and rewrites the files so that no byte of them is left. A
   * consumer that has all of those events can still resume.
   *
   * @throws SQLite errors; CodedError `timeout` if a reader keeps the WAL from being emptied
   */
  erase(index: number): void {
    const engine = this.#engine;
    const [dropped] = engine
      .prepare(`SELECT max(entry), total(${eventBytesSql}) FROM events WHERE entry <= ?`)
      .all({ anonymous: [index] }, false);
    const [lastDropped = 0, bytes = 0] = dropped?.map(Number) ?? [];
    this.#inTransaction(() => {
      this.#deleteThrough(lastDropped);
      this.#bytes -= bytes;
      engine.prepare('UPDATE position SET bytes = ?').run({ anonymous: [this.#bytes] });
    });
    engine.execute('VACUUM');
    const isBusy = engine.value('PRAGMA wal_checkpoint(TRUNCATE)') !== 0;
    if (isBusy) throw new CodedError('timeout', 'a reader still uses the old changes');
    syncFile(`${this.#path}-wal`, this.#files);
  }

  /** Records delivery up to this entry. The mark never decreases and is not synced. */
  noteHighWater(index: number): void {
    this.#engine
      .prepare('UPDATE position SET high_water = max(high_water, ?)')
      .run({ anonymous: [index] });
  }

  /** The size of the retained events. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Makes all appended events durable. */
  sync(): void {
    if (fileBytes(`${this.#path}-wal`, this.#files) > 0) syncFile(`${this.#path}-wal`, this.#files);
  }

  close(): void {
    this.#engine.close();
  }
}
