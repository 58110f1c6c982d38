// Fixed limits of the API server. Those shared with other processes are in limits.ts.

/** Parameters in one query string; the longest honest request has ten. */
export const queryKeysMax = 64;

/**
 * A request that needs the leader waits so long for one, and is sent again so long as nothing was
 * done: an election takes about a second, a hand-over that fails and is begun again two.
 */
export const leaderWaitMs = 3000;
/** Not ready is who had no word of its leader for so many election time-outs, and so long. */
export const contactElections = 4;
export const contactMsMin = 5000;
/** Between two tries of a request that was refused because leadership changes hands. */
export const leaderRetryMs = 40;
/** During shutdown, idle connections stay open this long for requests that are in transit. */
export const idleConnectionMs = 250;
/** Requests waiting for a leader at once; beyond it they are told at once that there is none. */
export const leaderWaitersMax = 1024;
/** How often those that wait look again; the node pushes its view every 20 ms. */
export const leaderPollMs = 20;

/** Requests under way that an API server shows: enough to find the ones that run long. */
export const runningShownMax = 500;

/** Verdicts kept: texts of real applications number hundreds. */
export const authorizationCacheEntriesMax = 10_000;
/** Characters of texts kept with their verdicts (16 MiB at two bytes each). */
export const authorizationCacheCharactersMax = 8 * 1024 * 1024;
/** A longer text is a one-off (a dump, a bulk with its values inside). */
export const authorizationCacheTextCharactersMax = 16 * 1024;
/** Judging new texts takes microseconds each; this covers a reader's restart. */
export const authorizeDeadlineMs = 10_000;
/** The same for a request that may write: it can be a whole migration or dump. */
export const authorizeWriteDeadlineMs = 60_000;

/** Proposals of one request while the schema keeps changing under it, then 409. */
export const schemaAttemptsMax = 4;

/** How long a write may wait for the writer, and then for its commit. */
export const proposeDeadlineMs = 30_000;

/** Seconds after which a client that was turned away for load should try again. */
export const retryAfterSeconds = 1;

/** Requests outstanding on one connection. */
export const pipelinedRequestsMax = 64;
/** Bytes that an unauthenticated connection may send ahead of the request being served. */
export const pipelinedBytesMax = 128 * 1024;

/** After the first `chunksFree`, the chunks of a body must average `chunkBytesMin`. */
export const chunksFree = 1000;
export const chunkBytesMin = 16;

/** How often connections are checked for requests that take too long to arrive. */
export const connectionCheckMs = 1000;
/**
 * A connection on which nothing moved is closed after this, or this much after the longest wait.
 */
export const socketIdleMsMin = 120_000;
export const idleReserveMs = 10_000;

/** A smaller response fits in the kernel's socket buffer and is not accounted for. */
export const largeResponseBytes = 64 * 1024;
/** Bytes of a response that are encrypted at once, which takes less than a millisecond. */
export const responseSliceBytes = 256 * 1024;
/** After the grace period, a client must read at this rate. A poor mobile link achieves it. */
export const responseBytesPerSecondMin = 32 * 1024;
export const responseGraceMs = 10_000;
/** After `requestTimeoutMs`, a request body must arrive at this rate. */
export const bodyBytesPerSecondMin = 64 * 1024;

/** Bodies of queued writes held at once. */
export const queueBytesMax = 16 * 1024 * 1024;
/** One batch: as much as an ordinary request may bring; a larger write goes alone. */
export const queueBatchBytesMax = 1024 * 1024;
/** How long a request waits for room in a full queue before it is told that there is none. */
export const queueFullWaitMs = 1000;
/** Requests that wait for room at once; their bodies count among the requests in work. */
export const queueWaitersMax = 1024;
/** A batch is tried again this often; so long at most, unless all it lacks is a leader. */
export const queueRetryMs = 250;
export const queueRetryMsMax = 30_000;
/** From a try that may have been applied to the last: its key is not remembered for ever. */
export const queueDoubtMsMax = 45_000;
/** What is still being written when the grace of a stop is over has so much longer. */
export const queueLastTryMs = 500;
/** How long the leader has for one batch. */
export const queueRunTimeoutMs = 30_000;
/** Failures that `/status` shows. */
export const queueFailuresKept = 16;

/** Between two attempts of a write while a load holds the write lock. */
export const lockedRetryMs = 250;
/** One step of a load: a node may be busy with the file of the step before. */
export const loadStepDeadlineMs = 60_000;
/** A step that was not done for want of a leader, or that nobody knows of, is sent again. */
export const loadRetryMs = 100;
/** So long no step has to get through before a load is given up. */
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

/**
 * Streams of changes on an API server, and of one user there: each polls a reader again and again.
 */
export const changeStreamsMax = 64;
export const changeStreamsPerUserMax = 16;

/** No further entry is begun in one part of a stream; one entry has 3 MiB at most by itself. */
export const changesBytesPerPoll = 512 * 1024;

/** A stream looks that often whether it is still wanted, milliseconds. */
export const changesPollMs = 1000;

/** A quiet stream says that it lives, before proxies cut it. */
export const changesKeepAliveMs = 15_000;
