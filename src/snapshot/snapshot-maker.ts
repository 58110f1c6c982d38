// One snapshot on the leader: made once, read by every transfer that sends it, gone with the last.

import { type Job, startJob } from '#ipc/job.ts';
import type { Logger } from '#telemetry/logger.ts';
import { makeDeadlineMs } from './bounds.ts';
import {
  makeSnapshotOf,
  readSnapshot,
  type SnapshotMade,
  type SnapshotOrder,
} from './snapshot-rpc.ts';

const gone = new Error('the snapshot is gone');

/** See the head of this file. */
export class SnapshotMaker {
  /** Never rejects. */
  readonly made: Promise<SnapshotMade>;
  /** Resolves when its process is gone, and its files with it. */
  readonly ended: Promise<unknown>;
  #process: Job | undefined;
  #released = false;
  readonly #log: Logger;

  /** Begins when `previous` is over: they share a directory. */
  constructor(order: SnapshotOrder, previous: Promise<unknown>, log: Logger) {
    this.#log = log;
    const started = previous.then(() => {
      if (this.#released) return undefined;
      this.#process = startJob(new URL('./maker-main.ts', import.meta.url), 'stockade-snapshot');
      return this.#process;
    });
    this.ended = started.then((running) => running?.ended);
    this.made = started.then((running) =>
      running === undefined ? { kind: 'failed', reason: 'given up' } : this.#make(running, order),
    );
  }

  /** A piece of the snapshot; rejects when the process is gone. */
  read(position: number, bytes: number): Promise<Uint8Array> {
    return this.#process?.channel.ask(readSnapshot, { position, bytes }) ?? Promise.reject(gone);
  }

  /** Nobody reads it any more. */
  release(): void {
    this.#released = true;
    this.#process?.release();
  }

  async #make({ channel }: Job, order: SnapshotOrder): Promise<SnapshotMade> {
    const timer = setTimeout(() => this.release(), makeDeadlineMs);
    const made = await channel
      .ask(makeSnapshotOf, order)
      .catch((): SnapshotMade => ({ kind: 'failed', reason: 'the process that makes it ended' }));
    clearTimeout(timer);
    if (made.kind === 'made') {
      this.#log.info({ ...made.offer, readMs: Math.round(made.readMs) }, 'a snapshot was made');
    }
    return made;
  }
}
