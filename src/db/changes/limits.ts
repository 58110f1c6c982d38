// Limits of change capture.

const mib = 1024 * 1024;

/** Limit on the rows in one transaction's pages, which are held in memory. More becomes a gap. */
export const changedBytesMax = 64 * mib;

/**
 * Limit on the events of one entry; more becomes a gap. Readers send them as JSON in a 16 MiB
 * frame, where escaping can double their size.
 */
export const entryEventBytesMax = 3 * mib;

/** The fixed cost of storing or sending an event. */
export const eventOverheadBytes = 64;

/** The default and minimum retention. */
export const retentionBytesDefault = 256 * mib;
export const retentionBytesMin = 16 * mib;

/** Events are evicted in batches, to avoid an eviction after every entry. */
export const evictedFraction = 1 / 16;

/**
 * Limit on the values compared after a schema change rewrites rows, about a second of work. More
 * becomes a gap.
 */
export const rewrittenValuesMax = 2_000_000;
