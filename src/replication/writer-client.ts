// The sequencer's view of the writer process. It gives each request its time and seed, and
// translates the writer's results.

import type { RefusedRequest, RequestResult } from '#db/writer/writer.ts';
import { invariant } from '#invariant.ts';
import type { Clock } from '#io/clock.ts';
import type { Random } from '#io/random.ts';
import { decodeCommand } from '#protocol/command-codec.ts';
import { encodeOutcome } from '#protocol/outcome.ts';
import { slabAllocator } from '#protocol/slab-allocator.ts';
import {
  refused,
  type WriteRefusal,
  type WriteReply,
  type WriteRequest,
} from '#protocol/write-request.ts';
import type { Entry, LogIndex } from '#raft/types.ts';
import type { WriterUsage } from '#workers/writer/watchdog.ts';
import { onResult, type WriterProcess } from '#workers/writer/writer-process.ts';
import type { Batch, Execution, SequencedWriter, StepDone } from './sequencer.ts';

/** The part of the writer process that a leader uses. */
export interface ExecutingWriter extends Pick<WriterProcess, 'abandon'> {
  readonly calls: Pick<WriterProcess['calls'], 'execute' | 'stepHeld' | 'finishHeld'>;
  readonly notify: Pick<WriterProcess['notify'], 'beginHeld' | 'rollback'>;
}

export interface WriterClientOptions {
  readonly supervisor: {
    readonly current: ExecutingWriter | undefined;
    usage(): WriterUsage;
    prepareSpare(): void;
  };
  readonly feed: {
    committed(index: LogIndex): void;
    commitExecuted(entries: readonly Entry[]): void;
  };
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
  readonly random: Pick<Random, 'bytes'>;
  readonly log: { warn(fields: Record<string, unknown>, message: string): void };
}

const seedBytes = 16;
/** One system call per seed would cost more than a small write. */
const seedsPerDraw = 256;
/** A spare writer is started once a request runs this long. Most leaders never need one. */
const spareAfterMs = 250;
/** All steps of a held transaction share one ticket. */
const heldTicket = Number.MAX_SAFE_INTEGER;

const rolledBackBySqlite = refused('transaction_ended', 'one of its statements caused a ROLLBACK');

const refusalFrom = ({ code, message, hint }: RefusedRequest): WriteRefusal =>
  refused(code, hint === '' ? message : `${message}; ${hint}`);

const staleReply = (schemaIndex: number): WriteReply => ({
  kind: 'outcome',
  index: 0,
  outcome: encodeOutcome({ kind: 'schema-changed', schemaIndex }),
});

/** Entries stay in the node's cache, and must not retain the message that they came in. */
const allocateEntry = slabAllocator();

const executionFrom = (result: RequestResult): Execution => {
  const { wallMs } = result;
  if (result.kind === 'executed') {
    const outcome = result.outcome.length === 0 ? undefined : result.outcome;
    const data = allocateEntry(result.data.length);
    data.set(result.data);
    return { kind: 'entry', data, outcome, wallMs };
  }
  const reply = result.kind === 'stale' ? staleReply(result.schemaIndex) : refusalFrom(result);
  return { kind: 'unlogged', reply, wallMs };
};

export class WriterClient implements SequencedWriter {
  /** The number of killed writers, by the error code of the request. */
  readonly kills = new Map<string, number>([['statement_too_expensive', 0]]);
  readonly #options: WriterClientOptions;
  #seeds: Uint8Array = new Uint8Array(0);
  #sentMs = 0;

  constructor(options: WriterClientOptions) {
    this.#options = options;
  }

  applyThrough(index: LogIndex): void {
    this.#options.feed.committed(index);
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
    onResult(this.#writerForCall().calls.execute({ term, firstIndex, requests }), (results) => {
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
    };
    this.#writerForCall().notify.beginHeld(
      foreignKeys === undefined ? begin : { ...begin, foreignKeys },
    );
    queueMicrotask(() => done({ kind: 'outcome', index: 0, outcome: new Uint8Array(0) }));
  }

  run({ command, render }: WriteRequest, done: StepDone): void {
    const step = { ticket: heldTicket, command, render };
    onResult(this.#writerForCall().calls.stepHeld(step), (result) => {
      if (result.kind === 'stale') done(staleReply(result.schemaIndex));
      else if (result.kind === 'refused') done(refusalFrom(result), refusalFrom(result));
      else {
        const { json, schemaPrefix, rolledBack } = result;
        const outcome = encodeOutcome({ kind: 'results', json, error: '', microseconds: 0 });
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
    this.#options.feed.commitExecuted(entries);
  }

  rollback(): void {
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

  #writerForCall(): ExecutingWriter {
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
}
