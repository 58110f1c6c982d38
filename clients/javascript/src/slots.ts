// Limits how many calls run at once, so that a burst does not open a connection for each.

interface Waiter {
  /** Undefined once it has been called. */
  start: (() => void) | undefined;
  next: Waiter | undefined;
}

/** A semaphore that serves its waiters in order. */
export class Slots {
  /** Negative while work that could not wait exceeds the limit. */
  #free: number;
  readonly #waitMsMax: number;
  #first: Waiter | undefined;
  #last: Waiter | undefined;

  /** @param waitMsMax the deadline of the work, which then runs without a slot, only to fail */
  constructor(count: number, waitMsMax: number) {
    this.#free = count;
    this.#waitMsMax = waitMsMax;
  }

  /** Runs `work` as soon as a slot is free. */
  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#free > 0) this.#free -= 1;
    else await this.#wait();
    try {
      return await work();
    } finally {
      this.#release();
    }
  }

  /** Runs `work` even if no slot is free. It counts all the same, so waiters come after it. */
  async runAtOnce<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#free -= 1;
    try {
      return await work();
    } finally {
      this.#release();
    }
  }

  #wait(): Promise<void> {
    return new Promise((resolve) => {
      const start = (): void => {
        clearTimeout(timer);
        waiter.start = undefined;
        this.#free -= 1;
        resolve();
      };
      const timer = setTimeout(start, this.#waitMsMax);
      const waiter: Waiter = { start, next: undefined };
      if (this.#last === undefined) this.#first = waiter;
      else this.#last.next = waiter;
      this.#last = waiter;
    });
  }

  #release(): void {
    this.#free += 1;
    for (let waiter = this.#first; waiter !== undefined; waiter = this.#first) {
      if (this.#free <= 0 && waiter.start !== undefined) return;
      this.#first = waiter.next;
      waiter.start?.();
    }
    this.#last = undefined;
  }
}
