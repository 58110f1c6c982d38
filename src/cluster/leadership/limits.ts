// The intervals of the ranking. Most are counted in ticks instead of elapsed time, so that a pause
// of the whole machine counts only once.

export const rankingTickMs = 1000;

/** Work that has not advanced for this long is a fault. */
export const stallTicks = 3;

/** A node whose next entries take this long to apply is behind. */
export const behindMs = 1000;

/**
 * A leader acts, and an alarm is raised, once the reason has lasted this long. Nodes tick at
 * different moments, so a fault that strikes all of them shows on each within that time.
 */
export const confirmTicks = 2;
