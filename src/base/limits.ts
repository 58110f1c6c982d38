// Fixed limits, and the defaults of configurable ones. Each name includes its unit.

const kib = 1024;
const mib = 1024 * kib;

/** Largest frame between processes or nodes: an 8 MiB batch and its envelope. */
export const frameBytesMax = 16 * mib;
/** Largest command, forwarded request or response. Leaves space in a frame for the envelope. */
export const payloadBytesMax = 15 * mib;
/** Total size of a batch's outcomes, excluding short ones. Any excess is reported as lost. */
export const batchOutcomesBytesMax = 32 * mib;
/** Largest frame to and from writer, readers and API servers: it holds whole results. */
export const resultFrameBytesMax = 96 * mib;
/** Values in one message from a child. Decoded, each takes up to about 60 bytes. */
export const messageValuesMax = 4_000_000;
/** While a child has this much to read, its parent holds back replies, and takes no calls. */
export const backpressureBytes = 16 * mib;
/** What a child may leave unread. Backpressure keeps an honest one far below this. */
export const unreadRepliesBytesMax = 4 * resultFrameBytesMax;

/** Largest frame accepted before the peer is known to belong to this cluster. */
export const helloBytesMax = 16 * kib;

/** Appended but uncommitted bytes a leader holds before it refuses proposals. */
export const uncommittedBytesMax = 16 * mib;

/** Defaults of `db.readMemoryBytes` and `db.readTempBytes`. */
export const readerResidentBytesMax = 1024 * mib;
export const readerTempBytesMax = 1024 * mib;

/** Readers of one API server, if the memory budget allows. */
export const readerProcessesMax = 128;

/** Frames and bytes in flight to the writer. */
export const writerFramesInFlightMax = 64;
export const writerBytesInFlightMax = 8 * mib;

/** The largest memory account of an API server. More would not fit V8's heap once it is parsed. */
export const accountBytesMax = 128 * mib;

/** Loaded SQL text within both limits is sent as it is. They also bound a longer one's texts. */
export const loadRequestBytesMax = 4 * mib;
export const loadRequestStatementsMax = 20_000;
/**
 * Text with more changes of the schema runs on a copy. In the writer, their time grows with the
 * square of their number, and twice as many would exceed `db.schemaTimeoutMs`.
 */
export const loadSchemaChangesMax = 4000;
/** One statement of loaded SQL text: just below the longest string that V8 can hold. */
export const dumpStatementBytesMax = 500 * mib;
/** Deadlines of a load grow with its size, at this rate: 4 s per MiB. */
export const loadBytesPerMsMin = 256;
/** One file of the web console, which an API server keeps in memory. */
export const consoleFileBytesMax = 2 * 1024 * 1024;

/** One request body on /db/ routes (default; `http.limits.bodyBytes`). */
export const bodyBytesMax = 8 * mib;
/** Nesting of a JSON body: a parameter is at depth 3. */
export const jsonDepthMax = 64;
/** Statements in a request. It grows in proportion if `http.limits.bodyBytes` is raised. */
export const statementsMax = 100_000;
/** Statements in a command or a forwarded request, whose results must fit a frame too. */
export const commandStatementsMax = 250_000;
/** SQLite's own SQLITE_MAX_VARIABLE_NUMBER. */
export const parametersMax = 32_766;
export const statementBytesMax = 15 * mib;

/** Defaults of `db.maxRows` and `db.maxBytes`. A larger result fails and is never truncated. */
export const rowsMax = 1_000_000;
export const resultBytesMax = 256 * mib;
/** The results of one request to the writer, and one row of a read. Neither can be streamed. */
export const writerResultBytesMax = 16 * mib;
export const rowBytesMax = 30 * mib;

/** A result up to this size is sent in one piece. A larger one is streamed. */
export const firstChunkBytes = 1 * mib;
/** The later chunks of a streamed result, which end after the row that reaches this size. */
export const laterChunkBytes = 256 * kib;
/** A streamed result is ended when its next chunk has not been asked for in this time. */
export const resultIdleMs = 60_000;

/** Defaults of `db.maxSnapshots` and `db.maxSnapshotUsers`. */
export const snapshotsPerUserMax = 128;
export const snapshotUsersMax = 16;

/** How long one read may run before its reader is killed (default of `db.statementDeadlineMs`). */
export const statementDeadlineMs = 30_000;

/** Limits per HTTP connection. */
export const headerBytesMax = 64 * kib;
export const headersMax = 100;
export const headersTimeoutMs = 10_000;
export const requestTimeoutMs = 30_000;
/** Longer than load balancers keep idle connections (60 to 600 s), so that they close first. */
export const keepAliveTimeoutMs = 620_000;
/** TCP keepalive begins after this much silence. A NAT may forget a connection in four minutes. */
export const tcpKeepAliveMs = 60_000;
/**
 * The idle timeout that the header Keep-Alive tells clients. It is below `tcpKeepAliveMs`, because
 * a frozen client answers no TCP probe and loses its connection. When it wakes up, it must already
 * regard that connection as expired.
 */
export const keepAliveAdvertisedMs = 30_000;
export const connectionsMax = 10_000;
/** Connections to one API server on which no user has authenticated yet. */
export const connectionsUnauthenticatedMax = 2048;

/** Default of `tls.chainBytes`. Three RSA 4096 certificates have about 5 KiB. */
export const chainBytesMax = 16 * kib;
/** Certificates that the other end of a TLS connection may present. */
export const chainLengthMax = 8;
/** What a client may send before the server's first reply. Browsers send about 2 KiB. */
export const clientHelloBytesMax = 16 * kib;
/**
 * What the other end may send besides `tls.chainBytes`: between nodes until it is verified,
 * and at the API until its handshake ends. It leaves room for two ClientHellos and a join request.
 */
export const unauthenticatedBytesMax = 48 * kib;

/** Time allowed for a TLS handshake. */
export const handshakeTimeoutMs = 5000;
/** Extra time for an overdue handshake: after a pause, the response may be waiting unread. */
export const handshakeGraceMs = 1000;

/**
 * Retention of idempotency keys and transaction IDs: an hour of cluster time, or a user's last
 * 200,000. These limits affect replicated state, so changing one requires a new command format.
 */
export const idempotencyRetentionMs = 3_600_000;
export const idempotencyKeysPerUserMax = 200_000;
/** Beyond this a user's oldest keys lose their results. A request of one statement counts 128. */
export const idempotencyResultBytesPerUserMax = 32 * mib;
/** The results kept for a repeatable libSQL write, besides 96 bytes for each statement. */
export const repeatableResultBytesMax = 16 * kib;

/** Default of `db.transactionTotalMs`, and the shortest time that an idle libSQL stream is kept. */
export const transactionTotalMs = 120_000;

/** How long a read waits for acknowledged writes to become visible in the database file. */
export const visibleWaitMs = 5000;

/**
 * The largest statement that waits for the writer together with its BEGIN. The write queue does not
 * count these bytes. One more call means little to a larger statement.
 */
export const firstStepBytesMax = 8 * 1024;

/** Open concurrent transactions. BEGIN is refused beyond these, unless the user has very few. */
export const concurrentTransactionsPerUserMax = 1024;
export const concurrentTransactionsMax = 4096;
/** What the leader keeps to replay them. A step beyond one of these takes the writer instead. */
export const replayedStepsMax = 100;
export const replayedBytesPerTransactionMax = 512 * kib;
export const replayedBytesPerUserMax = 8192 * kib;
export const replayedBytesMax = 16_384 * kib;
