// Fixed limits of the log.
import type { Entry } from '#raft/types.ts';

const kib = 1024;
const mib = 1024 * kib;

/** Larger batches would delay their first append too long. */
export const batchBytesMax = 4 * mib;

/** Spacing of the position index: about 16,000 points per GiB of log. */
export const positionSpacingBytes = 64 * kib;

/** Added to each entry's size, so that byte limits also bound empty entries. */
export const entryOverheadBytes = 32;

/** Size of one read from a segment, unless a frame is larger. */
export const readWindowBytes = 1 * mib;

/** Zeros are written in slices of this size, so that an append waits for one slice at most. */
export const zeroSliceBytes = 1 * mib;

/** Segments kept for reuse: one for the next rotation, plus one if compaction frees several. */
export const sparesMax = 2;

/** A spare is prepared once this fraction of the active segment is used. */
export const spareThresholdFraction = 0.5;

/** Delay before retrying a batch on a full disk. */
export const fullDiskRetryMs = 1000;

/** The size of entries for byte limits, including a fixed overhead for each. */
export const entryBytesOf = (entries: readonly Entry[]): number =>
  entries.reduce((sum, entry) => sum + entry.data.length + entryOverheadBytes, 0);
