// Every bound that is not a setting, with its unit in the name and its reason beside it. Bounds
// that an operator can set have their default here and their key in the configuration table.

const kib = 1024;
const mib = 1024 * kib;

/**
 * Largest frame between processes of one node and between nodes: an 8 MiB batch and its envelope.
 */
export const frameBytesMax = 16 * mib;
/** A command, a forwarded request or its answer: with any envelope it fits into such a frame. */
export const carriedBytesMax = 15 * mib;
/** Outcomes of one batch together, short ones aside; beyond it they are told as lost. */
export const batchOutcomesBytesMax = 32 * mib;
/** Largest frame to and from writer, readers and fronts: it holds whole results. */
export const resultFrameBytesMax = 96 * mib;

/** Largest frame before the other side is known to be a node of this cluster: a hello is small. */
export const helloBytesMax = 4 * kib;

/** Proposals waiting for the log in the node: beyond it `queue_full`, nothing applied. */
export const proposalQueueBytesMax = 8 * mib;
export const proposalQueueCommandsMax = 4096;

/** Appended but uncommitted bytes a leader holds before it refuses proposals. */
export const uncommittedBytesMax = 16 * mib;

/** In the log but not yet applied: beyond either the leader takes no proposals. */
export const unappliedBytesMax = 64 * mib;
export const unappliedEntriesMax = 10_000;

/** Memory of a reader's process: beyond it the read that it is at is killed. */
export const readerResidentBytesMax = 1024 * mib;

/** Frames and bytes on their way to the writer. */
export const writerFramesInFlightMax = 64;
export const writerBytesInFlightMax = 8 * mib;

/**
 * How many times as long as before a request may make what is stored, feeding on what it has
 * written itself, without being tried out first.
 */
export const growthMax = 16;

/** The same of all such requests that are on their way at once: sixteen bulks of a hundred fit. */
export const storedWritesUnderWayMax = 2000;

/** Request bodies and results a front holds at once. */
export const frontInFlightBytesMax = 32 * mib;
export const resultBytesInFlightMax = 32 * mib;

/** Loaded SQL text within both limits is one write request; more runs on a copy of the database. */
export const loadRequestBytesMax = 4 * mib;
export const loadRequestStatementsMax = 20_000;
/** One statement of loaded SQL text: just below the longest string that V8 can hold. */
export const dumpStatementBytesMax = 500 * mib;
/** Deadlines of a load grow with its size, at this rate: 4 s per MiB. */
export const loadBytesPerMsMin = 256;
/** One file of the web console, which a front keeps in memory; the largest has 10 KiB. */
export const consoleFileBytesMax = 256 * 1024;

/** One request body on /db/ routes (default; `http.limits.bodyBytes`). */
export const bodyBytesMax = 1 * mib;
/** Nesting of a JSON body: a parameter is at depth 3. */
export const jsonDepthMax = 64;
export const statementsMax = 10_000;
/** SQLite's own SQLITE_MAX_VARIABLE_NUMBER. */
export const parametersMax = 32_766;
export const statementBytesMax = carriedBytesMax;

/**
 * A result: an error beyond either, never a cut result (defaults of `db.rowsMax`, `db.bytesMax`).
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
 * One that is overdue has so much longer: when this process stood still, the other side's answer is
 * there already and was not read.
 */
export const handshakeGraceMs = 1000;

/**
 * What is remembered of requests under an idempotency key: for an hour by the time of the log, and
 * at most so much; then the oldest go. Part of what a command does: changing one needs a new format
 * of commands, or replicas of two versions would differ.
 */
export const keptMs = 3_600_000;
export const keptRowsMax = 1_000_000;
/** About 200,000 requests of one statement. */
export const keptBytesMax = 64 * mib;

/**
 * Interactive transactions. One holds no lock and blocks nobody, so it may stay open while a person
 * or a slow client thinks; what it costs is memory of the leader and the work to run it again.
 */
export const transactionIdleMs = 30_000;
export const transactionTotalMs = 120_000;
export const transactionStatementsMax = 100;
/** Time of the leader's writer that all statements of one may take, each time they are run. */
export const transactionWriterMs = 250;
/** A run that takes longer ends the writer's process: nothing else stops a statement. */
export const transactionRunMs = 500;
/** Share of the writer's time, in hundredths, and of its own time that may be used at once. */
export const transactionSharePercent = 30;
export const transactionBurstMs = 250;
/** Open at once: of one user, and at a leader. */
export const transactionsPerUserMax = 64;
export const transactionsMax = 256;
/** Encoded statements of one, and of all; they are run again and become one entry of the log. */
export const transactionBytesMax = mib;
export const transactionsBytesMax = 32 * mib;
/** Results of one request in a transaction. */
export const transactionResultBytesMax = mib;
/** Requests whose failure its client saw; each is tried again at the commit. */
export const transactionFailuresMax = 10;
/** How long a commit may hold up proposals before it gives way; it may be sent again. */
export const transactionHoldMs = 1000;
/**
 * A writer that hangs, in its disk for instance, is noticed only by entries that wait for it: so
 * long may a trial that it does not answer keep them from the log.
 */
export const writerSilenceMs = 5000;
/** Runs and commits that wait for a turn at a leader; and how long, less than a front waits. */
export const transactionTurnsMax = 256;
export const transactionTurnMs = 10_000;
/**
 * An exclusive turn: whoever met so many conflicts opens a transaction during which nobody else
 * writes. All writes of the cluster wait for it, so it is short, and turns have no more than their
 * share of the time, in hundredths.
 */
export const exclusiveConflictsMin = 2;
export const exclusiveIdleMs = 1000;
export const exclusiveTotalMs = 5000;
export const exclusiveSharePercent = 30;
/** Openings that wait for such a turn, of one user and in all; and how long they do. */
export const exclusivePerUserMax = 64;
export const exclusiveWaitingMax = 256;
export const exclusiveWaitMs = 10_000;
/** Transactions that ended in conflict and are remembered for whoever begins one anew. */
export const conflictsMax = 4096;
/**
 * Committed transactions that are remembered, so that a commit may be sent again: for `keptMs` by
 * the time of the log, and so many (about 12 MiB). Part of what a command does: see `keptMs`.
 */
export const endedTransactionsMax = 100_000;

/** Entries that are answered before SQLite commits them: what a crash has applied anew. */
export const groupEntriesMax = 512;

/** The writer's work on them, milliseconds: their COMMIT, for which a read waits, grows with it. */
export const groupWorkMsMax = 10;

/** They are committed this often whatever happens, milliseconds. */
export const groupCommitEveryMs = 250;

/** Commits are grouped behind so many batches without a read: where reads come, none waits. */
export const unreadBatchesMax = 8;

/** How long reads wait for a database file that lacks answered writes, milliseconds. */
export const visibleWaitMs = 5000;

/** How long a new leader's weak reads wait until what it inherited is applied, milliseconds. */
export const takingOfficeMs = 3000;
