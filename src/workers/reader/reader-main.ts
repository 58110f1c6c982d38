// A reader process authorizes statements and runs reads for one API server. It holds no durable
// state, so the pool can kill and replace it at any time.

import { ChangeReader, type ChangesRange } from '#db/changes/read-changes.ts';
import type { ContentHash, Reader } from '#db/reader/reader.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { setTempDirectory, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { prepareSpillDirectory } from '#db/storage/database-files.ts';
import { CodedError, toCodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';
import { scheduleCodeCacheWrite } from '#io/code-cache.ts';
import { systemEffects } from '#io/effects.ts';
import { collectGarbage } from '#io/garbage-collector.ts';
import { Channel, type IncomingCall } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#limits.ts';
import type { AuthorizeRequest, SeenSchema } from '#protocol/authorization.ts';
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
export interface ReaderRead {
  readonly render: number;
  readonly rowsMax: number;
  readonly bytesMax: number;
  readonly command: Uint8Array;
}

/** The user and texts of the command, which decide whether it may be batched. */
interface ReadCall extends ReaderRead {
  readonly user: string;
  readonly texts: readonly string[];
}

/** The result of a read. If `intact` is false, the reader must be replaced. */
export interface ReaderRows extends SeenSchema {
  readonly intact: boolean;
  readonly appliedIndex: number;
  readonly microseconds: number;
  readonly error: string;
  readonly json: Buffer;
}

/** What the parent serves. */
export interface ReaderEvents {
  /** A fatal SQLite error, after which the reader exits. */
  failed(reason: string): void;
  /** The read transaction of `hashContent` is open and includes all entries up to this index. */
  snapshotOpen(appliedIndex: number): void;
}

let reader: Reader | undefined;
let changes: ChangeReader | undefined;
let directory = '';
let doubleQuotedStrings = false;
const fastStatements = new FastStatements();

/** The user of the previous read, whose reply may still be buffered. */
let lastUser: string | undefined;

const service = {
  /** The first call. */
  open: (start: ReaderStart): void => {
    scheduleCodeCacheWrite();
    ({ doubleQuotedStrings, directory } = start);
    setTempDirectory(prepareSpillDirectory(directory, systemEffects.files));
    reader = openReader({ dataDirectory: directory, ...systemEffects, collect: collectGarbage });
  },

  /** Authorizes texts that the API server has not cached. See authorization-json.ts. */
  authorize: (json: string): string => {
    const request = JSON.parse(json) as AuthorizeRequest;
    return encodeAuthorizations(database().authorize({ doubleQuotedStrings, ...request }));
  },

  /** Runs a read in one snapshot. */
  read: ({ command, user, render, rowsMax, bytesMax }: ReadCall): ReaderRows => {
    const { texts, statements } = decodeCommand(command);
    const rows = database().read({ texts, statements, render, rowsMax, bytesMax });
    lastUser = user;
    fastStatements.recordRun(texts, rows.microseconds / 1000);
    return { ...rows, intact: database().isIntact() };
  },

  /** Reads captured changes. Null if this node has captured none. */
  changes: (range: ChangesRange) => {
    changes ??= ChangeReader.open(directory, systemEffects.files);
    return changes?.read(range) ?? null;
  },

  /** Hashes all user data in one read transaction. */
  hashContent: (): ContentHash =>
    database().contentHash((appliedIndex) => {
      // The node can resume the writer now, without waiting for the hash.
      parent.snapshotOpen(appliedIndex);
      channel.flush();
    }),
};

export type ReaderService = typeof service;

const database = (): Reader => {
  invariant(reader !== undefined, 'the first call opens the database');
  return reader;
};

/** Whether the replies to earlier jobs may stay buffered while this one runs. */
const mayBatch = (call: IncomingCall<typeof jobs>): boolean => {
  // A fast text may never finish with other parameters, and the request whose reply it delays
  // would be killed in its place. So batch only the reads of one user.
  if (call.method === 'read') {
    return call.request.user === lastUser && fastStatements.includesAll(call.request.texts);
  }
  lastUser = undefined;
  return false;
};

const runBatch = (work: () => void): void => {
  try {
    database().withSharedSnapshot(work);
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
