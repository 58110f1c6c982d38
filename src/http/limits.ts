// Fixed limits of the API server. Those shared with other processes are in src/base/limits.ts.

/** Parameters in one query string. Real requests have at most about ten. */
export const queryKeysMax = 64;

/** A node is not ready after this many election timeouts, and this long, without leader contact. */
export const leaderContactElectionsMax = 4;
export const leaderContactTimeoutMsMin = 5000;
/** During shutdown, idle connections stay open this long for requests that are in transit. */
export const idleConnectionMs = 250;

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

/** The longest time that any request body may take to arrive. */
export const loadBodyMsMax = 5 * 3_600_000;

/** How long the rest of a refused body is discarded before its connection is closed. */
export const unreadBodyMsMax = 2000;
/** The rate at which all refused bodies together are discarded. */
export const unreadBytesPerMs = 64 * 1024;
/** Each user's token bucket for discarded bodies. */
export const unreadBurstBytes = 64 * 1024 * 1024;
export const unreadRefillBytesPerMs = 2 * 1024;
