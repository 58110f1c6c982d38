// A reader process authorizes statements and runs reads for one API server. It holds no durable
// state, so the pool can kill and replace it at any time.

import { ChangeReader } from '#db/changes/read-changes.ts';
import type { Reader } from '#db/reader/reader.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { setTempDirectory, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { prepareSpillDirectory } from '#db/storage/database-files.ts';
import { CodedError } from '#errors.ts';
import { scheduleCodeCacheWrite } from '#io/code-cache.ts';
import { systemEffects } from '#io/effects.ts';
import { collectGarbage } from '#io/garbage-collector.ts';
import { Channel } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#limits.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { FastStatements } from './fast-statements.ts';
import { JobRunner } from './job-runner.ts';
import {
  authorizeTexts,
  hashContent,
  readChanges,
  readerFailed,
  runRead,
  snapshotOpen,
  startReader,
} from './reader-rpc.ts';

let reader: Reader | undefined;
let changes: ChangeReader | undefined;
let directory = '';
let doubleQuotedStrings = false;
const fastStatements = new FastStatements();

/** The user of the previous read, whose reply may still be buffered. */
let lastUser: string | undefined;

const runBatch = (work: () => void): void => {
  try {
    if (reader === undefined) work();
    else reader.withSharedSnapshot(work);
  } catch (error) {
    const sqlError = sqlErrorFrom(error instanceof CodedError ? error.cause : error);
    if (sqlError !== undefined)
      channel.notify(readerFailed, `${sqlError.message} (${sqlError.code})`);
    channel.flush();
    throw error;
  }
  // Send the replies before garbage collection.
  channel.flush();
  reader?.collectGarbage();
};

const channel: Channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onBatchEnd: () => runner.run(),
  onClose: () => exitNow(0),
});
const runner = new JobRunner(channel, runBatch);

/** Jobs other than reads are never batched with their neighbours. */
const neverBatch = (): boolean => {
  lastUser = undefined;
  return false;
};

channel.serve(startReader, (start, reply) => {
  scheduleCodeCacheWrite();
  try {
    ({ doubleQuotedStrings, directory } = start);
    setTempDirectory(prepareSpillDirectory(directory, systemEffects.files));
    reader = openReader({
      dataDirectory: start.directory,
      ...systemEffects,
      collect: collectGarbage,
    });
    reply({ error: '' });
  } catch (error) {
    reply({ error: error instanceof Error ? error.message : String(error) });
  }
});

channel.serve(authorizeTexts, (request, reply) => {
  // These texts are new, so their cost is unknown.
  runner.enqueue(neverBatch, () => {
    if (reader !== undefined) reply(reader.authorize({ doubleQuotedStrings, ...request }));
  });
});

channel.serve(runRead, (request, reply) => {
  const { texts, statements, transaction, user } = decodeCommand(request.command);
  const { render, rowsMax, bytesMax } = request;
  const read = { texts, statements, transaction, render, rowsMax, bytesMax };
  runner.enqueue(
    // A fast text may never finish with other parameters, and the request whose reply it delays
    // would be killed in its place. So batch only the reads of one user.
    () => user === lastUser && fastStatements.includesAll(texts),
    () => {
      if (reader === undefined) return;
      lastUser = user;
      const rows = reader.read(read);
      fastStatements.recordRun(texts, rows.microseconds / 1000);
      reply({
        intact: reader.isIntact(),
        appliedIndex: rows.appliedIndex,
        schemaIndex: rows.schemaIndex,
        microseconds: rows.microseconds,
        error: rows.error,
        json: rows.json,
      });
    },
  );
});

channel.serve(readChanges, (range, reply) => {
  runner.enqueue(neverBatch, () => {
    changes ??= ChangeReader.open(directory, systemEffects.files);
    reply(changes?.read(range) ?? null);
  });
});

channel.serve(hashContent, (_request, reply) => {
  try {
    const content = reader?.contentHash((appliedIndex) => {
      // The node can resume the writer now, without waiting for the hash.
      channel.notify(snapshotOpen, { appliedIndex });
      channel.flush();
    });
    if (content !== undefined) reply({ kind: 'content', content });
  } catch (error) {
    reply({ kind: 'failed', reason: error instanceof Error ? error.message : String(error) });
  }
});
