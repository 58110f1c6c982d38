// Fixed limits of the Raft core.

/** Added to each entry's data size to account for its index, term, kind and object. */
export const entryOverheadBytes = 64;

/**
 * Largest term or index in a message. It keeps arithmetic within the safe integers. At 1,000
 * elections per second, reaching it takes 140,000 years.
 */
export const messageNumberMax = 2 ** 52;

/** Concurrent read-index rounds. Several, so that a new one need not wait for a round trip. */
export const readRoundsInFlightMax = 8;

/** Commits that a leader announces without delay, so that a short script can read a follower. */
export const announcementBurst = 8;

/** After the burst, a commit gets a message of its own only once in this many ticks. */
export const announcementTicks = 4;

/** Pending reads. Far above the number of requests that a driver admits. */
export const readsWaitingMax = 100_000;

/** Runs of entries loaded from disk for slow followers, each about `appendBytesMax`. */
export const loadedRunsMax = 4;

/** Alarms per Ready. Further ones are dropped. */
export const alarmsMax = 16;

/** Caps cached entries by count, because many small ones lengthen GC pauses. */
export const cachedEntriesMax = 4096;

/**
 * For how many election timeouts without a leader `delayCampaigns` keeps a node from campaigning.
 * That gives the other voters at least five attempts. The delay must end, because this node may be
 * the only one that can win.
 */
export const campaignDelayTimeouts = 12;

/** How many times longer an election timeout can become, while elections keep failing. */
export const electionBackoffMax = 8;
