// Limits and timeouts of the transport. Those shared with other parts are in src/base/limits.ts.

const kib = 1024;
const mib = 1024 * kib;

/** The time allowed between the TLS handshake and the hello. */
export const helloTimeoutMs = 5000;
/** The engine's fingerprint in a hello, which keeps the hello far below `helloBytesMax`. */
export const engineBytesMax = 512;
/** host:port in a hello: a host name has at most 253 bytes. */
export const addressBytesMax = 300;
/** A refusal's reason: one sentence. */
export const reasonBytesMax = 512;

/** Votes and heartbeats contain only two names and a few integers. */
export const heartbeatFrameBytesMax = 1 * kib;

/** The resolution of connection timeouts. */
export const timeoutCheckIntervalMs = 250;
/** A keepalive is sent after this much time without other output. */
export const keepaliveIntervalMs = 1000;
/** A connection that has been silent for this long has missed a keepalive. */
export const stalledConnectionMs = 2 * keepaliveIntervalMs;
/** A connection is closed after five missed keepalives. TCP takes minutes to detect a partition. */
export const peerIdleTimeoutMs = 5000;
/**
 * A frame must be complete within this time, plus that of its bytes so far at the minimum rate.
 * The rate is below that of any real link, on which a large entry could otherwise never arrive.
 */
export const frameTimeoutMs = 60_000;
export const frameBytesPerMsMin = 1;

/** Two frames of maximum size. Further messages are dropped, and Raft retransmits them. */
export const bulkUnsentBytesMax = 32 * mib;
/** Thousands of heartbeats. A longer backlog means that the peer is not reading. */
export const heartbeatUnsentBytesMax = 256 * kib;

/** Calls waiting for their reply on one connection, in each direction. */
export const outstandingCallsMax = 4096;
/** The resolution of call deadlines. */
export const callDeadlineIntervalMs = 20;

/** Reconnect backoff. The first retry is immediate, and the delay then doubles. */
export const redialFirstMs = 50;
export const redialMaxMs = 2000;
/** Distinct failure reasons reported per outage. Bounded because some contain port numbers. */
export const reportedReasonsMax = 16;
/** Covers the TCP connection and the TLS handshake. */
export const dialTimeoutMs = 5000;
/** How long a name may take to be resolved. glibc waits 5 s for each name server that is silent. */
export const resolveTimeoutMs = 12_000;

/** Open connections outlive the peer's certificate by this long, so expiry is not an outage. */
export const expiryGraceMs = 24 * 3600 * 1000;

/** Snapshot bytes per frame. */
export const snapshotChunkBytes = 256 * kib;
/** Largest frame on the connection of a snapshot: an offer, with all members and users. */
export const snapshotFrameBytesMax = 4 * mib;
/**
 * Unacknowledged snapshot bytes, which bounds memory at both ends. This saturates a 1 Gbit/s link
 * with an 8 ms round trip.
 */
export const snapshotWindowBytes = 1 * mib;
/** The time allowed between the hello and the snapshot offer. */
export const snapshotOfferTimeoutMs = 5000;
/**
 * A transfer ends after this long without progress, and may otherwise take any time. TCP doubles
 * its pause between retransmissions, so after a break of a minute it can take another to resume.
 */
export const snapshotIdleMs = 130_000;
/**
 * Verification shows no progress. It may take this long, because SQLite evaluates arbitrarily slow
 * generated columns, plus the time for the size of the database at the rate below.
 */
export const snapshotCheckMs = 30 * 60_000;
export const snapshotCheckBytesPerSecond = 1 * mib;

/** How long `close` waits for the peer to read pending data. */
export const closeGraceMs = 1000;

/** Barrier entries are tiny, so the frame size alone would allow millions per append. */
export const appendEntriesMax = 65_536;

/** A replaced connection stays open at least this long, for calls that are on their way. */
export const retiredMsMin = 5000;
/** Per peer. When both sides renew, the connection in each direction is replaced twice. */
export const retiredConnectionsMax = 8;
