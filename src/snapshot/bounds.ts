// Bounds of sending and taking snapshots, each with its reason.

/**
 * Snapshots on their way out at once: each costs the leader a process, CPU and a share of its link.
 */
export const snapshotsOutMax = 2;

/** Making a snapshot of a very large database on a slow disk; beyond it something hangs. */
export const makeDeadlineMs = 30 * 60_000;

/**
 * Waits before a follower that did not take a snapshot is sent another one, doubling: each costs a
 * copy of the database.
 */
export const retryFirstMs = 1000;
export const retryMaxMs = 60_000;

/** The third failure in a row is an alarm. */
export const alarmFromPauseMs = 4 * retryFirstMs;
/** It ends so long behind the last one: that node may be gone. */
export const alarmLastsMs = 10 * 60_000;

/**
 * The process that takes a snapshot in is ready by then; until it ends no other snapshot is taken.
 */
export const intakeStartMs = 60_000;
