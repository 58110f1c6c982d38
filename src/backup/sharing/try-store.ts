// Finds out whether a store can be used, and whether it is the one that the leader writes to.
import { randomUUID } from 'node:crypto';
import {
  type BackupStore,
  describeStore,
  readObject,
  type StoreSettings,
  writeObject,
} from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { withStore } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import { withTimeout } from '#base/io/timers.ts';
import type { ArchivePosition } from '#protocol/member.ts';

/** How long `stockade check` waits for a store. */
export const storeTrialMsMax = 30_000;

/**
 * Costs one listing.
 *
 * @param archived an entry that the leader had stored before this call
 * @throws CodedError `store_failed`
 */
export const requireArchived = async (
  store: BackupStore,
  archived: ArchivePosition,
): Promise<void> => {
  const { runs } = await readCatalog(store, archived.cluster);
  const isThere = runs.some(
    ({ timeline, lastIndex }) => timeline === archived.timeline && lastIndex >= archived.index,
  );
  if (isThere) return;
  throw new CodedError('store_failed', `${store.description} lacks what the leader has archived`, {
    hint: 'All voters need the same store. A directory must be on storage that they share, and be mounted.',
  });
};

/**
 * Does all that a leader does with a store: lists it, and writes, reads and deletes an object.
 *
 * @throws CodedError `store_failed`, `disk_full`
 */
export const requireWritable = async (store: BackupStore): Promise<void> => {
  const name = `stockade-probe-${randomUUID()}`;
  const content = Buffer.from('Stockade checks that it may write here.\n');
  await store.list();
  await writeObject(store, name, content);
  try {
    await readObject(store, name, content.length);
  } finally {
    await store.remove(name);
  }
};

/**
 * Runs `work` with a store, and cancels it if it is late.
 *
 * @throws its error, or CodedError `timeout`
 */
export const tryStore = async (
  settings: StoreSettings,
  work: (store: BackupStore) => Promise<void>,
): Promise<void> => {
  const cancellation = new AbortController();
  try {
    await withinTime(withStore(settings, work, cancellation.signal), storeTrialMsMax, settings);
  } finally {
    cancellation.abort();
  }
};

/** Does not cancel work that is late. @throws its error, or CodedError `timeout` */
export const withinTime = async (
  work: Promise<void>,
  timeoutMs: number,
  settings: StoreSettings,
): Promise<void> => {
  if ((await withTimeout(work, timeoutMs, 'late')) !== 'late') return;
  const message = `${describeStore(settings)} did not respond within ${timeoutMs / 1000} s`;
  throw new CodedError('timeout', message, { hint: 'Check the network and the store.' });
};
