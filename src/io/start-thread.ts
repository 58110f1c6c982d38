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

/** A thread that starts with its first message, and exits after `threadIdleMs` without work. */
export class OnDemandThread<Message> {
  readonly #start: () => Worker;
  readonly #isBusy: () => boolean;
  #worker: Worker | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** @param start starts a thread and adds its listeners; 'exit' fires only if it is unexpected */
  constructor(start: () => Worker, isBusy: () => boolean) {
    this.#start = start;
    this.#isBusy = isBusy;
  }

  post(message: Message): void {
    this.#worker ??= this.#start().prependListener('exit', () => void this.stop());
    this.#worker.postMessage(message);
    clearInterval(this.#timer);
    this.#timer = setInterval(() => {
      if (!this.#isBusy()) void this.stop();
    }, threadIdleMs).unref();
  }

  /** Terminates the thread, if it is running. The next message starts another. */
  async stop(): Promise<void> {
    const worker = this.#worker;
    this.#worker = undefined;
    clearInterval(this.#timer);
    await worker?.removeAllListeners('exit').terminate();
  }
}
