// Runs large WAL checkpoints in a thread of the writer process, so that writes do not wait. The
// thread starts on first use; most nodes never need it.
import {
  MessageChannel,
  type MessagePort,
  receiveMessageOnPort,
  type Worker,
} from 'node:worker_threads';
import type { SqlError } from '#db/sqlite/connection.ts';
import type { DatabasePaths } from '#db/storage/database-files.ts';
import type { BackgroundCheckpointer } from '#db/storage/write-ahead-log.ts';
import { startThread } from '#io/start-thread.ts';

export interface CheckpointThreadStart {
  readonly paths: DatabasePaths;
  /** Receives the error of each failed round. */
  readonly failurePort: MessagePort;
  /** A counter in shared memory. */
  readonly roundsDone: Int32Array;
}

/** Bounds the wait for a round when the database closes, in case the thread has died. */
const settleMsMax = 60_000;

/** For one generation of the database. */
export const backgroundCheckpointer = (paths: DatabasePaths): BackgroundCheckpointer => {
  const roundsDone = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const { port1: failures, port2: failurePort } = new MessageChannel();
  let thread: Worker | undefined;
  let begun = 0;
  const isRunning = (): boolean => Atomics.load(roundsDone, 0) !== begun;
  const start = (): Worker => {
    const workerData: CheckpointThreadStart = { paths, failurePort, roundsDone };
    const program = new URL('./checkpoint-thread.ts', import.meta.url);
    const started = startThread(program, {
      name: 'checkpoint',
      workerData,
      transferList: [failurePort],
    });
    // No error handler, on purpose: the writer must exit, as closing the thread's file drops its
    // locks.
    started.unref();
    return started;
  };
  return {
    begin: () => {
      thread ??= start();
      begun = (begun + 1) | 0;
      thread.postMessage(undefined);
    },
    isRunning,
    failure: () => receiveMessageOnPort(failures)?.message as SqlError | undefined,
    settle: () => {
      if (isRunning()) Atomics.wait(roundsDone, 0, (begun - 1) | 0, settleMsMax);
    },
    close: () => {
      failures.close();
      void thread?.terminate();
    },
  };
};
