// The intervals by which a node judges progress. They are counted in ticks instead of elapsed time,
// so that a pause of the whole machine counts only once.

export const progressTickMs = 1000;

/** Work that has not advanced for this long has stalled. */
export const stallTicks = 5;

/** A hard disk syncs in about 20 ms, and a network volume in less. */
export const slowMsMin = 200;
