// The writer process: opens the database, serves the node's messages in order, and exits when the
// pipe closes. The node starts a spare one ahead of time, which opens nothing until it is told to.

import { setTempDirectory, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import {
  generationsDirectory,
  prepareSpillDirectory,
  readCurrent,
} from '#db/storage/database-files.ts';
import { checkpointRetryMs } from '#db/storage/write-ahead-log.ts';
import { openWriter, type WriterOptions } from '#db/writer/open-writer.ts';
import type { AppliedBatch, Writer } from '#db/writer/writer.ts';
import { CodedError } from '#errors.ts';
import { scheduleCodeCacheWrite } from '#io/code-cache.ts';
import { systemEffects } from '#io/effects.ts';
import { isDiskFull, systemErrorText } from '#io/file-system.ts';
import { collectGarbage, shrinkHeapWhenIdle } from '#io/garbage-collector.ts';
import { Channel, type Method } from '#ipc/channel.ts';
import { pipeToParent } from '#ipc/child.ts';
import { exitNow } from '#ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#limits.ts';
import { ProcessMetrics } from '#telemetry/process-metrics.ts';
import { createBackgroundCheckpointer } from './background-checkpoint.ts';
import { captureSamples, maintenanceSamples, WriterMetrics } from './writer-metrics.ts';
import {
  applyEntries,
  beginHeld,
  captureFailed,
  changesSent,
  commitBatch,
  createStartReply,
  executeBatch,
  finishHeld,
  getDurableIndex,
  getEngine,
  getReusableBytes,
  getUsedBytes,
  reapDirectory,
  removeLeftovers,
  rollbackBatch,
  startWriter,
  stepHeld,
  stopWriter,
  type WriterFailure,
  type WriterStart,
  writerFailed,
  writerSamples,
} from './writer-rpc.ts';

let writer: Writer | undefined;
let appliedIndex = 0;

const nowMs = (): number => systemEffects.clock.monotonicMs();
const metrics = new WriterMetrics(nowMs);
const processMetrics = new ProcessMetrics('writer', systemEffects.files, nowMs);

const maintain = (): void => {
  // Send replies first, so that no client waits for the checkpoint.
  channel.flush();
  withFaultHandling(() => {
    if (writer !== undefined) metrics.maintain(writer);
  });
};
// Reads that blocked a checkpoint may finish while no writes arrive.
setInterval(maintain, checkpointRetryMs).unref();

const channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onBatchEnd: () => channel.flush(),
  onClose: () => {
    writer?.close();
    exitNow(0);
  },
});

const diskHint = 'check the kernel log and the health of the disk';

/** Converts a system call error. Undefined for any other error. */
const diskFailureFrom = (error: unknown): WriterFailure | undefined => {
  if (!(error instanceof Error && 'syscall' in error)) return undefined;
  return {
    code: isDiskFull(error) ? 'disk_full' : 'storage_failed',
    message: `the disk of the database reported an error: ${systemErrorText(error)}`,
    hint: diskHint,
  };
};

const failureFrom = (error: unknown): WriterFailure => {
  const sqlError = sqlErrorFrom(error);
  if (sqlError !== undefined && isMachineError(sqlError.code)) {
    return failureFrom(machineFault('the database cannot be written', sqlError));
  }
  if (error instanceof CodedError) {
    return { code: error.code, message: error.message, hint: error.details.hint ?? '' };
  }
  const diskFailure = diskFailureFrom(error);
  if (diskFailure !== undefined) return diskFailure;
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { code: 'internal', message, hint: '' };
};

let isFailed = false;

/**
 * Reports any error to the node and exits. Later messages are ignored, because they depend on the
 * work that failed.
 */
const withFaultHandling = (work: () => void): void => {
  if (isFailed) return;
  try {
    work();
  } catch (error) {
    isFailed = true;
    channel.notify(writerFailed, failureFrom(error));
    channel.flush();
    setImmediate(() => exitNow(1));
  }
};

const captureOptions = ({ changeBytes }: WriterStart): Pick<WriterOptions, 'changes'> => {
  if (changeBytes === 0) return {};
  const onProblem = (error: unknown): void => {
    channel.notify(captureFailed, {
      reason: error instanceof Error ? error.message : String(error),
    });
  };
  return { changes: { retainedBytes: changeBytes, onProblem } };
};

channel.serve(startWriter, (start, reply) => {
  scheduleCodeCacheWrite();
  shrinkHeapWhenIdle();
  try {
    setTempDirectory(prepareSpillDirectory(start.directory, systemEffects.files));
    const opened = openWriter({
      dataDirectory: start.directory,
      cluster: start.cluster,
      foreignKeys: start.foreignKeys,
      checkpointer: createBackgroundCheckpointer,
      collect: collectGarbage,
      ...start.resultLimits,
      ...captureOptions(start),
      ...(start.generation === undefined ? {} : { generation: start.generation }),
      ...systemEffects,
    });
    writer = opened;
    appliedIndex = opened.state.appliedIndex;
    reply(
      createStartReply(
        opened,
        readCurrent(generationsDirectory(start.directory), systemEffects.files),
      ),
    );
  } catch (error) {
    const coded = error instanceof CodedError ? error : undefined;
    reply({
      kind: 'failed',
      code: coded?.code ?? 'storage_failed',
      message: error instanceof Error ? error.message : String(error),
      hint: coded?.details.hint ?? '',
      ...diskFailureFrom(error),
    });
  }
  channel.flush();
});

/** Serves a method on the open database. `afterReply` runs after the reply. */
const serve = <Request, Reply>(
  method: Method<Request, Reply>,
  work: (database: Writer, request: Request) => Reply,
  afterReply?: () => void,
): void => {
  channel.serve(method, (request, reply) => {
    withFaultHandling(() => {
      // Earlier replies must not wait for this work, which may never end.
      channel.flush();
      if (writer !== undefined) reply(work(writer, request));
    });
    afterReply?.();
  });
};

const commit = (work: () => AppliedBatch): AppliedBatch => {
  const batch = metrics.commit(appliedIndex, work);
  appliedIndex = batch.appliedIndex;
  return batch;
};

serve(applyEntries, (database, entries) => commit(() => database.apply(entries)), maintain);

serve(executeBatch, (database, batch) => metrics.execute(() => database.execute(batch)));

// On a busy leader this is the only moment without an open transaction, as a checkpoint requires.
serve(commitBatch, (database) => commit(() => database.commit()), maintain);
channel.on(rollbackBatch, () => withFaultHandling(() => writer?.rollback()));

channel.on(beginHeld, (begin) => withFaultHandling(() => writer?.beginHeld(begin)));
serve(stepHeld, (database, step) => database.stepHeld(step));
serve(finishHeld, (database, finish) => database.finishHeld(finish));

channel.on(changesSent, ({ index }) => withFaultHandling(() => writer?.noteHighWater(index)));
serve(getDurableIndex, (database) => ({ index: database.durableIndex() }));
serve(getUsedBytes, (database) => database.usedBytes());
serve(getReusableBytes, (database) => database.reusableBytes());
serve(getEngine, (database) => ({ engine: database.engine() }));
serve(reapDirectory, (database) => database.reap());

channel.serve(writerSamples, (_request, reply) => {
  const maintained = writer === undefined ? [] : maintenanceSamples(writer.maintained());
  reply([
    ...metrics.samples(),
    ...captureSamples(writer?.captured),
    ...processMetrics.samples(),
    ...maintained,
  ]);
});

channel.serve(removeLeftovers, ({ temporary }, reply) => {
  withFaultHandling(() => writer?.removeLeftovers(temporary));
  reply(undefined);
});

channel.serve(stopWriter, (_request, reply) => {
  withFaultHandling(() => writer?.close());
  writer = undefined;
  reply(undefined);
  channel.flush();
  setImmediate(() => exitNow(0));
});
