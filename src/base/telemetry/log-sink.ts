// Writes a node's log to standard error without ever waiting for it. Standard error may be a file
// on a full disk, a pipe or socket that nobody reads, or a terminal on which someone typed Ctrl-S.
//
// Lines wait in a bounded buffer, and one write at a time runs on the thread pool. When the buffer
// is full, the oldest lines are dropped, because the last ones say why a node has exited.
import { spawnSync } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { write } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { messageOf } from '#base/errors.ts';
import { systemErrorCode } from '#base/io/file-system.ts';
import { pauseTolerantTimeout, withTimeout } from '#base/io/timers.ts';
import type { Alarms } from './alarms.ts';
import type { Logger } from './logger.ts';

const standardError = 2;
/** In characters. It holds a burst of all that a child may print; see base/ipc/child-output.ts. */
const bufferLengthMax = 4 * 1024 * 1024;
/** Half of a pipe's capacity, so that a pipe which is being read takes a batch whole. */
const batchLength = 32 * 1024;
/** A batch that takes longer is a fault. */
const batchMsMax = 5000;
/** The pauses before another attempt: at a full pipe, and during a fault. */
const retryMs = { full: 10, faulty: 250 };
/** How long the last lines may delay an exit. */
const flushMsMax = 2000;

const writeOnPool = promisify(write);

/** Emits `fault` whenever that property changes. */
export class LogSink extends EventEmitter<{ fault: [] }> {
  /** Oldest first, without the batch that is being written. */
  readonly #lines: string[] = [];
  #length = 0;
  /** The rest of that batch, between two attempts to write it. */
  #refused: Uint8Array | undefined;
  #draining: Promise<void> | undefined;
  #fault: string | undefined;
  #droppedLines = 0;

  /** Why lines are late or dropped. A fault lasts until the buffer is empty. */
  get fault(): string | undefined {
    return this.#fault;
  }

  /** Since the start. */
  get droppedLines(): number {
    return this.#droppedLines;
  }

  /** Takes a line with its end. Never waits or throws. */
  write(line: string): void {
    this.#lines.push(line);
    this.#length += line.length;
    // Not at once: if the caller exits next, `flushAtExit` must still find the line.
    this.#draining ??= Promise.resolve().then(() => this.#drain());
    if (this.#length <= bufferLengthMax) return;
    this.#droppedLines += this.#take(Math.max(line.length, batchLength)).length;
    this.#fail('it is too slow');
  }

  /** Waits briefly until all lines are written. */
  async flush(): Promise<void> {
    if (this.#draining !== undefined) await withTimeout(this.#draining, flushMsMax, undefined);
  }

  /**
   * As `flush`, but no other code runs meanwhile, as a fatal error requires. A child writes the
   * lines, because a child can be killed at the deadline and a write cannot.
   */
  flushAtExit(): void {
    const lines = Buffer.from(this.#take(this.#length).join(''));
    const input = this.#refused === undefined ? lines : Buffer.concat([this.#refused, lines]);
    if (input.length === 0) return;
    const { pid } = spawnSync('/bin/cat', {
      input,
      stdio: ['pipe', standardError, 'ignore'],
      env: {},
      timeout: flushMsMax,
      killSignal: 'SIGKILL',
    });
    if (pid > 0) return;
    // No child starts without memory or descriptors. The pool still writes, but cannot report back.
    write(standardError, input, () => undefined);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, flushMsMax);
  }

  async #drain(): Promise<void> {
    while (this.#lines.length > 0) {
      const cancelTimeout = pauseTolerantTimeout(batchMsMax, () => this.#fail('it is blocked'));
      await this.#writeBatch(Buffer.from(this.#take(batchLength).join('')));
      cancelTimeout();
    }
    this.#draining = undefined;
    if (this.#fault === undefined) return;
    this.#fault = undefined;
    this.emit('fault');
  }

  /** Never gives up: that leaves no half line, and finds the end of a fault in a quiet log. */
  async #writeBatch(batch: Buffer): Promise<void> {
    let rest = batch;
    while (rest.length > 0) {
      try {
        rest = rest.subarray((await writeOnPool(standardError, rest)).bytesWritten);
      } catch (error) {
        const reason = systemErrorCode(error) ?? messageOf(error);
        if (reason !== 'EAGAIN') {
          this.#fail(reason);
          this.#droppedLines += this.#take(this.#length).length;
        }
        this.#refused = rest;
        const pauseMs = this.#fault === undefined ? retryMs.full : retryMs.faulty;
        await sleep(pauseMs, undefined, { ref: false });
        this.#refused = undefined;
      }
    }
  }

  /** Removes the oldest lines, until they have `length` characters. */
  #take(length: number): readonly string[] {
    const lengthToKeep = this.#length - length;
    let count = 0;
    for (const line of this.#lines) {
      if (count > 0 && this.#length <= lengthToKeep) break;
      this.#length -= line.length;
      count += 1;
    }
    return this.#lines.splice(0, count);
  }

  #fail(reason: string): void {
    if (this.#fault !== undefined) return;
    this.#fault = reason;
    // Listeners log, and `write` may have been called in the middle of any other work.
    queueMicrotask(() => this.emit('fault'));
  }
}

/** Keeps the alarm `logging_failed` up to date, and marks each gap in the log itself. */
export const reportSinkFaults = (sink: LogSink, alarms: Alarms, log: Logger): void => {
  let reportedLines = 0;
  const update = (): void => {
    if (sink.fault !== undefined) {
      alarms.raise(
        'logging_failed',
        `standard error does not take the log (${sink.fault}), so lines may be dropped. Check the program or disk that receives it.`,
      );
      return;
    }
    alarms.clear('logging_failed');
    const lines = sink.droppedLines - reportedLines;
    reportedLines = sink.droppedLines;
    if (lines > 0) log.warn({ lines }, 'lines of this log were dropped');
  };
  sink.on('fault', update);
  update();
};
