// Records whether a database is known to hold the values that clients were told. It is unverified
// after it has replayed a write of another SQLite build that has no digest of its rows. The record
// is in the database, so it commits with that write, and a snapshot passes it on.
import type { PositionStore } from './position.ts';

const unverifiedKey = 'unverified';
const checkedKey = 'checked';

/** Log indexes; 0 if there is no such entry. */
export interface Verification {
  /** The last entry whose values may differ from its leader's. */
  readonly unverifiedIndex: number;
  /**
   * The last entry with a digest of its rows that a writer has taken account of. 1.0 ignores those
   * digests, so it leaves this behind.
   */
  readonly checkedIndex: number;
}

/** Reads the record within the connection's transaction. */
export const readVerification = (store: PositionStore): Verification => ({
  unverifiedIndex: Number(store.readValue(unverifiedKey) ?? 0),
  checkedIndex: Number(store.readValue(checkedKey) ?? 0),
});

/** What has happened since the last commit. Log indexes; 0 or absent for nothing. */
export interface VerificationChange extends Partial<Verification> {
  /** The content after this entry is right. */
  readonly verifiedIndex?: number;
}

/** Updates the record within the open transaction, and returns it. */
export const updateVerification = (
  store: PositionStore,
  change: VerificationChange,
): Verification => {
  const before = readVerification(store);
  const { verifiedIndex = 0 } = change;
  const lastUnverified = Math.max(before.unverifiedIndex, change.unverifiedIndex ?? 0);
  const unverifiedIndex = lastUnverified > verifiedIndex ? lastUnverified : 0;
  const checkedIndex = Math.max(before.checkedIndex, change.checkedIndex ?? 0, verifiedIndex);
  if (unverifiedIndex !== before.unverifiedIndex)
    store.writeValue(unverifiedKey, BigInt(unverifiedIndex));
  if (checkedIndex !== before.checkedIndex) store.writeValue(checkedKey, BigInt(checkedIndex));
  return { unverifiedIndex, checkedIndex };
};
