// One image on the leader: made once, read by every transfer that sends it, gone with the last.

import { type Job, startJob } from '#ipc/job.ts';
import type { Logger } from '#telemetry/logger.ts';
import { makeDeadlineMs } from './bounds.ts';
import { type ImageMade, type ImageOrder, makeImageOf, readImage } from './snapshot-rpc.ts';

const gone = new Error('the image is gone');

/** See the head of this file. */
export class ImageMaker {
  /** Never rejects. */
  readonly made: Promise<ImageMade>;
  /** Resolves when its process is gone, and its files with it. */
  readonly ended: Promise<unknown>;
  #process: Job | undefined;
  #released = false;
  readonly #log: Logger;

  /** Begins when `previous` is over: they share a folder. */
  constructor(order: ImageOrder, previous: Promise<unknown>, log: Logger) {
    this.#log = log;
    const started = previous.then(() => {
      if (this.#released) return undefined;
      this.#process = startJob(new URL('./maker-main.ts', import.meta.url), 'stockade-image');
      return this.#process;
    });
    this.ended = started.then((running) => running?.ended);
    this.made = started.then((running) =>
      running === undefined ? { kind: 'failed', reason: 'given up' } : this.#make(running, order),
    );
  }

  /** A piece of the image; rejects when the process is gone. */
  read(position: number, bytes: number): Promise<Uint8Array> {
    return this.#process?.seam.ask(readImage, { position, bytes }) ?? Promise.reject(gone);
  }

  /** Nobody reads it any more. */
  release(): void {
    this.#released = true;
    this.#process?.release();
  }

  async #make({ seam }: Job, order: ImageOrder): Promise<ImageMade> {
    const timer = setTimeout(() => this.release(), makeDeadlineMs);
    const made = await seam
      .ask(makeImageOf, order)
      .catch((): ImageMade => ({ kind: 'failed', reason: 'the process that makes it ended' }));
    clearTimeout(timer);
    if (made.kind === 'made') {
      this.#log.info({ ...made.offer, readMs: Math.round(made.readMs) }, 'an image was made');
    }
    return made;
  }
}
