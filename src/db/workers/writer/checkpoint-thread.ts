// The thread of background-checkpoint.ts. Runs one checkpoint round per message and posts failures
// to a port that the writer polls.

import { parentPort, workerData } from 'node:worker_threads';
import {
  isDiskFull,
  openDescriptor,
  openFileOf,
  systemErrorText,
  systemFiles,
} from '#base/io/file-system.ts';
import { type SqlError, sqlErrorFrom, useSqlite } from '#db/sqlite/connection.ts';
import { runCheckpointRound } from '#db/storage/checkpoint.ts';
import type { CheckpointThreadStart } from './background-checkpoint.ts';

const { paths, sqlite, failurePort, roundsDone, descriptor } = workerData as CheckpointThreadStart;
useSqlite(sqlite);

const runRound = (): SqlError | undefined => {
  try {
    if (Atomics.load(descriptor, 0) === 0)
      Atomics.store(descriptor, 0, openDescriptor(paths.database));
    runCheckpointRound(paths, openFileOf(Atomics.load(descriptor, 0)), systemFiles);
    return undefined;
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    const code = isDiskFull(error) ? 'SQLITE_FULL' : 'SQLITE_IOERR';
    return sqlErrorFrom(error) ?? { code, message: systemErrorText(error) };
  }
};

parentPort?.on('message', () => {
  const failure = runRound();
  if (failure !== undefined)
    failurePort.postMessage({ code: failure.code, message: failure.message });
  Atomics.add(roundsDone, 0, 1);
  Atomics.notify(roundsDone, 0);
});
