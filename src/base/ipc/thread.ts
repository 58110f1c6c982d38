// A channel to a worker thread that runs only while it has calls to serve.
import { Duplex } from 'node:stream';
import { type MessagePort, parentPort, type Worker } from 'node:worker_threads';
import { invariant } from '#base/invariant.ts';
import { writeCodeCache } from '#base/io/code-cache.ts';
import { OnDemandThread } from '#base/io/start-thread.ts';
import { Channel, type Remote } from './channel.ts';

/** Both ends are this process. */
const channelOptions = { frameBytesMax: Number.POSITIVE_INFINITY, onClose: () => undefined };

const streamOf = (port: Worker | MessagePort): Duplex => {
  const stream = new Duplex({
    read: () => undefined,
    write: (bytes: Buffer, _encoding, done) => {
      // A copy, because a message carries the whole pool that a small buffer is part of.
      port.postMessage(new Uint8Array(bytes), []);
      done();
    },
  });
  port.on('message', (bytes: Uint8Array) => stream.push(bytes));
  return stream;
};

/** Calls the methods that a thread passes to {@link serveThread}. */
export class ThreadClient<Service> {
  readonly #thread: OnDemandThread;
  #remote: Remote<Service> | undefined;
  #pendingCalls = 0;

  /** @param hasState whether the thread must keep running although no call is pending */
  constructor(start: () => Worker, hasState = (): boolean => false) {
    this.#thread = new OnDemandThread(
      () => this.#connect(start()),
      () => this.#pendingCalls > 0 || hasState(),
    );
  }

  get isRunning(): boolean {
    return this.#thread.isRunning;
  }

  /** Starts the thread if necessary. Rejects if it exits or is stopped before it replies. */
  async call<Reply>(send: (remote: Remote<Service>) => Promise<Reply>): Promise<Reply> {
    this.#thread.use();
    invariant(this.#remote !== undefined, 'a running thread has a channel');
    this.#pendingCalls += 1;
    try {
      return await send(this.#remote);
    } finally {
      this.#pendingCalls -= 1;
    }
  }

  /** Terminates the thread, if it is running. The next call starts another. */
  stop(): Promise<void> {
    return this.#thread.stop();
  }

  #connect(worker: Worker): Worker {
    let failure = new Error('its thread has exited');
    worker.unref();
    const channel = new Channel(streamOf(worker), {
      ...channelOptions,
      closedError: () => failure,
    });
    // 'exit' follows every error.
    worker.on('error', (error: Error) => {
      failure = error;
    });
    worker.on('exit', () => channel.close());
    this.#remote = channel.remote<Service>();
    return worker;
  }
}

/** In a thread: serves a plain object of methods to its {@link ThreadClient}. */
export const serveThread = (service: object, options?: Parameters<Channel['serve']>[1]): void => {
  invariant(parentPort !== null, 'this program runs as a thread');
  writeCodeCache();
  new Channel(streamOf(parentPort), channelOptions).serve(service, options);
};
