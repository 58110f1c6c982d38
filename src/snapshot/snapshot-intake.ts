// One snapshot on its way into this node: its bytes go from the connection to the process that
// writes and checks them, never faster than that writes.

import type { SnapshotOffer } from '#db/snapshot/snapshot-offer.ts';
import { type Job, startJob } from '#ipc/job.ts';
import type { IncomingSnapshot, SnapshotTaker } from '#transport/transport.ts';
import { intakeStartMs } from './bounds.ts';
import {
  discardIntake,
  finishIntake,
  type SnapshotFinished,
  startIntake,
  takeBytes,
} from './snapshot-rpc.ts';

const gone = 'the process that checks the snapshot ended';
const notStarted = 'the process that checks the snapshot did not start in time';

/** What an intake is opened with. */
export interface SnapshotIntakeOptions {
  readonly directory: string;
  readonly cluster: string;
  readonly offer: SnapshotOffer;
  readonly incoming: IncomingSnapshot;
  /** The snapshot is whole and checked, or it is over. Called once. */
  readonly onFinished: (finished: SnapshotFinished) => void;
}

/** See the head of this file. */
export class SnapshotIntakeProcess implements SnapshotTaker {
  readonly ended: Promise<unknown>;
  readonly #options: SnapshotIntakeOptions;
  readonly #process: Job;
  #written = 0;
  #finished = false;

  constructor(options: SnapshotIntakeOptions) {
    this.#options = options;
    this.#process = startJob(new URL('./intake-main.ts', import.meta.url), 'stockade-intake', {
      onLost: () => this.#fail(gone),
    });
    this.ended = this.#process.ended;
    const { directory, cluster, offer, incoming } = options;
    const late = setTimeout(() => this.#fail(notStarted), intakeStartMs).unref();
    this.#process.channel.call(startIntake, { directory, cluster, offer }, (answer) => {
      clearTimeout(late);
      if (answer.kind === 'gone') return;
      if (answer.reply.reason === '') incoming.accept(this);
      else this.#fail(answer.reply.reason);
    });
  }

  onChunk(bytes: Buffer): void {
    this.#process.channel.call(takeBytes, bytes, (answer) => {
      if (answer.kind === 'gone' || this.#finished) return;
      if (answer.reply.reason !== '') {
        this.#fail(answer.reply.reason);
        return;
      }
      this.#written += bytes.length;
      this.#options.incoming.acknowledge(bytes.length);
      if (this.#written === this.#options.offer.bytes) this.#check();
    });
  }

  onClosed(reason: string): void {
    this.#fail(`the connection ended: ${reason}`);
  }

  /** The generation is not wanted: removes it, then ends the process. */
  discard(): void {
    this.#process.channel.call(discardIntake, undefined, () => this.#process.release());
  }

  /** Ends the process; what is a generation by now stays. */
  release(): void {
    this.#process.release();
  }

  #check(): void {
    this.#process.channel.call(finishIntake, undefined, (answer) => {
      if (answer.kind === 'reply') this.#finish(answer.reply);
    });
  }

  #fail(reason: string): void {
    this.#finish({ kind: 'failed', reason });
  }

  #finish(finished: SnapshotFinished): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#options.onFinished(finished);
  }
}
