// The node's side of a write. It runs the sequencer, passes Raft's events to it, and is its view of
// the writer process: batches go there to be executed, and committed entries go to the apply feed.
// Entries are built here, from the node's requests and the writer's findings.
// See "A write" in docs/internals/architecture.md.

import { createHash } from 'node:crypto';
import { invariant, unreachable } from '#base/invariant.ts';
import type { Clock } from '#base/io/clock.ts';
import type { Random } from '#base/io/random.ts';
import { payloadBytesMax } from '#base/limits.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Settings } from '#config/settings.ts';
import type { ReportedResult } from '#db/workers/writer/reported-result.ts';
import type { WriterUsage } from '#db/workers/writer/watchdog.ts';
import { onResult, type WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { HeldBegin, RefusedRequest } from '#db/writer/writer.ts';
import { partOfStep } from '#protocol/bulk-step.ts';
import { decodeCommand, decodeCommandHeader, encodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import {
  type EntryInputs,
  entryBytesMax,
  proposalOf,
  transactionCommandOf,
} from '#protocol/entry-data.ts';
import { noResults } from '#protocol/outcome.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { slabAllocator } from '#protocol/slab-allocator.ts';
import {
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
import type { RaftDriver } from './raft-driver.ts';
import {
  type SequencedBatch,
  type SequencedResult,
  type SequencedWriter,
  Sequencer,
  type StepDone,
} from './sequencer.ts';
import type { WriterSample } from './writer-activity.ts';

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
export type SubmittedWrite = Omit<WriteRequest, 'limit' | 'long'> & WriteTimeouts;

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
  /** Whether a member has another SQLite build than this node. */
  readonly hasMixedEngines: () => boolean;
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
  readonly random: Pick<Random, 'bytes'>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

/**
 * The node's own record of the held transaction. The entry is built from this and not from
 * the writer's report, so that a hijacked writer cannot add or change a statement.
 */
interface HeldTransaction {
  readonly begin: HeldBegin;
  /** The commands of the steps that did more than read. */
  readonly steps: Uint8Array[];
  stepBytes: number;
  /** Monotonic time. */
  readonly sinceMs: number;
}

export class WritePath implements SequencedWriter {
  readonly sequencer: Sequencer;
  readonly feed: ApplyFeed;
  readonly settings: Settings['db'];
  /** The number of killed writers, by the error code of the request. */
  readonly kills = new Map<string, number>([['statement_too_expensive', 0]]);
  readonly #options: WritePathOptions;
  #seeds: Uint8Array = new Uint8Array(0);
  #held: HeldTransaction | undefined;
  /** When the writer was last sent work, in monotonic time. */
  #sentMs = 0;
  /**
   * The ID of the SQLite build, for new entries. It is taken from the first writer only: that had
   * run no SQL and so could not be hijacked, and its fingerprint is the one that the peers have.
   */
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
    driver.on('role', ({ role }) => {
      if (role === 'leader') return;
      sequencer.advance();
      supervisor.dropSpare();
    });
    this.feed.once('opened', ({ engineId }) => {
      this.#engine = engineId;
    });
    this.feed.on('lost', () => this.#probeDatabase());
  }

  get commitIndex(): number {
    return this.#options.raft.commitIndex;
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

  /** Converts a write to a request for the sequencer, with the time limit that applies to it. */
  requestOf(write: SubmittedWrite): WriteRequest {
    return {
      user: write.user,
      requestId: write.requestId,
      command: write.command,
      render: write.render,
      limit: this.#limitOf(write),
      long: write.long,
      deadlineMs: write.deadlineMs,
      startWithinMs: write.startWithinMs,
      isBulk: write.isBulk,
      attempt: write.attempt,
    };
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

  execute(batch: SequencedBatch, done: (results: readonly SequencedResult[]) => void): void {
    const { term, firstIndex, firstTicket } = batch;
    const timeMs = this.#options.clock.wallMs();
    const requests = batch.requests.map(({ command, render }, offset) => ({
      ticket: firstTicket + offset,
      timeMs,
      seed: this.#nextSeed(),
      command,
      render,
    }));
    const digestsRows = this.#options.hasMixedEngines();
    const writer = this.#writerForCall();
    const clusterTimeMs = this.feed.clusterClock.nowMs();
    const call = writer.calls.execute({ term, firstIndex, requests, digestsRows, clusterTimeMs });
    onResult(call, (reported) => {
      const elapsedMs = this.#elapsedMs(this.#sentMs);
      const results = reported.map((result, offset) => {
        const request = requests[offset];
        invariant(request !== undefined, 'the channel checks the number of results');
        const { seed, command } = request;
        const inputs = { timeMs, clusterTimeMs, seed, engine: this.#engine, command };
        return sequencedResultFrom(result, elapsedMs, inputs, digestsRows);
      });
      reportResults(writer, results, done);
    });
  }

  /** The command has no statements: it names the transaction. */
  begin({ command, user }: WriteRequest, done: StepDone): void {
    const { interactive, foreignKeys } = decodeCommand(command);
    invariant(interactive !== undefined, 'a held transaction must have an id');
    const begin = {
      id: interactive.id,
      user,
      timeMs: this.#options.clock.wallMs(),
      seed: this.#nextSeed(),
      digestsRows: this.#options.hasMixedEngines(),
      ...(foreignKeys !== undefined && { foreignKeys }),
    };
    this.#held = { begin, steps: [], stepBytes: 0, sinceMs: this.#options.clock.monotonicMs() };
    this.#writerForCall().notify.beginHeld(begin);
    // BEGIN has no result, and the writer serves calls in order, so waiting for a reply would only
    // keep the writer reserved for longer. The sequencer expects `done` after this call returns.
    queueMicrotask(() => done({ kind: 'outcome', index: 0, outcome: noResults }));
  }

  run({ command, render, isBulk }: WriteRequest, done: StepDone): void {
    const held = this.#requireHeld();
    const writer = this.#writerForCall();
    const step = {
      ticket: heldTicket,
      command,
      render,
      isBulk,
      clusterTimeMs: this.feed.clusterClock.nowMs(),
    };
    onResult(writer.calls.stepHeld(step), (result) => {
      if (result.kind === 'ran' && !result.onlyReads) {
        // The command is a view of a larger chunk from the pipe. Without a copy, that whole chunk
        // would stay in memory until the transaction ends.
        const logged = result.logged === undefined ? command : partOfStep(command, result.logged);
        held.steps.push(Buffer.from(logged));
        held.stepBytes += logged.length;
      }
      if (held.stepBytes > payloadBytesMax) {
        // An honest writer refuses the step that exceeds the limit.
        writer.reject('a result for too large a transaction');
      } else if (result.kind === 'stale') {
        done(staleReply(result.schemaIndex));
      } else if (result.kind === 'refused') {
        // The writer has rolled back, so this is also why the transaction is lost.
        const refusal = refusalFrom(result);
        done(refusal, refusal);
      } else {
        const { json, schemaPrefix, rolledBack, costs } = result;
        const outcome = { kind: 'results', json, error: '', microseconds: 0, costs } as const;
        const lost = rolledBack ? rolledBackBySqlite : undefined;
        done({ kind: 'outcome', index: 0, outcome, schemaPrefix }, lost);
      }
    });
  }

  /** The command has no statements: it carries the idempotency key of the commit. */
  finish(batch: SequencedBatch, done: (results: readonly SequencedResult[]) => void): void {
    const [request] = batch.requests;
    invariant(request !== undefined, 'a batch must not be empty');
    const { idempotency, requestId } = decodeCommand(request.command);
    const commit = { requestId, ...(idempotency && { idempotency }) };
    const { begin, steps, sinceMs } = this.#requireHeld();
    this.#held = undefined;
    const timeMs = this.#options.clock.wallMs();
    const writer = this.#writerForCall();
    const clusterTimeMs = this.feed.clusterClock.nowMs();
    const finish = { ticket: heldTicket, term: batch.term, timeMs, clusterTimeMs, ...commit };
    onResult(writer.calls.finishHeld(finish), (result) => {
      const command = encodeCommand(transactionCommandOf(begin, steps, commit));
      const inputs = { timeMs, clusterTimeMs, seed: begin.seed, engine: this.#engine, command };
      const elapsedMs = this.#elapsedMs(sinceMs);
      const finished = sequencedResultFrom(result, elapsedMs, inputs, begin.digestsRows === true);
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

  kill({ user, requestId }: WriteRequest, { code, message }: WriteRefusal): void {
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

  #requireHeld(): HeldTransaction {
    invariant(this.#held !== undefined, 'a step must follow the start of its transaction');
    return this.#held;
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
    if (userTimeoutMs > 0) limit = { ms: userTimeoutMs, name: 'write_timeout_ms of the user' };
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

const rolledBackBySqlite = refused('transaction_ended', 'one of its statements caused a ROLLBACK');

const refusalFrom = ({ code, message, hint }: RefusedRequest): WriteRefusal =>
  refused(code, hint === '' ? message : `${message}; ${hint}`);

const staleReply = (schemaIndex: number): WriteReply => ({
  kind: 'outcome',
  index: 0,
  outcome: { kind: 'schema-changed', schemaIndex },
});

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
  inputs: EntryInputs,
  digestsRows: boolean,
): SequencedResult => {
  const wallMs = Math.min(result.wallMs ?? 0, elapsedMs);
  if (result.kind === 'executed') {
    const { execution: found } = result.findings;
    const execution = found && { ...found, cpuMs: Math.min(found.cpuMs, elapsedMs) };
    const encoded = encodeProposal(proposalOf(inputs, digestsRows, execution));
    const data = allocateEntry(encoded.length);
    data.set(encoded);
    return { kind: 'entry', data, outcome: result.outcome, wallMs };
  }
  const reply = result.kind === 'stale' ? staleReply(result.schemaIndex) : refusalFrom(result);
  return { kind: 'unlogged', reply, wallMs };
};

/**
 * Calls `done`, unless an entry is too large for a message to the followers, and so would stop
 * replication for good. An honest writer refuses such a request, so this one is killed.
 */
const reportResults = (
  writer: WriterProcess,
  results: readonly SequencedResult[],
  done: (results: readonly SequencedResult[]) => void,
): void => {
  const isTooLarge = results.some((one) => one.kind === 'entry' && one.data.length > entryBytesMax);
  if (isTooLarge) writer.reject('findings that are too large for an entry');
  else done(results);
};

/**
 * Identifies SQL that is blocked after a kill. It leaves out the request's ID, which differs in
 * each retry. It includes the values, so that the SQL can be resent for a smaller range of rows.
 */
const fingerprintOf = ({ command }: WriteRequest): string => {
  const kind = commandKindOf(command);
  switch (kind) {
    case 'sql':
      return sqlFingerprintOf(command);
    case 'load-step':
    case 'maintenance':
      return createHash('sha256').update(command).digest('base64');
    default:
      return unreachable(kind);
  }
};

const sqlFingerprintOf = (command: Uint8Array): string => {
  const hash = createHash('sha256');
  try {
    const { encodedStatements, transaction, changesSchema, user } = decodeCommandHeader(command);
    hash.update(JSON.stringify([transaction, changesSchema, user])).update(encodedStatements);
  } catch {
    // Only the writer refuses a malformed command. Here, all of its bytes count.
    hash.update(command);
  }
  return hash.digest('base64');
};
