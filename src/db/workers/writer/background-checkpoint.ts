// Runs large WAL checkpoints in a thread of the writer process, so that writes do not wait. The
// thread runs only while it has work; most nodes never need it. It reports through shared
// memory, not a channel, because the writer asks and waits without returning to its event loop.
import {
  MessageChannel,
  type MessagePort,
  receiveMessageOnPort,
  type Worker,
} from 'node:worker_threads';
import { openFileOf } from '#base/io/file-system.ts';
import { OnDemandThread, startThread } from '#base/io/start-thread.ts';
import { currentSqlite } from '#db/extensions/binding.ts';
import type { SqlError } from '#db/sqlite/connection.ts';
import type { DatabasePaths } from '#db/storage/database-files.ts';
import type { BackgroundCheckpointer } from '#db/storage/write-ahead-log.ts';

export interface CheckpointThreadStart {
  readonly paths: DatabasePaths;
  /** The writer's version of SQLite. */
  readonly sqlite: string;
  /** Receives the error of each failed round. */
  readonly failurePort: MessagePort;
  /** A counter in shared memory. */
  readonly roundsDone: Int32Array;
  /**
   * The descriptor of the database in shared memory, 0 before the first round. It outlives the
   * threads, because closing any descriptor of the database drops SQLite's POSIX locks on it.
   */
  readonly descriptor: Int32Array;
}

const sharedInteger = (): Int32Array =>
  new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));

/** Bounds the wait for a round when the database closes, in case the thread has died. */
const settleMsMax = 60_000;

/** For one generation of the database. */
export const createBackgroundCheckpointer = (paths: DatabasePaths): BackgroundCheckpointer => {
  const roundsDone = sharedInteger();
  const descriptor = sharedInteger();
  let failures: MessagePort | undefined;
  let failure: SqlError | undefined;
  const readFailure = (): SqlError | undefined => {
    failure ??= failures && (receiveMessageOnPort(failures)?.message as SqlError | undefined);
    return failure;
  };
  let roundsStarted = 0;
  const isRunning = (): boolean => Atomics.load(roundsDone, 0) !== roundsStarted;
  const start = (): Worker => {
    const { port1, port2: failurePort } = new MessageChannel();
    failures = port1;
    const workerData: CheckpointThreadStart = {
      paths,
      sqlite: currentSqlite(),
      failurePort,
      roundsDone,
      descriptor,
    };
    const program = new URL('./checkpoint-thread.ts', import.meta.url);
    const worker = startThread(program, {
      name: 'checkpoint',
      workerData,
      transferList: [failurePort],
      trackUnmanagedFds: false,
    });
    // No error handler, on purpose: the writer must exit, because the round would never end.
    worker.unref();
    return worker;
  };
  const thread = new OnDemandThread(start, () => isRunning() || readFailure() !== undefined);
  return {
    begin: () => {
      roundsStarted = (roundsStarted + 1) | 0;
      thread.use().postMessage(undefined);
    },
    isRunning,
    failure: readFailure,
    settle: () => {
      if (isRunning()) Atomics.wait(roundsDone, 0, (roundsStarted - 1) | 0, settleMsMax);
    },
    close: () => {
      void thread.stop();
      const fd = Atomics.exchange(descriptor, 0, 0);
      if (fd !== 0) openFileOf(fd).close();
    },
  };
};
