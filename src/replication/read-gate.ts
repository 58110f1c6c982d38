// Delays an API server's reads while the database catches up after startup (see catch-up.ts).

import { pauseTolerantTimeout } from '#io/timers.ts';
import { visibleWaitMs } from '#limits.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';

interface GatedRead {
  readonly requestId: string;
  /** The client accepts old data, so the read goes ahead when catching up takes too long. */
  readonly mayBeStale: boolean;
}

/** Receives a refusal, or nothing if the read may begin. */
type GateCallback = (refusal?: BackendRefusal) => void;

const notCaughtUp = refused(
  'not_ready',
  'this node has not applied its latest writes yet; try again, or read at level none',
);

export class ReadGate {
  #isOpen = false;
  #isOverdue = false;
  /** Set from when the first read waits until the gate opens. */
  #cancelTimeout: (() => void) | undefined;
  #waiting: { readonly read: GatedRead; readonly done: GateCallback }[] = [];

  update(isCatchingUp: boolean): void {
    this.#isOpen = !isCatchingUp;
    if (isCatchingUp || this.#cancelTimeout === undefined) return;
    this.#cancelTimeout();
    this.#cancelTimeout = undefined;
    this.#isOverdue = false;
    this.#release();
  }

  /** Calls `done` once, synchronously if the gate is open. */
  pass(read: GatedRead, done: GateCallback): void {
    if (this.#isOpen) done();
    else if (this.#isOverdue) done(read.mayBeStale ? undefined : notCaughtUp);
    else {
      this.#waiting.push({ read, done });
      this.#cancelTimeout ??= pauseTolerantTimeout(visibleWaitMs, () => {
        this.#isOverdue = true;
        this.#release();
      });
    }
  }

  /** Refuses the waiting reads of a request; false if there are none. */
  cancel(requestId: string): boolean {
    const cancelled = this.#waiting.filter(({ read }) => read.requestId === requestId);
    this.#waiting = this.#waiting.filter(({ read }) => read.requestId !== requestId);
    for (const { done } of cancelled) done(refused('killed', 'the request was cancelled'));
    return cancelled.length > 0;
  }

  #release(): void {
    for (const { read, done } of this.#waiting.splice(0)) this.pass(read, done);
  }
}
