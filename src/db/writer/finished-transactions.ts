// Records interactive transactions atomically with their writes, so that a repeated commit gets the
// original outcome from any leader. The table's content depends only on the log.

import {
  type Engine,
  type EngineStatement,
  noBindings,
  type SqlValue,
} from '#db/sqlite/connection.ts';
import type { PositionStore } from '#db/storage/position.ts';
import { endedTransactionsMax, idempotencyRetentionMs } from '#limits.ts';

/** Creates the table, within a transaction. */
export const createTransactionsTable = (engine: Engine): void => {
  engine.execute(`CREATE TABLE IF NOT EXISTS _stockade_transactions (
    entry INTEGER PRIMARY KEY,
    user TEXT NOT NULL,
    id TEXT NOT NULL,
    time_ms INTEGER NOT NULL,
    error TEXT NOT NULL,
    UNIQUE (user, id)
  ) STRICT`);
};

/** A transaction whose commit is in the log. */
export interface FinishedTransaction {
  readonly entry: number;
  /** Log time. */
  readonly timeMs: number;
  readonly user: string;
  readonly id: string;
  /** Why its COMMIT failed; empty on success. */
  readonly error: string;
}

/** Rows evicted per insert: enough to converge on the limits without a long pause. */
const evictionsMax = 2;

/** Longer error messages are truncated. */
const errorCharactersMax = 500;

/** The estimated size of a row and its index entry. */
const rowBytes = 256;

const rowCountKey = 'transaction_rows';

const numberFrom = (value: SqlValue | undefined): number => Number(value ?? 0);

/** Reads and writes the table through one connection. */
export class FinishedTransactions {
  readonly #store: PositionStore;
  readonly #find: EngineStatement;
  readonly #insert: EngineStatement;
  readonly #oldest: EngineStatement;
  readonly #delete: EngineStatement;

  /** The estimated size of the table. */
  get bytes(): number {
    return rowBytes * numberFrom(this.#store.readValue(rowCountKey));
  }

  constructor(engine: Engine, store: PositionStore) {
    this.#store = store;
    this.#find = engine.prepare(
      'SELECT entry, time_ms, error FROM _stockade_transactions WHERE user = ? AND id = ?',
    );
    this.#insert = engine.prepare('INSERT INTO _stockade_transactions VALUES (?, ?, ?, ?, ?)');
    this.#oldest = engine.prepare(
      'SELECT entry, time_ms FROM _stockade_transactions ORDER BY entry LIMIT 1',
    );
    this.#delete = engine.prepare('DELETE FROM _stockade_transactions WHERE entry = ?');
  }

  /** The outcome of a user's transaction, if its commit was applied. */
  find(user: string, id: string): FinishedTransaction | undefined {
    const row = this.#find.all({ anonymous: [user, id] }, false)[0];
    if (row === undefined) return undefined;
    const [entry, timeMs, error] = row;
    return { entry: numberFrom(entry), timeMs: numberFrom(timeMs), user, id, error: String(error) };
  }

  /** Records a transaction, which must not be recorded yet. */
  insert({ entry, user, id, timeMs, error }: FinishedTransaction): void {
    this.#insert.run({ anonymous: [entry, user, id, timeMs, error.slice(0, errorCharactersMax)] });
    let rows = numberFrom(this.#store.readValue(rowCountKey)) + 1;
    for (let evicted = 0; evicted < evictionsMax; evicted++) {
      const [oldest, storedAt] = this.#oldest.all(noBindings, false)[0] ?? [];
      const isExpired = numberFrom(storedAt) + idempotencyRetentionMs < timeMs;
      if (!isExpired && rows <= endedTransactionsMax) break;
      this.#delete.run({ anonymous: [numberFrom(oldest)] });
      rows -= 1;
    }
    this.#store.writeValue(rowCountKey, BigInt(rows));
  }
}
