// Remembers requests that have an Idempotency-Key, and committed interactive transactions, so that
// a retry gets the first outcome from any leader. A row commits atomically with its request's
// writes, and is evicted only by age or by newer rows of the same user.
//
// The rows decide what a replica applies, so eviction must depend only on the log: ages are in
// cluster time, and keys are counted. Sizes decide only which rows keep their results.

import {
  idempotencyKeysPerUserMax,
  idempotencyResultBytesPerUserMax,
  idempotencyRetentionMs,
  repeatableResultBytesMax,
} from '#base/limits.ts';
import type { Engine, EngineStatement, SqlValue } from '#db/sqlite/connection.ts';
import { type Command, purgeKeyPrefix } from '#protocol/command.ts';
import { type Outcome, repeatedRollbackError } from '#protocol/outcome.ts';
import type { StoredOutcome } from '#protocol/proposal.ts';

/** Creates the tables, within a transaction. */
export const createIdempotencyTables = (engine: Engine): void => {
  engine.execute(`
    CREATE TABLE IF NOT EXISTS _stockade_requests (
      entry INTEGER PRIMARY KEY,
      user TEXT NOT NULL,
      key TEXT,
      digest BLOB,
      transaction_id TEXT,
      cluster_time_ms INTEGER NOT NULL,
      status TEXT NOT NULL,
      result_bytes INTEGER NOT NULL,
      error TEXT NOT NULL,
      results TEXT,
      UNIQUE (user, key),
      UNIQUE (user, transaction_id),
      UNIQUE (user, entry)
    ) STRICT;
    CREATE TABLE IF NOT EXISTS _stockade_request_totals (
      user TEXT PRIMARY KEY,
      requests INTEGER NOT NULL,
      result_bytes INTEGER NOT NULL,
      evicted_through INTEGER NOT NULL DEFAULT 0,
      results_dropped_through INTEGER NOT NULL DEFAULT 0
    ) STRICT, WITHOUT ROWID`);
};

/** `failed`: a statement failed, and others may have been applied. */
export type RequestStatus = 'succeeded' | 'failed' | 'rolled-back';

/** A request that has just been executed. */
export interface FinishedRequest {
  readonly entry: number;
  readonly clusterTimeMs: number;
  readonly command: Command;
  readonly status: RequestStatus;
  /** From {@link storedOutcomeOf}. */
  readonly outcome: StoredOutcome;
}

/** Expired rows evicted per insert: enough to catch up without a long pause. */
const expirationsMax = 2;

/** The estimated size of a row and its index entries, without results. */
const rowBytes = 192;

/**
 * The space for results: ids, a short RETURNING or an error for each statement. An ORM reads every
 * inserted row back, so a repeatable write has more. There, a result without rows has up to 96.
 */
const resultBytesMaxOf = ({ statements, idempotency }: Command): number =>
  idempotency?.since === undefined
    ? 64 + 64 * statements.length
    : repeatableResultBytesMax + 96 * statements.length;

/** Charged for all of its space, a repeatable write would displace others within a second. */
const chargeOf = (command: Command, { error, results = '' }: StoredOutcome): number =>
  command.idempotency?.since === undefined
    ? resultBytesMaxOf(command)
    : 64 + Buffer.byteLength(error) + Buffer.byteLength(results);

/** Leaves out results that exceed the command's space. */
export const storedOutcomeOf = (command: Command, error: string, results: string): StoredOutcome =>
  Math.max(Buffer.byteLength(error), Buffer.byteLength(results)) <= resultBytesMaxOf(command)
    ? { error, results }
    : { error: '', results: undefined };

/** Without its results, a retry must still not mistake a failure for success. */
const errorWithoutResults: Readonly<Record<string, string>> = {
  succeeded: '',
  failed: 'a statement failed when the request was first sent; others may have been applied',
  'rolled-back': repeatedRollbackError,
} satisfies Record<RequestStatus, string>;

/** Only these rows have a client's key, and the digest of its request. */
const hasClientKey = `key NOTNULL AND NOT (user = '' AND key GLOB '${purgeKeyPrefix}*')`;

/**
 * The key of a repeatable write is drawn by a client library. Any other may be an application's
 * data. Earlier releases share this table, so the row is marked in a column that they do not read
 * for it: its `transaction_id` is its entry, which no transaction's ID equals.
 */
const hasChosenKey = `${hasClientKey} AND transaction_id IS NOT CAST(entry AS TEXT)`;

const queries = {
  keysSince: `SELECT count(*), max(cluster_time_ms) FROM _stockade_requests
    WHERE ${hasChosenKey} AND cluster_time_ms >= ?`,
  rowsThroughKeysBefore: `SELECT count(*) FROM _stockade_requests WHERE entry <=
    (SELECT max(entry) FROM _stockade_requests WHERE ${hasClientKey} AND cluster_time_ms < ?)`,
  byKey: `SELECT entry, status, error, results, digest, cluster_time_ms
    FROM _stockade_requests WHERE user = ? AND key = ?`,
  byTransaction: `SELECT entry, status, error, results
    FROM _stockade_requests WHERE user = ? AND transaction_id = ?`,
  oldest: 'SELECT entry, cluster_time_ms FROM _stockade_requests ORDER BY entry LIMIT 1',
  nextOfUser: `SELECT entry, result_bytes FROM _stockade_requests
    WHERE user = ? AND entry > ? ORDER BY entry LIMIT 1`,
  insert: 'INSERT INTO _stockade_requests VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)',
  byEntry: 'SELECT user, result_bytes FROM _stockade_requests WHERE entry = ?',
  delete: 'DELETE FROM _stockade_requests WHERE entry = ?',
  dropResults: `UPDATE _stockade_requests SET result_bytes = 0, error = '', results = NULL
    WHERE entry = ?`,
  totals: `SELECT requests, result_bytes, evicted_through, results_dropped_through
    FROM _stockade_request_totals WHERE user = ?`,
  writeTotals: 'REPLACE INTO _stockade_request_totals VALUES (?, ?, ?, ?, ?)',
  bytes: `SELECT total(requests * ${rowBytes} + result_bytes) FROM _stockade_request_totals`,
};

/** A user's row of `_stockade_request_totals`. */
interface Totals {
  requests: number;
  resultBytes: number;
  /** The newest entry that was evicted. */
  evictedThrough: number;
  /** The results of this entry and older ones are gone. */
  resultsDroppedThrough: number;
}

/** Reads and writes the tables through one connection. */
export class IdempotencyStore {
  readonly #statements = new Map<string, EngineStatement>();
  readonly #engine: Engine;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** The estimated size of the tables. */
  get bytes(): number {
    return Number(this.#row(queries.bytes)?.[0]);
  }

  /** The outcome of a command that must not be executed, or undefined for a new one. */
  knownOutcome(command: Command, clusterTimeMs: number): Outcome | undefined {
    const { user, interactive, idempotency } = command;
    if (interactive !== undefined) {
      const row = this.#row(queries.byTransaction, user, interactive.id);
      if (row !== undefined) return repeatedOutcome(row);
      // The command only asks whether the transaction was committed.
      if (interactive.steps === undefined) return { kind: 'conflict' };
    }
    if (idempotency === undefined) return undefined;
    const row = this.#row(queries.byKey, user, idempotency.key);
    if (row === undefined) return undefined;
    const [, , , , digest, storedMs] = row;
    if (hasExpired(storedMs, clusterTimeMs)) return undefined;
    const isSame = digest instanceof Uint8Array && Buffer.compare(digest, idempotency.digest) === 0;
    return isSame ? repeatedOutcome(row) : { kind: 'key-reused' };
  }

  /** Whether a request of this user that followed entry `index` has been evicted. */
  hasEvictedAfter(user: string, index: number): boolean {
    return this.#totalsOf(user).evictedThrough > index;
  }

  /**
   * Whether an earlier attempt at a command with `since` may have been applied, although
   * {@link knownOutcome} does not say so.
   *
   * @param lastIndex the last applied entry. A later `since` is from another log.
   */
  mayHaveForgotten(command: Command, clusterTimeMs: number, lastIndex: number): boolean {
    const { user, idempotency } = command;
    if (idempotency?.since === undefined) return false;
    const [entry, , , , , storedMs] = this.#row(queries.byKey, user, idempotency.key) ?? [];
    if (entry !== undefined) return hasExpired(storedMs, clusterTimeMs);
    return idempotency.since > lastIndex || this.hasEvictedAfter(user, idempotency.since);
  }

  /** Describes the stored keys for a purge; see `keys` of `remnants` in result-schemas.ts. */
  surveyKeys(clusterTimeMs: number) {
    const sinceMs = clusterTimeMs - idempotencyRetentionMs;
    const [retained, newestMs] = this.#row(queries.keysSince, sinceMs) ?? [];
    const [expiredRows] = this.#row(queries.rowsThroughKeysBefore, sinceMs) ?? [];
    return {
      retained: Number(retained),
      retainedForMs: Math.min(Number(newestMs ?? sinceMs) - sinceMs, idempotencyRetentionMs),
      requestsToEvict: Math.ceil(Number(expiredRows) / expirationsMax),
    };
  }

  /** Drops all results, within a transaction. The keys stay, so no request is applied again. */
  eraseResults(): void {
    this.#engine.execute(`
      UPDATE _stockade_requests SET result_bytes = 0, error = '', results = NULL
        WHERE result_bytes > 0;
      UPDATE _stockade_request_totals SET result_bytes = 0,
        results_dropped_through = (SELECT coalesce(max(entry), 0) FROM _stockade_requests)`);
  }

  /** Remembers a request for which {@link knownOutcome} is undefined. */
  insert({ entry, clusterTimeMs, command, status, outcome }: FinishedRequest): void {
    const { user, idempotency, interactive } = command;
    this.#evictExpired(command, clusterTimeMs);
    const resultBytes = chargeOf(command, outcome);
    this.#run(
      queries.insert,
      entry,
      user,
      idempotency?.key ?? null,
      idempotency?.digest ?? null,
      interactive?.id ?? (idempotency?.since === undefined ? null : String(entry)),
      clusterTimeMs,
      status,
      resultBytes,
      outcome.error,
      outcome.results ?? null,
    );
    const totals = this.#totalsOf(user);
    totals.requests += 1;
    totals.resultBytes += resultBytes;
    // A key outlives its results, so that large requests do not shorten the promise.
    while (totals.resultBytes > idempotencyResultBytesPerUserMax) {
      const [oldest, bytes] =
        this.#row(queries.nextOfUser, user, totals.resultsDroppedThrough) ?? [];
      this.#run(queries.dropResults, Number(oldest));
      totals.resultsDroppedThrough = Number(oldest);
      totals.resultBytes -= Number(bytes);
    }
    this.#writeTotals(user, totals);
    if (totals.requests > idempotencyKeysPerUserMax) {
      this.#evict(Number(this.#row(queries.nextOfUser, user, 0)?.[0]));
    }
  }

  /** Evicts an earlier use of the command's key, which has expired, and the oldest expired rows. */
  #evictExpired({ user, idempotency }: Command, clusterTimeMs: number): void {
    const [sameKey] = (idempotency && this.#row(queries.byKey, user, idempotency.key)) ?? [];
    if (sameKey !== undefined) this.#evict(Number(sameKey));
    for (let count = 0; count < expirationsMax; count++) {
      const [oldest, storedMs] = this.#row(queries.oldest) ?? [];
      if (oldest === undefined || !hasExpired(storedMs, clusterTimeMs)) return;
      this.#evict(Number(oldest));
    }
  }

  #evict(entry: number): void {
    const [user, resultBytes] = this.#row(queries.byEntry, entry) ?? [];
    this.#run(queries.delete, entry);
    const totals = this.#totalsOf(String(user));
    totals.requests -= 1;
    totals.resultBytes -= Number(resultBytes);
    totals.evictedThrough = Math.max(totals.evictedThrough, entry);
    this.#writeTotals(String(user), totals);
  }

  #totalsOf(user: string): Totals {
    const [requests = 0, resultBytes = 0, evictedThrough = 0, resultsDroppedThrough = 0] =
      this.#row(queries.totals, user)?.map(Number) ?? [];
    return { requests, resultBytes, evictedThrough, resultsDroppedThrough };
  }

  #writeTotals(user: string, totals: Totals): void {
    const { requests, resultBytes, evictedThrough, resultsDroppedThrough } = totals;
    this.#run(
      queries.writeTotals,
      user,
      requests,
      resultBytes,
      evictedThrough,
      resultsDroppedThrough,
    );
  }

  #row(sql: string, ...anonymous: SqlValue[]): readonly SqlValue[] | undefined {
    return this.#prepared(sql).all({ anonymous }, false)[0];
  }

  #run(sql: string, ...anonymous: SqlValue[]): void {
    this.#prepared(sql).run({ anonymous });
  }

  #prepared(sql: string): EngineStatement {
    const statement = this.#statements.get(sql) ?? this.#engine.prepare(sql);
    this.#statements.set(sql, statement);
    return statement;
  }
}

/** A time that far in the future was forged, and would never pass. */
const hasExpired = (storedMs: SqlValue | undefined, clusterTimeMs: number): boolean =>
  Math.abs(clusterTimeMs - Number(storedMs)) > idempotencyRetentionMs;

const repeatedOutcome = ([entry, status, error, results]: readonly SqlValue[]): Outcome => ({
  kind: 'repeated',
  index: Number(entry),
  error: results === null ? (errorWithoutResults[String(status)] ?? '') : String(error),
  json: Buffer.from(String(results ?? '')),
  lost: results === null && status === 'succeeded',
});
