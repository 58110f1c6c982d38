// The node's side of a write. It runs the sequencer, passes Raft's events to it, and is its view of
// the writer process: batches go there to be executed, and committed entries go to the apply feed.
// See "A write" in docs/internals/architecture.md.

import { createHash } from 'node:crypto';
import type { Settings } from '#config/settings.ts';
import type { RefusedRequest, RequestResult } from '#db/writer/writer.ts';
import { invariant } from '#invariant.ts';
import type { Clock } from '#io/clock.ts';
import type { Random } from '#io/random.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { noResults } from '#protocol/outcome.ts';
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
import type { Logger } from '#telemetry/logger.ts';
import type { WriterUsage } from '#workers/writer/watchdog.ts';
import { onResult, type WriterProcess } from '#workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';
import { ApplyFeed } from './apply-feed.ts';
import type { RaftDriver } from './raft-driver.ts';
import {
  type Batch,
  type Execution,
  type SequencedWriter,
  Sequencer,
  type StepDone,
} from './sequencer.ts';

const tickMs = 10;
const seedBytes = 16;
/** One system call per seed would cost more than a small write. */
const seedsPerDraw = 256;
/** A spare writer is started once a request runs this long. Most leaders never need one. */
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
export type SubmittedWrite = Omit<WriteRequest, 'limit'> & WriteTimeouts;

export interface WritePathOptions {
  readonly raft: Raft;
  readonly raftLog: Pick<DurableLog, 'read'>;
  readonly driver: Pick<RaftDriver, 'on' | 'drain'>;
  readonly supervisor: WriterSupervisor;
  readonly settings: Settings['db'];
  readonly databaseBytes: () => number;
  /** Whether a member has another SQLite build than this node. */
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
  #sentMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #waking = false;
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
      supervisor,
      sequencer,
      databaseBytes,
      clock,
      log,
    });
    driver.on('commit', (index) => sequencer.committed(index));
    driver.on('role', ({ role }) => {
      if (role === 'leader') return;
      sequencer.advance();
      supervisor.dropSpare();
    });
    this.feed.on('lost', () => this.#probeDatabase());
  }

  get commitIndex(): number {
    return this.#options.raft.commitIndex;
  }

  /** Queues a write. Resolves after this node's COMMIT, or with a refusal. */
  async submit(write: SubmittedWrite): Promise<WriteReply> {
    const request = this.requestOf(write);
    const reply = await new Promise<WriteReply>((respond) =>
      this.sequencer.submit(request, respond),
    );
    if (reply.kind === 'refused' && reply.code === 'storage_failed') this.#probeDatabase();
    return reply;
  }

  /** Resolves the time limit of a write. */
  requestOf(write: SubmittedWrite): WriteRequest {
    const { user, requestId, command, render, deadlineMs } = write;
    return { user, requestId, command, render, deadlineMs, limit: this.#limitOf(write) };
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

  execute(batch: Batch, done: (executions: readonly Execution[]) => void): void {
    const { term, firstIndex, firstTicket } = batch;
    const timeMs = this.#options.clock.wallMs();
    const requests = batch.requests.map(({ command, render }, offset) => ({
      ticket: firstTicket + offset,
      timeMs,
      seed: this.#nextSeed(),
      command,
      render,
    }));
    const writeBatch = { term, firstIndex, requests, digestsRows: this.#options.hasMixedEngines() };
    onResult(this.#writerForCall().calls.execute(writeBatch), (results) => {
      done(results.map(executionFrom));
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
    };
    this.#writerForCall().notify.beginHeld(
      foreignKeys === undefined ? begin : { ...begin, foreignKeys },
    );
    queueMicrotask(() => done({ kind: 'outcome', index: 0, outcome: noResults }));
  }

  run({ command, render }: WriteRequest, done: StepDone): void {
    const step = { ticket: heldTicket, command, render };
    onResult(this.#writerForCall().calls.stepHeld(step), (result) => {
      if (result.kind === 'stale') done(staleReply(result.schemaIndex));
      else if (result.kind === 'refused') done(refusalFrom(result), refusalFrom(result));
      else {
        const { json, schemaPrefix, rolledBack } = result;
        const outcome = { kind: 'results', json, error: '', microseconds: 0 } as const;
        const lost = rolledBack ? rolledBackBySqlite : undefined;
        done({ kind: 'outcome', index: 0, outcome, schemaPrefix }, lost);
      }
    });
  }

  /** The command has no statements: it carries the idempotency key of the commit. */
  finish(batch: Batch, done: (executions: readonly Execution[]) => void): void {
    const [request] = batch.requests;
    invariant(request !== undefined, 'a batch must not be empty');
    const { idempotency, requestId } = decodeCommand(request.command);
    const finish = {
      ticket: heldTicket,
      term: batch.term,
      timeMs: this.#options.clock.wallMs(),
      requestId,
    };
    onResult(
      this.#writerForCall().calls.finishHeld({ ...finish, ...(idempotency && { idempotency }) }),
      (result) => done([executionFrom({ ...result, wallMs: 0 })]),
    );
  }

  commit(entries: readonly Entry[]): void {
    this.feed.commitExecuted(entries);
  }

  rollback(): void {
    this.#options.supervisor.current?.notify.rollback();
  }

  kill({ user, requestId }: WriteRequest, { code, message }: WriteRefusal): void {
    const { log, supervisor } = this.#options;
    this.kills.set(code, (this.kills.get(code) ?? 0) + 1);
    log.warn({ user, requestId, code, reason: message }, 'a running write was stopped');
    supervisor.current?.abandon();
    // A writer that is blocked in disk I/O may not exit when it is killed.
    if (code === 'not_ready') this.#probeDatabase();
  }

  usage(): WriterUsage {
    const { clock, supervisor } = this.#options;
    if (clock.monotonicMs() - this.#sentMs > spareAfterMs) supervisor.prepareSpare();
    return supervisor.usage();
  }

  #writerForCall(): WriterProcess {
    const { clock, supervisor } = this.#options;
    invariant(supervisor.current !== undefined, 'the sequencer must not execute without a writer');
    this.#sentMs = clock.monotonicMs();
    return supervisor.current;
  }

  #nextSeed(): Uint8Array {
    if (this.#seeds.length === 0)
      this.#seeds = this.#options.random.bytes(seedBytes * seedsPerDraw);
    const seed = this.#seeds.subarray(0, seedBytes);
    this.#seeds = this.#seeds.subarray(seedBytes);
    return seed;
  }

  /**
   * A leader that cannot write its database proposes nothing, so it would never fall behind its
   * log. This appends an empty entry: if that is not applied, the stall check transfers leadership.
   */
  #probeDatabase(): void {
    // Deferred, because the sequencer may be between checking the log and proposing.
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
    if (this.#waking) return;
    this.#waking = true;
    queueMicrotask(() => {
      this.#waking = false;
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

/** Entries stay in the node's cache, and must not retain the message that they came in. */
const allocateEntry = slabAllocator();

const executionFrom = (result: RequestResult): Execution => {
  const { wallMs } = result;
  if (result.kind === 'executed') {
    const data = allocateEntry(result.data.length);
    data.set(result.data);
    return { kind: 'entry', data, outcome: result.outcome, wallMs };
  }
  const reply = result.kind === 'stale' ? staleReply(result.schemaIndex) : refusalFrom(result);
  return { kind: 'unlogged', reply, wallMs };
};

/** Includes the values, so that a killed write can be resent for a smaller range of rows. */
const fingerprintOf = ({ command }: WriteRequest): string => {
  const hash = createHash('sha256');
  try {
    const { texts, statements, transaction, changesSchema, user } = decodeCommand(command);
    hash.update(
      encodeCommand({
        texts,
        statements,
        transaction,
        changesSchema,
        user,
        schemaIndex: 0,
        requestId: '',
      }),
    );
  } catch {
    // A step of a load, or maintenance.
    hash.update(command);
  }
  return hash.digest('base64');
};
