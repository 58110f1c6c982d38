// Limits and intervals of the consistency checker.

/** The interval at which the checker runs. */
export const tickMs = 1000;

/**
 * A difference must last for this many more ticks. Diverged chains stay different, so waiting is
 * harmless, and it filters out notes that a snapshot has made obsolete.
 */
export const ticksUntilConfirmed = 2;

/** Marks kept per node at every 256th entry. They allow comparing across 16,384 entries of lag. */
export const strideMarksMax = 64;
/** Marks kept per node at the ends of batches, for comparing idle replicas. */
export const endMarksMax = 16;
/** A note has the newest mark and three stride marks, to fit a 1 KiB heartbeat frame. */
export const noteMarksMax = 4;

/** The minimum interval between repair snapshots, since each copies the whole database. */
export const repairIntervalMs = 3_600_000;
/** The retry interval of snapshot requests. */
export const snapshotRetryMs = 10_000;

/** An entry overdue by this much raises an alarm at the next tick, so within five seconds. */
export const stallMs = 5000 - tickMs;

/** The time allowed for starting the reader of a content check. */
export const prepareMsMax = 10_000;
/** How long that reader waits for the check's entry. */
export const entryWaitMsMax = 30_000;
/** The longest pause of apply. Opening the read transaction normally takes a millisecond. */
export const pauseMsMax = 2000;
/** Enough to hash a billion rows at the measured 571 rows per millisecond. */
export const hashMsMax = 30 * 60_000;
/**
 * The check of the indexes may take this long, plus a multiple of the time for hashing. Unlike the
 * hash it computes virtual columns, which a user can make slow.
 */
export const indexCheck = { baseMs: 30_000, perHashMs: 100 };
/** The pauses between automatic checks that some voter did not complete. */
export const checkRetry = { firstMs: 5000, maxMs: 3_600_000 };
/** Hashing is cancelled when the WAL exceeds both this size and that of the database. */
export const hashingWalBytesMax = 256 * 1024 * 1024;
/** The most differing tables reported per node. */
export const tablesReportedMax = 100;
/** The timeout of ordinary peer calls. */
export const callTimeoutMs = 5000;
