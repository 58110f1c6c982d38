// Fixed limits of the data service. Those shared with other processes are in src/base/limits.ts.

/**
 * How long a request waits and retries for a leader. An election takes about a second, and a
 * leadership transfer that must be repeated takes two.
 */
export const leaderWaitMs = 3000;
/** The retry delay during a leader change. */
export const leaderRetryMs = 40;
/** Matches the interval at which the node pushes its view. */
export const leaderPollMs = 20;

/** How often running requests are checked for an expired credential or a client that has left. */
export const accessCheckMs = 200;

/** The most requests that one API server lists in `/queries`. */
export const listedRequestsMax = 500;

/** Real applications have hundreds of distinct SQL texts. */
export const authorizationCacheEntriesMax = 10_000;
/** The total length of cached texts: 16 MiB at two bytes per character. */
export const authorizationCacheCharactersMax = 8 * 1024 * 1024;
/** Fits an INSERT with the most parameters. Longer texts are unlikely to be repeated. */
export const authorizationCacheTextCharactersMax = 128 * 1024;
/** A request with more distinct texts bypasses the cache, which it would only flush. */
export const authorizationCacheRequestTextsMax = 2000;
/** The literals of a larger request stay in its texts: finding them would delay other requests. */
export const parameterizedCharactersMax = 256 * 1024;
/** Limits the wait for a reader, and then the time for which that makes no progress. */
export const authorizeDeadlineMs = 10_000;
/** The same for a request that may write: it can be a whole migration or dump. */
export const authorizeWriteDeadlineMs = 60_000;

/**
 * While the schema keeps changing, a request is repeated at least this often and for this long (or
 * its `timeout`) before it fails with 409. Of concurrent schema changes, one succeeds per round.
 */
export const schemaAttemptsMin = 4;
export const schemaRetryMs = 30_000;

/** How long a write may wait for the writer, and then for its commit. */
export const proposeDeadlineMs = 30_000;
/** The same for VACUUM, which rewrites the database after its entry is committed. */
export const vacuumDeadlineMs = 600_000;

/** The retry delay of a write while a load holds the write lock. */
export const lockedRetryMs = 250;
/** The deadline of a load step. A node may still be busy with the previous one. */
export const loadStepDeadlineMs = 60_000;
/** The retry delay of a load step after a transient error. */
export const loadRetryMs = 100;
/** A load fails if a step does not succeed within this time. */
export const loadRetryMsMax = 60_000;

/** Change streams per API server and per user. Each one polls a reader continually. */
export const changeStreamsMax = 64;
export const changeStreamsPerUserMax = 16;

/** A poll stops after the entry that reaches this size. One entry can have up to 3 MiB. */
export const changesBytesPerPoll = 512 * 1024;

/** How often an idle stream checks whether it is still open. */
export const changesPollMs = 1000;

/** An idle stream sends a comment this often, so that proxies keep it open. */
export const changesKeepAliveMs = 15_000;
