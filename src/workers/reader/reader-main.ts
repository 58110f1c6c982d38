// A reader process authorizes statements and runs reads for one API server. It holds no durable
// state, so the pool can kill and replace it at any time.

import { ChangeReader } from '#db/changes/read-changes.ts';
import type { ContentHash, ReadRequest } from '#db/reader/reader.ts';
import { type ReadChunk, ReaderConnections } from '#db/reader/reader-connections.ts';
import { sqlErrorFrom } from '#db/sqlite/connection.ts';
import { CodedError, toCodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';
import { systemEffects } from '#io/effects.ts';
import { collectGarbage } from '#io/garbage-collector.ts';
import { Channel, type IncomingCall } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { AuthorizeRequest } from '#protocol/authorization.ts';
import type { ChangesRange } from '#protocol/changes.ts';
import type { Sql } from '#protocol/command.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { encodeAuthorizations } from './authorization-json.ts';
import { FastStatements } from './fast-statements.ts';
import { JobRunner } from './job-runner.ts';

/** What a reader needs to open the database. */
export interface ReaderStart {
  readonly directory: string;
  /** `compat.doubleQuotedStrings`. */
  readonly doubleQuotedStrings: boolean;
}

/** A read: statements as an encoded Command. */
export type ReaderRead = Omit<ReadRequest, keyof Sql> & { readonly command: Uint8Array };

/** The snapshot in which a job runs, if that is not a new one. */
export interface JobContext {
  readonly snapshot?: string | undefined;
}

/** See `Job.isSuspect`. */
type ReadCall = ReaderRead & JobContext & { readonly isSuspect?: boolean };

/** A chunk of a read. If `intact` is false, the reader must be replaced. */
export type ReaderRows = ReadChunk & { readonly intact: boolean };

/** The job did not run, because its snapshot has ended. */
export type SnapshotEnded = 'ended';

/** What the parent serves. */
export interface ReaderEvents {
  /** A fatal SQLite error, after which the reader exits. */
  failed(reason: string): void;
  /** The read transaction of `hashContent` is open and includes all entries up to this index. */
  snapshotOpen(appliedIndex: number): void;
}

let connections: ReaderConnections | undefined;
let changes: ChangeReader | undefined;
let directory = '';
let doubleQuotedStrings = false;
const fastStatements = new FastStatements();

/** The reply to the previous job may stay buffered. */
let isInBatch = false;

const withState = (chunk: ReadChunk | undefined): ReaderRows | SnapshotEnded =>
  chunk === undefined ? 'ended' : { ...chunk, intact: database().isIntact };

const service = {
  /** The first call. */
  open: (start: ReaderStart): void => {
    ({ doubleQuotedStrings, directory } = start);
    connections = new ReaderConnections({
      dataDirectory: directory,
      ...systemEffects,
      collect: collectGarbage,
    });
  },

  /** Authorizes texts that the API server has not cached. See authorization-json.ts. */
  authorize: ({ snapshot, json }: JobContext & { readonly json: string }) => {
    const request = { doubleQuotedStrings, ...(JSON.parse(json) as AuthorizeRequest) };
    const reply = database().find(snapshot)?.authorize(request);
    return reply === undefined ? 'ended' : encodeAuthorizations(reply);
  },

  /** Runs a read in one snapshot, up to its first chunk. */
  read: (call: ReadCall) => {
    const { render, rowsMax, bytesMax, beginsTransaction = false, isSuspect = false } = call;
    const { texts, statements } = commandOf(call);
    const request = { texts, statements, render, rowsMax, bytesMax, beginsTransaction };
    const chunk = database().read(request, call.snapshot);
    isInBatch = !isSuspect;
    fastStatements.recordRun(texts, (chunk?.microseconds ?? 0) / 1000);
    return withState(chunk);
  },

  readMore: ({ snapshot }: { readonly snapshot: string }) =>
    withState(database().readMore(snapshot)),

  release: (snapshot: string) => database().release(snapshot),

  /** Reads captured changes. Null if this node has captured none. */
  changes: (range: ChangesRange) => {
    changes ??= ChangeReader.open(directory, systemEffects.files);
    return changes?.read(range) ?? null;
  },

  /** Hashes all user data in one read transaction. */
  hashContent: (): ContentHash =>
    database().free.contentHash((appliedIndex) => {
      // The node can resume the writer now, without waiting for the hash.
      parent.snapshotOpen(appliedIndex);
      channel.flush();
    }),
};

export type ReaderService = typeof service;

const database = (): ReaderConnections => {
  invariant(connections !== undefined, 'the first call opens the database');
  return connections;
};

/** `mayBatch` needs the texts of a read just before it runs. */
const commandOf = (call: ReadCall & { decoded?: Sql }): Sql => {
  call.decoded ??= decodeCommand(call.command);
  return call.decoded;
};

/** Whether the replies to earlier jobs may stay buffered while this one runs. */
const mayBatch = (call: IncomingCall<typeof jobs>): boolean => {
  if (call.method === 'read' && call.request.isSuspect !== true)
    return isInBatch && fastStatements.includesAll(commandOf(call.request).texts);
  isInBatch = false;
  return false;
};

const runBatch = (work: () => void): void => {
  try {
    database().free.withSharedSnapshot(work);
  } catch (error) {
    const sqlError = sqlErrorFrom(error instanceof CodedError ? error.cause : error);
    if (sqlError !== undefined) parent.failed(`${sqlError.message} (${sqlError.code})`);
    channel.flush();
    throw error;
  }
  // Send the replies before garbage collection.
  channel.flush();
  database().collectGarbage();
};

const channel: Channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onBatchEnd: () => runner.run(),
  onClose: () => exitNow(0),
});
const parent = channel.notifier<ReaderEvents>();
const runner = new JobRunner(channel, runBatch);

const { open, hashContent, ...jobs } = service;
channel.serve({ open, hashContent }, { errorOf: toCodedError });
channel.serve(jobs, {
  schedule: (call) => runner.enqueue(() => mayBatch(call), call.run),
  // A job that throws ends the process, and the pool replaces it.
  errorOf: (error) => {
    throw error;
  },
});
