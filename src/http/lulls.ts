// Moments between the requests of clients that stay connected. A request passes the loop several
// times, and would meet a handshake each time: these wait for its end, a few milliseconds at most.
// A front that is never without a request has no lulls, and nothing waits for one.
import { lullWaitMsMax } from './front-limits.ts';

/** See the head of this file. */
export class Lulls {
  readonly #nowMs: () => number;
  #underWay = 0;
  #busySinceMs = 0;
  #waiting: { readonly work: () => void; readonly timer: NodeJS.Timeout } | undefined;

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** A request is taken up. */
  begun(): void {
    if (this.#underWay === 0) this.#busySinceMs = this.#nowMs();
    this.#underWay += 1;
  }

  /** Once for each that was begun. */
  ended(): void {
    this.#underWay -= 1;
    if (this.#underWay === 0) this.#wake();
  }

  /** Calls `work` now, or when what is under way has had its time. For one caller at a time. */
  inNext(work: () => void): void {
    const leftMs = this.#busySinceMs + lullWaitMsMax - this.#nowMs();
    if (this.#underWay === 0 || leftMs <= 0) work();
    else this.#waiting = { work, timer: setTimeout(this.#wake, leftMs) };
  }

  readonly #wake = (): void => {
    if (this.#waiting === undefined) return;
    clearTimeout(this.#waiting.timer);
    setImmediate(this.#waiting.work);
    this.#waiting = undefined;
  };
}
