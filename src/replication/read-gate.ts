// Delays an API server's reads while the database catches up after startup (see catch-up.ts).

import { awakeTimeout } from '#io/timers.ts';
import { visibleWaitMs } from '#limits.ts';
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';

interface GatedRead {
  readonly requestId: string;
  /** The client accepts old data, so the read goes ahead when catching up takes too long. */
  readonly mayBeStale: boolean;
}

/** Receives a refusal, or nothing if the read may begin. */
type Passed = (refusal?: BackendRefusal) => void;

const behind = refused(
  'not_ready',
  'this node has not applied its latest writes yet; try again, or read at level none',
);

export class ReadGate {
  #isOpen = false;
  #isOverdue = false;
  /** Set from when the first read waits until the gate opens. */
  #stopClock: (() => void) | undefined;
  #waiting: { readonly read: GatedRead; readonly passed: Passed }[] = [];

  update(isCatchingUp: boolean): void {
    this.#isOpen = !isCatchingUp;
    if (isCatchingUp || this.#stopClock === undefined) return;
    this.#stopClock();
    this.#stopClock = undefined;
    this.#isOverdue = false;
    this.#release();
  }

  /** Calls `passed` once, synchronously if the gate is open. */
  pass(read: GatedRead, passed: Passed): void {
    if (this.#isOpen) passed();
    else if (this.#isOverdue) passed(read.mayBeStale ? undefined : behind);
    else {
      this.#waiting.push({ read, passed });
      this.#stopClock ??= awakeTimeout(visibleWaitMs, () => {
        this.#isOverdue = true;
        this.#release();
      });
    }
  }

  /** Refuses the waiting reads of a request; false if there are none. */
  cancel(requestId: string): boolean {
    const ended = this.#waiting.filter(({ read }) => read.requestId === requestId);
    this.#waiting = this.#waiting.filter(({ read }) => read.requestId !== requestId);
    for (const { passed } of ended) passed(refused('killed', 'the request was ended'));
    return ended.length > 0;
  }

  #release(): void {
    for (const { read, passed } of this.#waiting.splice(0)) this.pass(read, passed);
  }
}
