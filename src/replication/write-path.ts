// The node's side of a write. It runs the sequencer, passes Raft's events to it, and is its view of
// the writer process: batches go there to be executed, and committed entries go to the apply feed.
// Entries are built here, from the node's requests and the writer's findings.
// See "A write" in docs/internals/architecture.md.

import { withHint } from '#base/errors.ts';
import { invariant } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Random } from '#base/io/random.ts';
import { payloadBytesMax } from '#base/limits.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Settings } from '#config/settings.ts';
import type { ReportedResult } from '#db/workers/writer/reported-result.ts';
import type { WriterUsage } from '#db/workers/writer/watchdog.ts';
import { onResult, type WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { BatchRequest, RefusedRequest, StepResult, TriedStep } from '#db/writer/writer.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import {
  type EntryInputs,
  entryBytesMax,
  proposalOf,
  type TransactionCommit,
  type TransactionStart,
} from '#protocol/entry-data.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { slabAllocator } from '#protocol/slab-allocator.ts';
import {
  type QueuedRequest,
  refused,
  type TimeLimit,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import { ApplyFeed } from './apply-feed.ts';
import type { ConfigurationStore } from './configuration-store.ts';
import { fingerprintOf } from './fingerprint.ts';
import { userLimitName } from './held-transaction.ts';
import type { RaftDriver } from './raft-driver.ts';
import { Sequencer } from './sequencer.ts';
import { TransactionRecord } from './transaction-record.ts';
import type { WriterSample } from './writer-activity.ts';
import type {
  BatchDone,
  BatchedRequest,
  BeginRequest,
  CommitRequest,
  SequencedBatch,
  SequencedResult,
  SequencedWriter,
  StepReply,
  StepRequest,
  WriterRequest,
} from './writer-requests.ts';

const tickMs = 10;
const seedBytes = 16;
/** One system call per seed would cost more than a small write. */
const seedsPerDraw = 256;
/**
 * Once a request runs this long it may have to be killed, so a spare writer is started to shorten
 * the outage. Most leaders never need one, and it would only take their memory.
 */
const spareAfterMs = 250;
/** All steps of a held transaction share one ticket. */
const heldTicket = Number.MAX_SAFE_INTEGER;

/** What decides a request's time limit. Times are milliseconds; 0 or absent means none. */
export interface WriteTimeouts {
  /** The request changes the schema or loads data, so `db.schemaTimeoutMs` applies. */
  readonly long: boolean;
  /** The user's own limit, which overrides both settings. */
  readonly userTimeoutMs?: number;
  /** The `db_timeout` parameter, which can only lower the limit. */
  readonly dbTimeoutMs?: number;
}

/** A write as an API server or the node itself submits it. */
export type SubmittedWrite = Omit<WriteRequest, 'kind' | 'limit' | 'long' | 'term'> & WriteTimeouts;

export interface WritePathOptions {
  readonly raft: Raft;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  readonly configurations: Pick<ConfigurationStore, 'dataForWriter'>;
  readonly supervisor: WriterSupervisor;
  readonly settings: Settings['db'];
  readonly databaseBytes: () => number;
  /** The last entry that the log has discarded. */
  readonly compactedIndex: () => number;
  /** Whether a member has other functions or extensions than this node. */
  readonly hasMixedEngines: () => boolean;
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
  readonly random: Pick<Random, 'bytes'>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

export class WritePath implements SequencedWriter {
  readonly sequencer: Sequencer;
  readonly feed: ApplyFeed;
  readonly settings: Settings['db'];
  /** The number of killed writers, by the error code of the request. */
  readonly kills = new Map<string, number>([['statement_too_expensive', 0]]);
  readonly #options: WritePathOptions;
  #seeds: Uint8Array = new Uint8Array(0);
  /** Of the transaction that holds the writer. The time is monotonic. */
  #held: { readonly digestsRows: boolean; readonly sinceMs: number } | undefined;
  /** When the writer was last sent work, in monotonic time. */
  #sentMs = 0;
  /** The ID of the engine, for new entries. */
  #engine = '';
  /** Runs only while requests are pending, so that an idle node sleeps. */
  #timer: NodeJS.Timeout | undefined;
  #isWakeScheduled = false;
  #stopped = false;

  constructor(options: WritePathOptions) {
    const { raft, raftLog, driver, supervisor, settings, databaseBytes, clock, log } = options;
    this.#options = options;
    this.settings = settings;
    const sequencer = new Sequencer({
      raft,
      writer: this,
      clock,
      wake: () => this.#wake(),
      fingerprint: fingerprintOf,
      residentBytesMax: settings.writeMemoryBytes,
      blockMsMax: settings.transactionBlockMs,
    });
    this.sequencer = sequencer;
    this.feed = new ApplyFeed({
      raft,
      raftLog,
      driver,
      configurations: options.configurations,
      supervisor,
      sequencer,
      databaseBytes,
      compactedIndex: options.compactedIndex,
      clock,
      log,
    });
    driver.on('commit', (index) => sequencer.committed(index));
    this.onDeposed(() => {
      sequencer.advance();
      supervisor.dropSpare();
    });
    this.feed.on('engine', ({ engineId }) => {
      this.#engine = engineId;
    });
    this.feed.on('lost', () => this.#probeDatabase());
  }

  get commitIndex(): number {
    return this.#options.raft.commitIndex;
  }

  get term(): number {
    return this.#options.raft.softState.term;
  }

  /** Queues a write. Resolves after this node's COMMIT, or with a refusal. */
  submit(write: SubmittedWrite): Promise<WriteReply> {
    return new Promise((resolve) =>
      this.sequencer.submit(this.requestOf(write), (reply) => {
        if (reply.kind === 'refused' && reply.code === 'storage_failed') this.#probeDatabase();
        resolve(reply);
      }),
    );
  }

  /** Converts a write to a request for the sequencer. */
  requestOf(write: SubmittedWrite): WriteRequest {
    const { command, render } = write;
    return { kind: 'write', command, render, ...this.queuedOf(write, write) };
  }

  /** What any request for the sequencer has, with the time limit that applies to it. */
  queuedOf(
    { user, requestId, deadlineMs, startWithinMs }: Omit<QueuedRequest, 'limit' | 'long'>,
    timeouts: WriteTimeouts,
  ): QueuedRequest {
    const limit = this.#limitOf(timeouts);
    return { user, requestId, limit, long: timeouts.long, deadlineMs, startWithinMs };
  }

  /** The record for a new transaction. */
  recordOf(identity: Pick<TransactionStart, 'id' | 'user' | 'foreignKeys'>): TransactionRecord {
    return new TransactionRecord(identity, () => ({
      timeMs: this.#options.clock.wallMs(),
      // A view would keep all seeds of its draw in memory, and each call would send them along.
      seed: new Uint8Array(this.#nextSeed()),
    }));
  }

  /** Calls `listener` whenever this node has another role than the leader's. */
  onDeposed(listener: () => void): void {
    this.#options.driver.on('role', ({ role }) => {
      if (role !== 'leader') listener();
    });
  }

  /** A writer that waits for a quorum, or for the next step of a transaction, has nothing to do. */
  sampleWriter(): WriterSample | undefined {
    const { sequencer, feed } = this;
    const { supervisor } = this.#options;
    const task = sequencer.startedCount + feed.appliedIndex;
    if (sequencer.isExecuting || feed.isApplying || supervisor.current === undefined) {
      return { task, activity: supervisor.activity() };
    }
    // The entries are being read from the log. The writer's timers must not pass for work on them.
    return feed.stuckAt === undefined ? undefined : { task, activity: undefined };
  }

  stop(): void {
    this.#stopped = true;
    clearInterval(this.#timer);
    this.feed.detach();
  }

  // The methods of SequencedWriter, which only the sequencer calls.

  applyThrough(index: LogIndex): void {
    this.feed.committed(index);
  }

  execute(batch: SequencedBatch, done: BatchDone): void {
    const { term, firstIndex, firstTicket } = batch;
    const timeMs = this.#options.clock.wallMs();
    const requests = batch.requests.map((request, offset) =>
      this.#batchRequestOf(request, firstTicket + offset, timeMs),
    );
    const digestsRows = this.#options.hasMixedEngines();
    const writer = this.#writerForCall();
    const clusterTimeMs = this.feed.clusterClock.nowMs();
    const call = writer.calls.execute({ term, firstIndex, requests, digestsRows, clusterTimeMs });
    onResult(call, (reported) => {
      const elapsedMs = this.#elapsedMs(this.#sentMs);
      const results = reported.map((result, offset): SequencedResult => {
        const [request, sent] = [batch.requests[offset], requests[offset]];
        invariant(request !== undefined && sent !== undefined, 'the channel counts the results');
        if (request.kind === 'step') {
          invariant(result.kind !== 'executed', 'the channel checks the kind of each result');
          const wallMs = Math.min(result.wallMs, elapsedMs);
          return { kind: 'step', reply: stepReplyFrom(result), wallMs };
        }
        invariant(result.kind !== 'tried' && result.kind !== 'needs-writer', 'the channel checks');
        const times = { timeMs, clusterTimeMs, engine: this.#engine };
        const inputs = (): EntryInputs => {
          if (request.kind === 'commit') return transactionInputsOf(request, times);
          invariant('command' in sent, 'a write is sent with its command');
          return { seed: sent.seed, command: sent.command, ...times };
        };
        return sequencedResultFrom(result, elapsedMs, inputs, digestsRows);
      });
      reportResults(writer, results, done);
    });
  }

  begin({ transaction }: BeginRequest, done: () => void): void {
    const digestsRows = this.#options.hasMixedEngines();
    this.#held = { digestsRows, sinceMs: this.#options.clock.monotonicMs() };
    this.#writerForCall().notify.beginHeld({ ...transaction.start, digestsRows });
    // BEGIN has no result, and the writer serves calls in order, so waiting for a reply would only
    // keep the writer reserved for longer. The sequencer expects `done` after this call returns.
    queueMicrotask(done);
  }

  run({ transaction, step }: StepRequest, done: (reply: StepReply) => void): void {
    const writer = this.#writerForCall();
    const clusterTimeMs = this.feed.clusterClock.nowMs();
    const replayed = transaction.takeReplayed();
    const call = writer.calls.stepHeld({ ticket: heldTicket, clusterTimeMs, replayed, ...step });
    onResult(call, (result) => {
      // An honest writer refuses the step that exceeds the limit.
      const isTooLarge = result.kind === 'ran' && transaction.loggedBytes > payloadBytesMax;
      if (isTooLarge) writer.reject('a result for too large a transaction');
      else done(stepReplyFrom(result));
    });
  }

  finish({ term, requests: [request] }: SequencedBatch<CommitRequest>, done: BatchDone): void {
    invariant(request !== undefined, 'a batch must not be empty');
    invariant(this.#held !== undefined, 'a commit must follow the start of its transaction');
    const { digestsRows, sinceMs } = this.#held;
    this.#held = undefined;
    const writer = this.#writerForCall();
    const times = {
      timeMs: this.#options.clock.wallMs(),
      clusterTimeMs: this.feed.clusterClock.nowMs(),
    };
    const finish = { ticket: heldTicket, term, ...times, ...commitOf(request) };
    onResult(writer.calls.finishHeld(finish), (result) => {
      const inputs = (): EntryInputs =>
        transactionInputsOf(request, { ...times, engine: this.#engine });
      const finished = sequencedResultFrom(result, this.#elapsedMs(sinceMs), inputs, digestsRows);
      reportResults(writer, [finished], done);
    });
  }

  commit(entries: readonly Entry[]): boolean {
    return this.feed.commitExecuted(entries);
  }

  rollback(): void {
    this.#held = undefined;
    this.#options.supervisor.current?.notify.rollback();
  }

  kill({ user, requestId }: WriterRequest, { code, message }: WriteRefusal): void {
    const { log, supervisor } = this.#options;
    this.kills.set(code, (this.kills.get(code) ?? 0) + 1);
    log.warn({ user, requestId, code, reason: message }, 'a running write was stopped');
    supervisor.current?.abandon();
  }

  usage(): WriterUsage {
    const { clock, supervisor } = this.#options;
    if (clock.monotonicMs() - this.#sentMs > spareAfterMs) supervisor.prepareSpare();
    return supervisor.usage();
  }

  #batchRequestOf(request: BatchedRequest, ticket: number, timeMs: number): BatchRequest {
    if (request.kind === 'write') {
      const { command, render } = request;
      return { ticket, timeMs, seed: this.#nextSeed(), command, render };
    }
    const { start, replayed } = request.transaction;
    return request.kind === 'step'
      ? { ticket, start, replayed, step: request.step }
      : { ticket, start, replayed, commit: commitOf(request), timeMs };
  }

  #writerForCall(): WriterProcess {
    const { clock, supervisor } = this.#options;
    invariant(supervisor.current !== undefined, 'the sequencer must not execute without a writer');
    this.#sentMs = clock.monotonicMs();
    return supervisor.current;
  }

  #elapsedMs(sinceMs: number): number {
    return Math.ceil(this.#options.clock.monotonicMs() - sinceMs);
  }

  #nextSeed(): Uint8Array {
    if (this.#seeds.length === 0)
      this.#seeds = this.#options.random.bytes(seedBytes * seedsPerDraw);
    const seed = this.#seeds.subarray(0, seedBytes);
    this.#seeds = this.#seeds.subarray(seedBytes);
    return seed;
  }

  /**
   * A leader whose database reports errors fails each write at once, so none would be seen to
   * wait. This appends an empty entry, which waits until the database works.
   */
  #probeDatabase(): void {
    // The sequencer may be the caller, and may have just checked that the log ends where its batch
    // begins. An entry that was appended now would shift the batch's indexes unnoticed.
    queueMicrotask(() => {
      this.#options.raft.proposeBarrier();
      this.#wake();
    });
  }

  #limitOf({ long, userTimeoutMs = 0, dbTimeoutMs = 0 }: WriteTimeouts): TimeLimit {
    const { schemaTimeoutMs, writeTimeoutMs } = this.settings;
    let limit = long
      ? { ms: schemaTimeoutMs, name: 'db.schemaTimeoutMs' }
      : { ms: writeTimeoutMs, name: 'db.writeTimeoutMs' };
    if (userTimeoutMs > 0) limit = { ms: userTimeoutMs, name: userLimitName };
    if (dbTimeoutMs > 0 && dbTimeoutMs < limit.ms) limit = { ms: dbTimeoutMs, name: 'db_timeout' };
    return limit;
  }

  /** Runs after the current I/O callback, so that requests that arrive together form one batch. */
  #wake(): void {
    if (this.#isWakeScheduled) return;
    this.#isWakeScheduled = true;
    queueMicrotask(() => {
      this.#isWakeScheduled = false;
      if (this.#stopped) return;
      this.sequencer.advance();
      this.#options.driver.drain();
      if (this.sequencer.size > 0) this.#timer ??= setInterval(() => this.#tick(), tickMs);
    });
  }

  #tick(): void {
    this.sequencer.tick();
    if (this.sequencer.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}

const refusalFrom = ({ code, message, hint }: RefusedRequest): WriteRefusal =>
  refused(code, withHint(message, hint));

const stepReplyFrom = (result: StepResult | TriedStep): StepReply =>
  result.kind === 'refused' ? refusalFrom(result) : result;

const commitOf = ({ requestId, idempotency }: CommitRequest): TransactionCommit => ({
  requestId,
  ...(idempotency && { idempotency }),
});

const transactionInputsOf = (
  request: CommitRequest,
  times: Omit<EntryInputs, 'seed' | 'command'>,
): EntryInputs => {
  const { transaction } = request;
  const command = encodeCommand(transaction.commandOf(commitOf(request)));
  return { seed: transaction.start.seed, command, ...times };
};

/**
 * Entries stay in Raft's cache for long. In Node's shared buffer pool, each would keep unrelated
 * buffers in memory with it.
 */
const allocateEntry = slabAllocator();

/**
 * Builds a request's entry, or its reply if it gets none, from what the writer reports.
 *
 * @param elapsedMs the node's own measurement, which caps the times that the writer reports. A
 *   hijacked writer could otherwise put a user in debt, or have followers excuse any stall.
 */
const sequencedResultFrom = (
  result: ReportedResult & { readonly wallMs?: number },
  elapsedMs: number,
  inputs: () => EntryInputs,
  digestsRows: boolean,
): SequencedResult => {
  const wallMs = Math.min(result.wallMs ?? 0, elapsedMs);
  if (result.kind === 'executed') {
    const { execution: found } = result.findings;
    const execution = found && { ...found, cpuMs: Math.min(found.cpuMs, elapsedMs) };
    const encoded = encodeProposal(proposalOf(inputs(), digestsRows, execution));
    const data = allocateEntry(encoded.length);
    data.set(encoded);
    return { kind: 'entry', data, outcome: result.outcome, wallMs };
  }
  if (result.kind === 'refused') return { kind: 'unlogged', reply: refusalFrom(result), wallMs };
  const outcome = { kind: 'schema-changed', schemaIndex: result.schemaIndex } as const;
  return { kind: 'unlogged', reply: { kind: 'outcome', index: 0, outcome }, wallMs };
};

/**
 * Calls `done`, unless an entry is too large for a message to the followers, and so would stop
 * replication for good. An honest writer refuses such a request, so this one is killed.
 */
const reportResults = (
  writer: WriterProcess,
  results: readonly SequencedResult[],
  done: BatchDone,
): void => {
  const isTooLarge = results.some((one) => one.kind === 'entry' && one.data.length > entryBytesMax);
  if (isTooLarge) writer.reject('findings that are too large for an entry');
  else done(results);
};
