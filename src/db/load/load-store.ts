// The replicated state of the load in progress: its chunks and its write lock. Both are stored in
// the database, so they survive restarts and snapshots. Expiry uses cluster time.
import { createHash } from 'node:crypto';
import { countBulk } from '#base/io/garbage-collector.ts';
import { type Engine, noBindings } from '#db/sqlite/connection.ts';
import type { PositionStore } from '#db/storage/position.ts';
import { type LoadStep, loadExpiryMs } from '#protocol/load-step.ts';

const activeKey = 'load';
const finishedKey = 'loaded';

interface ActiveLoad {
  readonly id: string;
  readonly bytes: number;
  /** Cluster time of its last step. */
  readonly clusterTimeMs: number;
  /** The index since which it has continuously held the write lock; 0 if it holds none. */
  readonly lockIndex: number;
}

export type LoadEnd = Extract<LoadStep, { readonly kind: 'database' }>;

/** The stored chunks are not the file that the last step of their load describes. */
export class DigestMismatch extends Error {}

/** Creates the table of chunks; within a transaction. */
export const createLoadTable = (engine: Engine): void => {
  engine.execute(`CREATE TABLE IF NOT EXISTS _stockade_load (
    at INTEGER PRIMARY KEY,
    data BLOB NOT NULL
  ) STRICT`);
};

/** The ID of the last load that took effect, or empty. */
export const lastLoadId = (store: PositionStore): string =>
  String(store.readValue(finishedKey) ?? '');

const idOf = ({ load }: LoadStep): string => Buffer.from(load).toString('hex');

/** A time that far in the future was forged, and would never pass. */
const isRecent = (load: ActiveLoad, clusterTimeMs: number): boolean =>
  Math.abs(clusterTimeMs - load.clusterTimeMs) < loadExpiryMs;

const lockIndexAt = (load: ActiveLoad | undefined, clusterTimeMs: number): number =>
  load !== undefined && isRecent(load, clusterTimeMs) ? load.lockIndex : 0;

/** Methods that write run within a transaction of the caller. */
export class LoadStore {
  readonly #engine: Engine;
  readonly #store: PositionStore;

  constructor(engine: Engine, store: PositionStore) {
    this.#engine = engine;
    this.#store = store;
  }

  /** Applies a step before the last one. Returns why it is refused, if so. Steps may repeat. */
  applyStep(
    step: Exclude<LoadStep, LoadEnd>,
    index: number,
    clusterTimeMs: number,
  ): string | undefined {
    const id = idOf(step);
    let active = this.#active();
    if (step.kind === 'abandon') {
      if (active?.id === id) this.clear();
      return undefined;
    }
    // A delayed repeat must not take the lock again.
    if (this.isFinished(step)) return undefined;
    if (active !== undefined && active.id !== id) {
      if (isRecent(active, clusterTimeMs)) return 'another load is in progress';
      this.clear();
      active = undefined;
    }
    const bytes = active?.bytes ?? 0;
    const lockIndex = lockIndexAt(active, clusterTimeMs);
    if (step.kind === 'lock') {
      this.#write({ id, bytes, clusterTimeMs, lockIndex: lockIndex || index });
      return undefined;
    }
    const end = step.bytes + step.data.length;
    if (end <= bytes) return undefined;
    if (step.bytes !== bytes) return 'a chunk is missing; load it again';
    const insert = this.#engine.prepare('INSERT INTO _stockade_load VALUES (?, ?)');
    insert.run({ anonymous: [BigInt(step.bytes), step.data] });
    this.#write({ id, bytes: end, clusterTimeMs, lockIndex });
    return undefined;
  }

  /** Whether a load holds the write lock at this cluster time. */
  blocksWrites(clusterTimeMs: number): boolean {
    return lockIndexAt(this.#active(), clusterTimeMs) > 0;
  }

  /** Whether this load has taken effect already. */
  isFinished(step: LoadStep): boolean {
    return lastLoadId(this.#store) === idOf(step);
  }

  /** Why the chunks must not replace the database, or undefined. `chunks` checks their digest. */
  validate(step: LoadEnd, clusterTimeMs: number): string | undefined {
    const active = this.#active();
    if (active?.id !== idOf(step)) return 'another load replaced it; load it again';
    if (active.bytes !== step.bytes) return 'a chunk is missing; load it again';
    const lockIndex = lockIndexAt(active, clusterTimeMs);
    // Otherwise the file could lack a write that was acknowledged after its copy was taken.
    if (step.baseIndex > 0 && (lockIndex === 0 || lockIndex > step.baseIndex)) {
      return 'the load stalled and lost its write lock; load it again';
    }
    return undefined;
  }

  /** The load whose chunks are stored, if any. Its ID is hexadecimal. */
  unfinished(clusterTimeMs: number): { id: string; isRunning: boolean } | undefined {
    const active = this.#active();
    return active && { id: active.id, isRunning: isRecent(active, clusterTimeMs) };
  }

  /** Total size of the chunks. */
  get bytes(): number {
    return this.#active()?.bytes ?? 0;
  }

  /** All chunks in order. @throws DigestMismatch after the last one */
  *chunks({ digest }: LoadEnd): Generator<Uint8Array> {
    const hash = createHash('sha256');
    const select = this.#engine.prepare('SELECT data FROM _stockade_load ORDER BY at');
    for (const [data] of select.iterate(noBindings, false)) {
      if (!(data instanceof Uint8Array)) continue;
      countBulk(data.length);
      hash.update(data);
      yield data;
    }
    if (!hash.digest().equals(digest))
      throw new DigestMismatch('the chunks do not match the upload');
  }

  /** Drops the chunks and the lock. Pass `finished` if the load has taken effect. */
  clear(finished?: LoadEnd): void {
    this.#engine.execute('DELETE FROM _stockade_load');
    this.#store.writeValue(activeKey, '');
    if (finished !== undefined) this.#store.writeValue(finishedKey, idOf(finished));
  }

  #active(): ActiveLoad | undefined {
    const text = this.#store.readValue(activeKey);
    return typeof text === 'string' && text !== '' ? (JSON.parse(text) as ActiveLoad) : undefined;
  }

  #write(load: ActiveLoad): void {
    this.#store.writeValue(activeKey, JSON.stringify(load));
  }
}
