// Fixed limits of the API server. Those shared with other processes are in src/base/limits.ts.

/** Parameters in one query string. Real requests have at most about ten. */
export const queryKeysMax = 64;

/**
 * How long a request waits and retries for a leader. An election takes about a second, and a
 * leadership transfer that must be repeated takes two.
 */
export const leaderWaitMs = 3000;
/** A node is not ready after this many election timeouts, and this long, without leader contact. */
export const leaderContactElectionsMax = 4;
export const leaderContactTimeoutMsMin = 5000;
/** The retry delay during a leader change. */
export const leaderRetryMs = 40;
/** During shutdown, idle connections stay open this long for requests that are in transit. */
export const idleConnectionMs = 250;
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
/** Longer texts, such as dumps, are unlikely to be repeated. */
export const authorizationCacheTextCharactersMax = 16 * 1024;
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

/** The default Retry-After. */
export const retryAfterSeconds = 1;

/** Requests outstanding on one connection. */
export const pipelinedRequestsMax = 64;
/** Bytes that an unauthenticated connection may send ahead of the request being served. */
export const pipelinedBytesMax = 128 * 1024;

/** After the first `smallChunkAllowance`, the chunks of a body must average `chunkBytesMin`. */
export const smallChunkAllowance = 1000;
export const chunkBytesMin = 16;

/** How often connections are checked for requests that take too long to arrive. */
export const connectionCheckMs = 1000;
/** An idle connection is closed after this, or `idleReserveMs` after the longest possible wait. */
export const socketIdleMsMin = 120_000;
export const idleReserveMs = 10_000;

/** A smaller response fits in the kernel's socket buffer and is not accounted for. */
export const largeResponseBytes = 64 * 1024;
/** Bytes of a response that are encrypted at once, which takes less than a millisecond. */
export const responseSliceBytes = 256 * 1024;
/** The same without a login. No user is charged for the slice that a client leaves unread. */
export const anonymousSliceBytes = 32 * 1024;
/** After the grace period, a client must read at this rate. A poor mobile link achieves it. */
export const responseBytesPerSecondMin = 32 * 1024;
export const responseGraceMs = 10_000;
/** After `requestTimeoutMs`, a request body must arrive at this rate. */
export const bodyBytesPerSecondMin = 64 * 1024;

/** The time that a WebSocket has to log in, and to answer a close frame. */
export const socketLoginMs = 5000;
export const socketCloseMs = 2000;
/** Frames up to the end of its `hello`. Clients send one. */
export const socketLoginFramesMax = 32;
/** Shorter than the idle timeout of load balancers, which is 60 s or more. */
export const socketPingMs = 30_000;
/** With more in unanswered requests, a WebSocket is read only for its open transaction. */
export const socketPendingBytesMax = 2 * 1024 * 1024;
/** A call of this size is refused by itself if there is no memory. A larger one ends its socket. */
export const socketRefusableBytesMax = 80 * 1024;
/** What a waiting request, or a stream of a WebSocket, costs besides its text. */
export const requestOverheadBytes = 1024;
/** A smaller piece of a message still costs about this much memory. */
export const socketChunkBytesMin = 512;

/** The total size of queued writes. */
export const queueBytesMax = 16 * 1024 * 1024;
/** The size of a batch. A larger write runs alone. */
export const queueBatchBytesMax = 1024 * 1024;
/** How long a request waits for space in a full queue. */
export const queueFullWaitMs = 1000;
/** Requests that may wait for space. Their bodies count against the memory budget. */
export const queueWaitersMax = 1024;
/** The retry interval and time limit of a batch. There is no limit while a leader is missing. */
export const queueRetryMs = 250;
export const queueRetryMsMax = 30_000;
/** Retries after an attempt of unknown outcome must end before the idempotency key expires. */
export const queueUnknownOutcomeMsMax = 45_000;
/** Extra time for the running batch after the shutdown grace period. */
export const queueLastTryMs = 500;
/** Failures that `/status` shows. */
export const queueFailuresMax = 16;

/** The retry delay of a write while a load holds the write lock. */
export const lockedRetryMs = 250;
/** The deadline of a load step. A node may still be busy with the previous one. */
export const loadStepDeadlineMs = 60_000;
/** The retry delay of a load step after a transient error. */
export const loadRetryMs = 100;
/** A load fails if a step does not succeed within this time. */
export const loadRetryMsMax = 60_000;
/** The longest time that any request body may take to arrive. */
export const loadBodyMsMax = 5 * 3_600_000;

/** How long the rest of a refused body is discarded before its connection is closed. */
export const unreadBodyMsMax = 2000;
/** The rate at which all refused bodies together are discarded. */
export const unreadBytesPerMs = 64 * 1024;
/** Each user's token bucket for discarded bodies. */
export const unreadBurstBytes = 64 * 1024 * 1024;
export const unreadRefillBytesPerMs = 2 * 1024;

/** Change streams per API server and per user. Each one polls a reader continually. */
export const changeStreamsMax = 64;
export const changeStreamsPerUserMax = 16;

/** A poll stops after the entry that reaches this size. One entry can have up to 3 MiB. */
export const changesBytesPerPoll = 512 * 1024;

/** How often an idle stream checks whether it is still open. */
export const changesPollMs = 1000;

/** An idle stream sends a comment this often, so that proxies keep it open. */
export const changesKeepAliveMs = 15_000;
