// Starts worker threads.
import { Worker, type WorkerOptions } from 'node:worker_threads';
import { codeCacheEnvironment } from './code-cache.ts';

/**
 * @param program the file of the thread's program
 * @returns a thread that inherits no environment, and keeps the process alive until it exits
 */
export const startThread = (
  program: URL,
  options: Pick<WorkerOptions, 'name' | 'workerData' | 'transferList' | 'trackUnmanagedFds'>,
): Worker => new Worker(program, { ...options, env: codeCacheEnvironment(program.pathname) });

/** A thread holds about 9 MiB, and starts in 20 ms. */
export const threadIdleMs = 3000;

/** A thread that starts with its first use, and exits after `threadIdleMs` without work. */
export class OnDemandThread {
  readonly #start: () => Worker;
  readonly #isBusy: () => boolean;
  #worker: Worker | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** @param start starts a thread and adds its listeners */
  constructor(start: () => Worker, isBusy: () => boolean) {
    this.#start = start;
    this.#isBusy = isBusy;
  }

  get isRunning(): boolean {
    return this.#worker !== undefined;
  }

  /** Returns the thread, after starting it if necessary. */
  use(): Worker {
    this.#worker ??= this.#launch();
    clearInterval(this.#timer);
    this.#timer = setInterval(() => {
      if (!this.#isBusy()) void this.stop();
    }, threadIdleMs).unref();
    return this.#worker;
  }

  /** Terminates the thread, if it is running. The next use starts another. */
  async stop(): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    clearInterval(this.#timer);
    await worker?.terminate();
  }

  #launch(): Worker {
    const worker = this.#start();
    return worker.prependListener('exit', () => {
      if (this.#worker === worker) void this.stop();
    });
  }
}
