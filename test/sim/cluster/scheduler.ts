// Runs the product's asynchronous code in simulated time. The global timers are replaced for the
// length of a run, and all promise callbacks that an event causes run before the next event. Each
// timer therefore belongs to the process whose event has set it, and ends with that process.
import { createEventQueue } from '#test/sim/event-queue.ts';

/** One run of a node's program. */
export interface Process {
  isAlive: boolean;
  /** Its events wait until then, as after SIGSTOP. */
  pausedUntilMs: number;
  /** Called after each of its events, and again after the promise callbacks. */
  afterEvent?: () => void;
}

export const createProcess = (): Process => ({ isAlive: true, pausedUntilMs: 0 });

/** As much of Node's `Timeout` as the product uses. */
class Timer {
  isCancelled = false;

  [Symbol.dispose](): void {
    this.isCancelled = true;
  }
}

/** Node runs the callback of `nextTick` only when no promise callback is left. */
const drainPromises = (): Promise<void> => new Promise((resolve) => process.nextTick(resolve));

type Callback = (...values: unknown[]) => void;

export class Scheduler {
  /** The process of the operator, the clients and the checks, which never stops. */
  readonly outside = createProcess();
  readonly #queue = createEventQueue();
  #current = this.outside;
  #hasRun = false;

  /** Whole milliseconds since the start. */
  get nowMs(): number {
    return this.#queue.now;
  }

  after(owner: Process, delayMs: number, action: () => void, timer = new Timer()): Disposable {
    this.#queue.schedule(Math.ceil(delayMs), () => {
      if (timer.isCancelled || !owner.isAlive) return;
      const pausedMs = owner.pausedUntilMs - this.nowMs;
      if (pausedMs > 0) {
        this.after(owner, pausedMs, action, timer);
        return;
      }
      this.#current = owner;
      this.#hasRun = true;
      action();
      owner.afterEvent?.();
    });
    return timer;
  }

  every(owner: Process, intervalMs: number, action: () => void): Disposable {
    const timer = new Timer();
    const repeat = (): void => {
      this.after(owner, intervalMs, repeat, timer);
      action();
    };
    return this.after(owner, intervalMs, repeat, timer);
  }

  /** Call it only in an event. The caller continues in the same process. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.after(this.#current, ms, resolve));
  }

  /** Never returns to Node's event loop, so no other code sees the replaced timers. */
  async runUntil(isOver: () => boolean): Promise<void> {
    await drainPromises();
    using _timers = this.#replaceTimers();
    while (!isOver() && this.#queue.runNext()) {
      if (!this.#hasRun) continue;
      this.#hasRun = false;
      await drainPromises();
      this.#current.afterEvent?.();
    }
  }

  #replaceTimers(): Disposable {
    const clear = (timer?: Disposable): void => timer?.[Symbol.dispose]();
    const simulated = {
      setTimeout: (callback: Callback, ms: number, value?: unknown) =>
        this.after(this.#current, Math.max(1, ms), () => callback(value)),
      setInterval: (callback: Callback, ms: number) => this.every(this.#current, ms, callback),
      setImmediate: (callback: Callback) => this.after(this.#current, 0, callback),
      clearTimeout: clear,
      clearInterval: clear,
      clearImmediate: clear,
    };
    const real = {
      setTimeout,
      setInterval,
      setImmediate,
      clearTimeout,
      clearInterval,
      clearImmediate,
    };
    Object.assign(globalThis, simulated);
    return { [Symbol.dispose]: () => void Object.assign(globalThis, real) };
  }
}
