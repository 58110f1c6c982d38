// The thread of background-checkpoint.ts. Runs one checkpoint round per message and posts failures
// to a port that the writer polls.

import { parentPort, workerData } from 'node:worker_threads';
import { type SqlError, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { checkpointRound } from '#db/storage/checkpoint.ts';
import { isDiskFull, type OpenFile, systemErrorText, systemFiles } from '#io/file-system.ts';
import type { CheckpointThreadStart } from './background-checkpoint.ts';

const { paths, failurePort, roundsDone } = workerData as CheckpointThreadStart;

/** Stays open: closing any descriptor of the database drops SQLite's POSIX locks on it. */
let database: OpenFile | undefined;

const round = (): SqlError | undefined => {
  try {
    database ??= systemFiles.open(paths.database, 'write');
    checkpointRound(paths, database, systemFiles);
    return undefined;
  } catch (thrown) {
    if (!(thrown instanceof Error)) throw thrown;
    const code = isDiskFull(thrown) ? 'SQLITE_FULL' : 'SQLITE_IOERR';
    return sqlErrorFrom(thrown) ?? { code, message: systemErrorText(thrown) };
  }
};

parentPort?.on('message', () => {
  const failure = round();
  if (failure !== undefined)
    failurePort.postMessage({ code: failure.code, message: failure.message });
  Atomics.add(roundsDone, 0, 1);
  Atomics.notify(roundsDone, 0);
});
