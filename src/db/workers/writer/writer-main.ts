// The writer process: opens the database, serves the node's calls in order, and exits when the
// pipe closes. The node starts a spare one ahead of time, which opens nothing until it is told to.

import { inspect } from 'node:util';
import { CodedError, type ErrorCode, messageOf, toCodedError } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Awaitable } from '#base/io/awaitable.ts';
import { systemEffects } from '#base/io/effects.ts';
import { isDiskFull, systemErrorText } from '#base/io/file-system.ts';
import { collectRegularly, disablePretenuring, Leftovers } from '#base/io/garbage-collector.ts';
import { AdaptiveTimer } from '#base/io/timers.ts';
import { Channel, type IncomingCall } from '#base/ipc/channel.ts';
import { pipeToParent } from '#base/ipc/child.ts';
import { exitNow } from '#base/ipc/lifecycle.ts';
import { resultFrameBytesMax } from '#base/limits.ts';
import { ProcessMetrics } from '#base/telemetry/process-metrics.ts';
import { sqlErrorFrom } from '#db/sqlite/connection.ts';
import { isMachineError, machineFault } from '#db/sqlite/machine-errors.ts';
import { generationsDirectory, readCurrent } from '#db/storage/database-files.ts';
import { checkpointRetryMs } from '#db/storage/write-ahead-log.ts';
import { joinBatches, openWriter, type WriterOptions } from '#db/writer/open-writer.ts';
import type {
  AppliedBatch,
  BatchRequest,
  CommittedEntry,
  HeldBegin,
  HeldFinish,
  HeldStep,
  RefusedRequest,
  TriedStep,
  WriteBatch,
  Writer,
  WriterState,
} from '#db/writer/writer.ts';
import { createBackgroundCheckpointer } from './background-checkpoint.ts';
import { type ReportedExecution, type ReportedResult, withoutProposal } from './reported-result.ts';
import { captureSamples, maintenanceSamples, WriterMetrics } from './writer-metrics.ts';

/** What a writer needs to open the database. */
export interface WriterStart {
  readonly directory: string;
  readonly cluster: string;
  /** The node's setting, which must match the cluster's. By default the stored one. */
  readonly foreignKeys?: boolean | undefined;
  /** Maximum size of retained changes. 0 disables capture. */
  readonly changeBytes: number;
  /** `db.maxRows` and `db.maxBytes`; their defaults unless given. */
  readonly resultLimits?: { readonly rowsMax: number; readonly bytesMax: number };
  /** The generation to switch to before opening, if any. */
  readonly generation: string | undefined;
}

/** The state of the database when the writer opened it. */
export interface OpenWriter extends Omit<WriterState, 'outcomeChain'> {
  /** The name of the generation in use. */
  readonly generation: string;
  /** Hexadecimal. */
  readonly outcomeChain: string;
}

/** What the node serves. */
export interface WriterEvents {
  /** A fatal error, after which the writer exits. */
  failed(failure: { code: ErrorCode; message: string; hint: string; isDamaged: boolean }): void;
}

let writer: Writer | undefined;
let appliedIndex = 0;
/** Later calls are ignored, because they depend on work that has failed or was closed. */
let isExiting = false;

const nowMs = (): number => systemEffects.clock.monotonicMs();
const metrics = new WriterMetrics(nowMs);
const processMetrics = new ProcessMetrics('writer', systemEffects.files, nowMs);
const emptyCaches = (): void => writer?.emptyCaches();
const leftovers = new Leftovers(emptyCaches);
/** Measured apart, because an interactive transaction itself holds memory between its steps. */
const stepLeftovers = new Leftovers(emptyCaches);
/** The node has asked for all garbage. It is freed when no batch is open. */
let isMemoryShort = false;
/** The calls that have arrived during a pause. Undefined unless there is one. */
let waitingCalls: IncomingCall<WriterService>[] | undefined;

/** The methods without a comment are those of `Writer`. */
const service = {
  /** The first call. */
  open: (start: WriterStart): OpenWriter => {
    collectRegularly();
    disablePretenuring();
    writer = openWriter({
      dataDirectory: start.directory,
      cluster: start.cluster,
      foreignKeys: start.foreignKeys,
      checkpointer: createBackgroundCheckpointer,
      ...start.resultLimits,
      ...captureOptions(start),
      ...(start.generation === undefined ? {} : { generation: start.generation }),
      ...systemEffects,
    });
    const { state } = writer;
    appliedIndex = state.appliedIndex;
    return {
      ...state,
      generation: readCurrent(generationsDirectory(start.directory), systemEffects.files),
      outcomeChain: Buffer.from(state.outcomeChain).toString('hex'),
    };
  },

  apply: (entries: readonly CommittedEntry[]): Awaitable<AppliedBatch> => {
    const batch = applySome(entries);
    return isComplete(batch, entries) ? batch : pauseFor(applyRest(batch, entries));
  },
  execute: (
    batch: WriteBatch<BatchRequest>,
  ): readonly ((ReportedResult | TriedStep) & { readonly wallMs: number })[] =>
    metrics
      .execute(() => database().execute(batch))
      .map((result) => (result.kind === 'executed' ? withoutProposal(result) : result)),
  commit: () => measureCommit(() => database().commit()),
  rollback: () => database().rollback(),

  beginHeld: (begin: HeldBegin) => database().beginHeld(begin),
  stepHeld: (step: HeldStep) => database().stepHeld(step),
  finishHeld: (finish: HeldFinish): ReportedExecution | RefusedRequest => {
    const result = database().finishHeld(finish);
    return result.kind === 'executed' ? withoutProposal(result) : result;
  },

  eraseConfiguration: () => database().eraseConfiguration(),
  noteHighWater: (index: number) => database().noteHighWater(index),
  durableIndex: () => database().durableIndex(),
  usedBytes: () => database().usedBytes(),
  reusableBytes: () => database().reusableBytes(),
  findRemnants: (clusterTimeMs: number) => database().findRemnants(clusterTimeMs),
  eraseChanges: (index: number) => database().eraseChanges(index),
  reap: () => database().reap(),
  removeLeftovers: (temporary: boolean) => database().removeLeftovers(temporary),

  /** The node is near its memory budget. */
  freeGarbage: (): void => {
    isMemoryShort = true;
  },

  /** The metrics of this process. */
  samples: () => [
    ...metrics.samples(),
    ...captureSamples(database().captured),
    ...processMetrics.samples(),
    ...maintenanceSamples(database().maintained()),
  ],

  /** Closes the database. The writer exits after replying. */
  stop: (): void => {
    database().close();
    writer = undefined;
    exitSoon(0);
  },
};

export type WriterService = typeof service;

const database = (): Writer => {
  invariant(writer !== undefined, 'the first call opens the database');
  return writer;
};

const measureCommit = (commit: () => AppliedBatch): AppliedBatch => {
  const batch = metrics.commit(appliedIndex, commit);
  appliedIndex = batch.appliedIndex;
  return batch;
};

const applySome = (entries: readonly CommittedEntry[]): AppliedBatch =>
  measureCommit(() => database().apply(entries, leftovers.areLarge));

const isComplete = (batch: AppliedBatch, entries: readonly CommittedEntry[]): boolean =>
  batch.blocked !== undefined || batch.appliedIndex >= (entries.at(-1)?.index ?? 0);

const applyRest = async (first: AppliedBatch, entries: readonly CommittedEntry[]) => {
  let batch = first;
  while (!isComplete(batch, entries)) {
    await leftovers.free();
    batch = joinBatches(batch, applySome(entries.filter(({ index }) => index > appliedIndex)));
  }
  return batch;
};

/** Freeing memory takes turns of the event loop. Later calls wait for it, and for its reply. */
const pauseFor = <Result>(work: Promise<Result>): Promise<Result> => {
  const calls: IncomingCall<WriterService>[] = [];
  waitingCalls = calls;
  return work.finally(() =>
    setImmediate(() => {
      waitingCalls = undefined;
      maybeFree(false);
      for (const call of calls) schedule(call);
    }),
  );
};

const maybeFree = (isAfterStep: boolean): void => {
  const isIdle = writer?.isIdle === true;
  if (waitingCalls !== undefined || !(isIdle || isAfterStep)) return;
  const measured = isIdle ? leftovers : stepLeftovers;
  if (isMemoryShort) void pauseFor(measured.freeAll());
  else if (measured.areLarge()) void pauseFor(measured.free());
  isMemoryShort = false;
};

const captureOptions = ({ changeBytes }: WriterStart): Pick<WriterOptions, 'changes'> => {
  if (changeBytes === 0) return {};
  const onProblem = (error: unknown): void =>
    void process.stderr.write(
      `changes could not be captured, so their stream has a gap: ${messageOf(error)}\n`,
    );
  return { changes: { retainedBytes: changeBytes, onProblem } };
};

/** Returns whether work is left. */
const maintain = (): boolean => {
  if (writer === undefined || isExiting) return false;
  // Send replies first, so that no client waits for the checkpoint.
  channel.flush();
  try {
    metrics.maintain(writer);
  } catch (error) {
    fail(error);
  }
  return writer.needsMaintenance;
};

const exitSoon = (code: number): void => {
  isExiting = true;
  setImmediate(() => exitNow(code));
};

/** Converts a system call error. Undefined for any other error. */
const diskFailureFrom = (error: unknown): CodedError | undefined => {
  if (!(error instanceof Error && 'syscall' in error)) return undefined;
  return new CodedError(
    isDiskFull(error) ? 'disk_full' : 'storage_failed',
    `the disk of the database reported an error: ${systemErrorText(error)}`,
    { hint: 'check the kernel log and the health of the disk' },
  );
};

const failureFrom = (error: unknown): CodedError => {
  const sqlError = sqlErrorFrom(error);
  if (sqlError !== undefined && isMachineError(sqlError.code)) {
    return machineFault('the database cannot be written', sqlError);
  }
  if (error instanceof CodedError) return error;
  const diskFailure = diskFailureFrom(error);
  if (diskFailure !== undefined) return diskFailure;
  // Clients get the message, so the stack and its paths go only to the log.
  process.stderr.write(`${inspect(error)}\n`);
  return new CodedError('internal', 'the writer failed; see the log of the node');
};

/** Any error after the database was opened is fatal: reports it to the node and exits. */
const fail = (error: unknown): CodedError => {
  if (writer === undefined) return diskFailureFrom(error) ?? toCodedError(error, 'storage_failed');
  const failure = failureFrom(error);
  const { hint = '', condition } = failure.details;
  node.failed({
    code: failure.code,
    message: failure.message,
    hint,
    isDamaged: condition === 'damage',
  });
  channel.flush();
  exitSoon(1);
  return failure;
};

const channel = new Channel(pipeToParent(), {
  frameBytesMax: resultFrameBytesMax,
  onBatchEnd: () => channel.flush(),
  onClose: () => {
    writer?.close();
    exitNow(0);
  },
});
const node = channel.notifier<WriterEvents>();

const schedule = (call: IncomingCall<WriterService>): void => {
  if (isExiting) return;
  if (waitingCalls !== undefined) return void waitingCalls.push(call);
  // Earlier replies must not wait for this work, which may never end.
  channel.flush();
  call.run();
  // On a busy leader this is the only moment without an open transaction, as a checkpoint requires.
  if ((call.method === 'apply' || call.method === 'commit') && maintain()) maintenance.hurry();
  maybeFree(call.method === 'stepHeld');
};
channel.serve(service, { errorOf: fail, schedule });

// Reads that blocked a checkpoint may finish while no writes arrive.
const maintenance = new AdaptiveTimer(maintain, { busyMs: checkpointRetryMs, idleMs: 1000 });
