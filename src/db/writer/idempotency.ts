// Stores the outcomes of requests with an Idempotency-Key, atomically with their writes. The table
// decides what a replica applies, so eviction must depend only on the log: sizes are estimated from
// the request, never from its results.

import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlValue,
} from '#db/sqlite/connection.ts';
import type { PositionStore } from '#db/storage/position.ts';
import { invariant } from '#invariant.ts';
import { idempotencyBytesMax, idempotencyRetentionMs, idempotencyRowsMax } from '#limits.ts';
import type { Idempotency } from '#protocol/command.ts';
import type { StoredOutcome } from '#protocol/proposal.ts';

/** Creates the table, within a transaction. */
export const createIdempotencyTable = (engine: Engine): void => {
  engine.execute(`CREATE TABLE IF NOT EXISTS _stockade_kept (
    entry INTEGER PRIMARY KEY,
    user TEXT NOT NULL,
    key TEXT NOT NULL,
    digest BLOB NOT NULL,
    time_ms INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    error TEXT NOT NULL,
    results TEXT,
    UNIQUE (user, key)
  ) STRICT`);
};

/** The outcome of a request that has just been executed. */
export interface RequestOutcome extends StoredOutcome {
  /** A statement failed and the request was rolled back. */
  readonly rolledBack: boolean;
  /** At least one statement failed. */
  readonly failed: boolean;
}

/** A request that was executed earlier. */
export interface StoredRequest extends StoredOutcome {
  readonly entry: number;
  readonly digest: Uint8Array;
}

/** A request to remember. */
export interface RequestOrigin {
  readonly entry: number;
  readonly timeMs: number;
  readonly user: string;
  readonly idempotency: Idempotency;
  readonly statements: number;
}

/** Rows evicted per insert: enough to converge on the limits without a long pause. */
const evictionsMax = 2;

/** The estimated overhead of a row and its index entry. */
const rowBytes = 128;

/** The space for results: ids, a short RETURNING or an error for each statement. */
const resultBytesFor = (statements: number): number => 64 + 64 * statements;

const rowCountKey = 'kept_rows';
const byteCountKey = 'kept_bytes';

/** Reads and writes the table through one connection. */
export class IdempotencyStore {
  readonly #store: PositionStore;
  readonly #find: EngineStatement;
  readonly #oldest: EngineStatement;
  readonly #insert: EngineStatement;
  readonly #delete: EngineStatement;

  constructor(engine: Engine, store: PositionStore) {
    this.#store = store;
    this.#find = engine.prepare(`SELECT entry, digest, time_ms, bytes, error, results
      FROM _stockade_kept WHERE user = ? AND key = ?`);
    this.#oldest = engine.prepare(
      'SELECT entry, time_ms, bytes FROM _stockade_kept ORDER BY entry LIMIT 1',
    );
    this.#insert = engine.prepare('INSERT INTO _stockade_kept VALUES (?, ?, ?, ?, ?, ?, ?, ?)');
    this.#delete = engine.prepare('DELETE FROM _stockade_kept WHERE entry = ?');
  }

  /** The request that this user sent under this key within the hour before `timeMs`. */
  find(user: string, key: string, timeMs: number): StoredRequest | undefined {
    const row = this.#find.all({ anonymous: [user, key] }, false)[0];
    if (row === undefined) return undefined;
    const [entry, digest, storedAt, , error, results] = row;
    if (numberFrom(storedAt) + idempotencyRetentionMs < timeMs) return undefined;
    invariant(digest instanceof Uint8Array, 'a digest is bytes');
    return {
      entry: numberFrom(entry),
      digest,
      error: String(error),
      results: typeof results === 'string' ? results : undefined,
    };
  }

  /** Stores an outcome under a key that is new or has expired. */
  insert(origin: RequestOrigin, { error, results }: StoredOutcome): void {
    const { entry, timeMs, user, idempotency, statements } = origin;
    const { key, digest } = idempotency;
    const resultBytes = resultBytesFor(statements);
    const bytes = rowBytes + user.length + key.length + resultBytes;
    let { rows: rowCount, bytes: storedBytes } = this.#totals();
    const evict = (row: readonly SqlValue[], freedBytes: number): void => {
      this.#delete.run({ anonymous: [numberFrom(row[0])] });
      rowCount -= 1;
      storedBytes -= freedBytes;
    };
    const expired = this.#find.all({ anonymous: [user, key] }, false)[0];
    if (expired !== undefined) evict(expired, numberFrom(expired[3]));
    this.#insert.run({
      anonymous: [entry, user, key, digest, timeMs, bytes, error, results ?? null],
    });
    rowCount += 1;
    storedBytes += bytes;
    for (let evicted = 0; evicted < evictionsMax; evicted++) {
      const oldest = this.#oldest.all(noBindings, false)[0];
      if (oldest === undefined) break;
      const isExpired = numberFrom(oldest[1]) + idempotencyRetentionMs < timeMs;
      if (!isExpired && rowCount <= idempotencyRowsMax && storedBytes <= idempotencyBytesMax) break;
      evict(oldest, numberFrom(oldest[2]));
    }
    this.#store.writeValue(rowCountKey, BigInt(rowCount));
    this.#store.writeValue(byteCountKey, BigInt(storedBytes));
  }

  /** The estimated size of the table. */
  get bytes(): number {
    return this.#totals().bytes;
  }

  #totals(): { readonly rows: number; readonly bytes: number } {
    return {
      rows: numberFrom(this.#store.readValue(rowCountKey) ?? 0),
      bytes: numberFrom(this.#store.readValue(byteCountKey) ?? 0),
    };
  }
}

/** Reduces an outcome to the space allowed for this number of statements. */
export const storedOutcomeOf = (outcome: RequestOutcome, statements: number): StoredOutcome => {
  const { error, results, rolledBack, failed } = outcome;
  const bytesMax = resultBytesFor(statements);
  const fits = (text: string): boolean => Buffer.byteLength(text) <= bytesMax;
  if (results !== undefined && fits(results) && fits(error)) return { error, results };
  // A retry must not mistake a failure for success.
  if (rolledBack) return { error: rolledBackMessage, results: '' };
  return failed ? { error: partialFailureMessage, results: '' } : { error: '', results: undefined };
};

const partialFailureMessage =
  'a statement failed when the request was first sent; others may have been applied';

const rolledBackMessage = 'the request failed when it was first sent; nothing was applied';

const numberFrom = (value: SqlValue | undefined): number => {
  invariant(typeof value === 'number', 'the column is numeric');
  return value;
};
