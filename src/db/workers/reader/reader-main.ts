// A reader process authorizes statements and runs reads for one API server. It holds no durable
// state, so the pool can kill and replace it at any time.

import { CodedError, toCodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import { systemEffects } from '#base/io/effects.ts';
import { Leftovers } from '#base/io/garbage-collector.ts';
import { Channel, type IncomingCall } from '#base/ipc/channel.ts';
import { pipeToParent } from '#base/ipc/child.ts';
import { exitNow } from '#base/ipc/lifecycle.ts';
import { isMessageTooLarge } from '#base/ipc/message-codec.ts';
import { resultFrameBytesMax } from '#base/limits.ts';
import { ChangeReader } from '#db/changes/read-changes.ts';
import { findDamagedTables } from '#db/reader/damaged-tables.ts';
import { type ReadChunk, ReaderConnections } from '#db/reader/reader-connections.ts';
import type { ContentHash, ReaderRows } from '#db/reader/reply-schemas.ts';
import type { ReadRequest, SchemaEvents } from '#db/reader/sqlite-reader.ts';
import { sqlErrorFrom, useSqlite } from '#db/sqlite/connection.ts';
import { useStoredSqlite } from '#db/storage/stored-sqlite.ts';
import type { DoubleQuotedStrings } from '#protocol/authorization.ts';
import type { ChangesRange } from '#protocol/changes.ts';
import type { Sql } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import {
  decodeAuthorizeRequest,
  encodeAuthorizations,
  type encodeAuthorizeRequest,
} from './authorization-json.ts';
import { FastStatements } from './fast-statements.ts';
import { JobRunner } from './job-runner.ts';

/** What a reader needs to open the database. */
export interface ReaderStart {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings?: DoubleQuotedStrings;
  /** Load the schema for the authorizer at once, instead of when a job needs it. */
  readonly loadsSchema?: boolean;
  /** The version of SQLite to run, instead of the one that the database names. */
  readonly sqlite?: string | undefined;
}

/** A read: statements as an encoded Command. */
export type ReaderRead = Omit<ReadRequest, keyof Sql> & { readonly command: Uint8Array };

/** A job of the pool. The reply is `declined` if it cannot run on this reader. */
export interface JobCall<Request> {
  /** `PoolUser.id`. */
  readonly user: number;
  /** The snapshot in which it runs. Empty for a new one. */
  readonly snapshot: string;
  /**
   * The job may have ended an earlier reader. Its reply is never buffered with others, so that the
   * pool knows which job was running if that happens again.
   */
  isSuspect: boolean;
  readonly request: Request;
}

export type JobMethod = Exclude<keyof typeof jobs, 'release'>;

/** What the parent serves. */
export interface ReaderEvents extends SchemaEvents {
  /** A fatal SQLite error, after which the reader exits. */
  failed(reason: string): void;
  /** The read transaction of `hashContent` is open and includes all entries up to this index. */
  snapshotOpen(appliedIndex: number): void;
}

let connections: ReaderConnections | undefined;
let changes: ChangeReader | undefined;
let directory = '';
let doubleQuotedStrings: DoubleQuotedStrings = false;
const fastStatements = new FastStatements();

/** The user of the previous job, if its reply may stay buffered. */
let batchUser: number | undefined;
/** The user who owns the open snapshots. While there are none, the user of the latest job. */
let holder = 0;

/**
 * Whether a job may run here. Killing a runaway query ends all snapshots of its reader, so one user
 * could end another's transactions if they shared it. The pool avoids that, but it may have sent
 * other users' jobs before it learned of the first snapshot.
 */
const admits = ({ user, snapshot }: JobCall<unknown>): boolean => {
  if (!database().holdsSnapshots) holder = user;
  return user === holder || snapshot !== '';
};

/** There is no chunk if the snapshot has ended. Unless `intact`, the pool replaces this reader. */
const replyWith = (chunk: ReadChunk | undefined): ReaderRows | 'declined' =>
  chunk === undefined ? 'declined' : { ...chunk, intact: database().isIntact };

/** The pool must learn of these at once, and the process is about to block. */
const schemaEvents: SchemaEvents = {
  loadingSchema: () => {
    parent.loadingSchema();
    channel.flush();
  },
  schemaLoaded: (objects) => {
    parent.schemaLoaded(objects);
    channel.flush();
  },
};

const service = {
  /** The first call. */
  open: (start: ReaderStart): void => {
    ({ doubleQuotedStrings = false, directory } = start);
    if (start.sqlite === undefined) useStoredSqlite(directory, systemEffects.files);
    else useSqlite(start.sqlite);
    connections = new ReaderConnections({
      dataDirectory: directory,
      schemaEvents,
      ...systemEffects,
    });
    if (start.loadsSchema === true) connections.free.authorize({ texts: [] });
  },

  /** Authorizes texts that the API server has not cached. See authorization-json.ts. */
  authorize: (call: JobCall<ReturnType<typeof encodeAuthorizeRequest>>) => {
    if (!admits(call)) return 'declined';
    const request = { ...decodeAuthorizeRequest(call.request.bytes) };
    request.doubleQuotedStrings ??= doubleQuotedStrings;
    const reply = database()
      .find(call.snapshot || undefined)
      ?.authorize(request);
    return reply === undefined ? 'declined' : encodeAuthorizations(reply);
  },

  /** Runs a read in one snapshot, up to its first chunk. */
  read: (call: JobCall<ReaderRead>) => {
    if (!admits(call)) return 'declined';
    const { render, rowsMax, bytesMax, beginsTransaction = false } = call.request;
    const { texts, statements } = commandOf(call.request);
    const request = { texts, statements, render, rowsMax, bytesMax, beginsTransaction };
    const chunk = database().read(request, call.snapshot || undefined);
    batchUser = call.isSuspect ? undefined : call.user;
    fastStatements.recordRun(texts, (chunk?.microseconds ?? 0) / 1000);
    return replyWith(chunk);
  },

  /** Returns the next chunk of the unfinished result in a snapshot. */
  readMore: ({ snapshot }: JobCall<null>) => replyWith(database().readMore(snapshot)),

  release: (snapshot: string) => database().release(snapshot),

  /** Reads captured changes. Null if this node has captured none. */
  changes: (call: JobCall<ChangesRange>) => {
    if (!admits(call)) return 'declined';
    changes ??= ChangeReader.open(directory, systemEffects.files);
    return changes?.read(call.request) ?? null;
  },

  /** The node is near its memory budget. */
  freeGarbage: (): void => void leftovers.freeAll(),

  /** Hashes all user data in one read transaction. */
  hashContent: (): ContentHash =>
    database().free.contentHash((appliedIndex) => {
      // The node can resume the writer now, without waiting for the hash.
      parent.snapshotOpen(appliedIndex);
      channel.flush();
    }),

  /** For a content check, after `hashContent`. */
  checkIndexes: () => findDamagedTables(directory, systemEffects.files),
};

export type ReaderService = typeof service;

const database = (): ReaderConnections => {
  invariant(connections !== undefined, 'the first call opens the database');
  return connections;
};

/** Keeps the decoded command in the call, or `mayBatch` and `read` would each decode it. */
const commandOf = (call: ReaderRead & { decoded?: Sql }): Sql => {
  call.decoded ??= decodeCommand(call.command);
  return call.decoded;
};

/**
 * Whether the replies to earlier jobs may stay buffered while this one runs, which saves a write to
 * the pipe for each. If this job hangs or crashes, the pool blames the oldest job without a reply.
 * So only replies to the same user stay buffered, and only during SQL that has been fast so far.
 */
const mayBatch = ({ method, request: call }: IncomingCall<typeof jobs>): boolean => {
  if (method === 'read' && !call.isSuspect && call.user === batchUser)
    return fastStatements.includesAll(commandOf(call.request).texts);
  batchUser = undefined;
  return false;
};

/**
 * Runs jobs in one read transaction. All of them arrived before it began, so none can miss a write
 * that was acknowledged before it was sent.
 */
const runBatch = (work: () => void): void => {
  try {
    database().free.withSharedSnapshot(work);
  } catch (error) {
    // The exception ends this process, so first send the reason and the finished replies.
    const sqlError = sqlErrorFrom(error instanceof CodedError ? error.cause : error);
    if (sqlError !== undefined) parent.failed(`${sqlError.message} (${sqlError.code})`);
    channel.flush();
    throw error;
  }
  channel.flush();
  if (leftovers.areLarge()) void leftovers.free();
};

const leftovers = new Leftovers(() => database().emptyCaches());

const channel: Channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onBatchEnd: () => runner.run(),
  onClose: () => exitNow(0),
});
const parent = channel.notifier<ReaderEvents>();
const runner = new JobRunner(channel, runBatch);

const { open, hashContent, checkIndexes, freeGarbage, ...jobs } = service;
channel.serve({ open, hashContent, checkIndexes, freeGarbage }, { errorOf: toCodedError });
channel.serve(jobs, {
  schedule: (call) => runner.enqueue(() => mayBatch(call), call.run),
  errorOf: (error) => {
    if (isMessageTooLarge(error)) return error;
    // Any other error ends the process, and the pool replaces it.
    throw error;
  },
});
