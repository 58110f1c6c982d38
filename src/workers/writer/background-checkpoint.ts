// Writes back much of the write-ahead log in a thread of the writer's process, so that writes need
// not wait for it. The thread is started when it is first needed; most nodes never have one.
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

/** What the thread is started with. */
export interface CheckpointThreadStart {
  readonly paths: DatabasePaths;
  /** Takes the error of each round that has failed. */
  readonly answers: MessagePort;
  /** One number, in shared memory. */
  readonly roundsDone: Int32Array;
}

/** How long a database that is closed waits for a round; a thread that has died ends none. */
const settleMsMax = 60_000;

/** For one generation of the database. */
export const backgroundCheckpointer = (paths: DatabasePaths): BackgroundCheckpointer => {
  const roundsDone = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  const { port1: failures, port2: answers } = new MessageChannel();
  let thread: Worker | undefined;
  let begun = 0;
  const isRunning = (): boolean => Atomics.load(roundsDone, 0) !== begun;
  const start = (): Worker => {
    const workerData: CheckpointThreadStart = { paths, answers, roundsDone };
    const program = new URL('./checkpoint-thread.ts', import.meta.url);
    const started = startThread(program, {
      name: 'write-back',
      workerData,
      transferList: [answers],
    });
    // Nobody hears its errors: they end the writer, whose locks have gone with the thread's file.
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
