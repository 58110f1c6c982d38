// Fixed limits, and the defaults of configurable ones. Each name includes its unit.

const kib = 1024;
const mib = 1024 * kib;

/**
 * Largest frame between processes of one node and between nodes: an 8 MiB batch and its envelope.
 */
export const frameBytesMax = 16 * mib;
/** A command, a forwarded request or its response: with any envelope it fits into such a frame. */
export const payloadBytesMax = 15 * mib;
/** Total size of a batch's outcomes, excluding short ones. Any excess is reported as lost. */
export const batchOutcomesBytesMax = 32 * mib;
/** Largest frame to and from writer, readers and API servers: it holds whole results. */
export const resultFrameBytesMax = 96 * mib;

/** Largest frame before the other side is known to be a node of this cluster: a hello is small. */
export const helloBytesMax = 4 * kib;

/** Appended but uncommitted bytes a leader holds before it refuses proposals. */
export const uncommittedBytesMax = 16 * mib;

/** Defaults of `db.readMemoryBytes` and `db.readTempBytes`. */
export const readerResidentBytesMax = 1024 * mib;
export const readerTempBytesMax = 1024 * mib;

/** Frames and bytes on their way to the writer. */
export const writerFramesInFlightMax = 64;
export const writerBytesInFlightMax = 8 * mib;

/** Request bodies and results an API server holds at once. */
export const apiServerInFlightBytesMax = 32 * mib;
export const resultBytesInFlightMax = 32 * mib;

/** Loaded SQL text within both limits is one write request; more runs on a copy of the database. */
export const loadRequestBytesMax = 4 * mib;
export const loadRequestStatementsMax = 20_000;
/** One statement of loaded SQL text: just below the longest string that V8 can hold. */
export const dumpStatementBytesMax = 500 * mib;
/** Deadlines of a load grow with its size, at this rate: 4 s per MiB. */
export const loadBytesPerMsMin = 256;
/** One file of the web console, which an API server keeps in memory; the largest has 10 KiB. */
export const consoleFileBytesMax = 256 * 1024;

/** One request body on /db/ routes (default; `http.limits.bodyBytes`). */
export const bodyBytesMax = 8 * mib;
/** Nesting of a JSON body: a parameter is at depth 3. */
export const jsonDepthMax = 64;
export const statementsMax = 100_000;
/** SQLite's own SQLITE_MAX_VARIABLE_NUMBER. */
export const parametersMax = 32_766;
export const statementBytesMax = payloadBytesMax;

/**
 * A result: an error beyond either, never a cut result (defaults of `db.maxRows`, `db.maxBytes`).
 */
export const rowsMax = 1_000_000;
export const resultBytesMax = 16 * mib;

/** How long one read may run before its reader is killed (default of `db.statementDeadlineMs`). */
export const statementDeadlineMs = 30_000;

/** HTTP: what a connection may cost. */
export const headerBytesMax = 64 * kib;
export const headersMax = 100;
export const headersTimeoutMs = 10_000;
export const requestTimeoutMs = 30_000;
/** Longer than load balancers keep idle connections (60 to 600 s), so that they close first. */
export const keepAliveTimeoutMs = 620_000;
export const connectionsMax = 10_000;
/** Connections to one API server on which no user has authenticated yet. */
export const connectionsUnauthenticatedMax = 2048;

/** TLS: a handshake that is not over by then is closed. */
export const handshakeTimeoutMs = 5000;
/**
 * Extra time for an overdue handshake: after a pause, the peer's response may be waiting unread.
 */
export const handshakeGraceMs = 1000;

/**
 * Retention of idempotency keys, by log time and size; the oldest are evicted first. These limits
 * affect replicated state, so changing one requires a new command format.
 */
export const keptMs = 3_600_000;
export const keptRowsMax = 1_000_000;
/** About 200,000 requests of one statement. */
export const keptBytesMax = 64 * mib;

/** Default of `db.transactionTotalMs`, and the shortest time that an idle libSQL stream is kept. */
export const transactionTotalMs = 120_000;
/**
 * Committed transactions that are remembered, so that a commit may be sent again: for `keptMs` by
 * the time of the log, and so many (about 12 MiB). Part of what a command does: see `keptMs`.
 */
export const endedTransactionsMax = 100_000;

/** How long reads wait for a database file that lacks answered writes, milliseconds. */
export const visibleWaitMs = 5000;

/** How long a new leader's weak reads wait until what it inherited is applied, milliseconds. */
export const takingLeadershipMs = 3000;
