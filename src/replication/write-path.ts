// Runs the sequencer in a real node: connects it to the writer process and to timers, and works
// out each request's time limit.
import { createHash } from 'node:crypto';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import type { Respond, TimeLimit, WriteRequest } from '#protocol/write-request.ts';
import { Sequencer, type SequencerOptions } from './sequencer.ts';
import { WriterClient, type WriterClientOptions } from './writer-client.ts';

const tickMs = 10;

/** The settings of the same names under `db`. */
export interface WriteSettings {
  readonly writeTimeoutMs: number;
  readonly schemaTimeoutMs: number;
  readonly writeMemoryBytes: number;
  readonly transactionIdleMs: number;
  readonly transactionTotalMs: number;
  readonly transactionBlockMs: number;
}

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

export interface WritePathOptions extends WriterClientOptions {
  readonly raft: SequencerOptions['raft'] & { readonly commitIndex: number };
  readonly driver: { drain(): void };
  readonly settings: WriteSettings;
}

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

export class WritePath {
  readonly sequencer: Sequencer;
  readonly writer: WriterClient;
  readonly settings: WriteSettings;
  readonly #options: WritePathOptions;
  #timer: NodeJS.Timeout | undefined;
  #waking = false;
  #stopped = false;

  constructor(options: WritePathOptions) {
    this.#options = options;
    this.settings = options.settings;
    this.writer = new WriterClient(options);
    this.sequencer = new Sequencer({
      raft: options.raft,
      writer: this.writer,
      clock: options.clock,
      wake: () => this.#wake(),
      fingerprint: fingerprintOf,
      residentBytesMax: options.settings.writeMemoryBytes,
      blockMsMax: options.settings.transactionBlockMs,
    });
  }

  get commitIndex(): number {
    return this.#options.raft.commitIndex;
  }

  /** Queues a write. `respond` is called once: after this node's COMMIT, or with a refusal. */
  submit(write: SubmittedWrite, respond: Respond): void {
    this.sequencer.submit(this.requestOf(write), (reply) => {
      if (reply.kind === 'refused' && reply.code === 'storage_failed') this.probeDatabase();
      respond(reply);
    });
  }

  /** Resolves the time limit of a write. */
  requestOf(write: SubmittedWrite): WriteRequest {
    const { user, requestId, command, render, deadlineMs } = write;
    return { user, requestId, command, render, deadlineMs, limit: this.#limitOf(write) };
  }

  /**
   * A leader that cannot write its database proposes nothing, so it would never fall behind its
   * log. This appends an empty entry: if that is not applied, the stall check transfers leadership.
   */
  probeDatabase(): void {
    // Deferred, because the sequencer may be between checking the log and proposing.
    queueMicrotask(() => {
      this.#options.raft.proposeBarrier();
      this.#wake();
    });
  }

  stop(): void {
    this.#stopped = true;
    clearInterval(this.#timer);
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
    const { kills } = this.writer;
    const previousHangs = kills.get('not_ready');
    this.sequencer.tick();
    // A writer that is blocked in disk I/O may not exit when it is killed.
    if (kills.get('not_ready') !== previousHangs) this.probeDatabase();
    if (this.sequencer.size > 0) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}
