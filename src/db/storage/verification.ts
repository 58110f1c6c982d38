// Records whether a database is known to hold the values that clients were told. It is unverified
// after it has replayed a write of another SQLite build that has no digest of its rows. The record
// is in the database, so it commits with that write, and a snapshot passes it on.
import type { PositionStore } from './position.ts';

const unverifiedKey = 'unverified';

/** The last entry whose values may differ from its leader's, or 0. */
export const readUnverifiedIndex = (store: PositionStore): number =>
  Number(store.readValue(unverifiedKey) ?? 0);

/** What has happened since the last commit, as log indexes. */
export interface VerificationChange {
  readonly unverifiedIndex?: number;
  /** The content after this entry is right. */
  readonly verifiedIndex?: number;
}

/** Updates the record within the open transaction, and returns it. */
export const updateUnverifiedIndex = (store: PositionStore, change: VerificationChange): number => {
  const before = readUnverifiedIndex(store);
  const last = Math.max(before, change.unverifiedIndex ?? 0);
  const after = last > (change.verifiedIndex ?? 0) ? last : 0;
  if (after !== before) store.writeValue(unverifiedKey, BigInt(after));
  return after;
};
