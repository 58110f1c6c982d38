// The thread of write-back-aside.ts: one round for each message, and its answer on a port that the
// writer looks at when it likes.

import { parentPort, workerData } from 'node:worker_threads';
import { type SqlError, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { checkpointRound } from '#db/storage/checkpoint.ts';
import { isDiskFull, type OpenFile, systemErrorText, systemFiles } from '#io/file-system.ts';
import type { CheckpointThreadStart } from './background-checkpoint.ts';

const { paths, answers, roundsDone } = workerData as CheckpointThreadStart;

/** Closed with the thread: to close a file of the database drops the locks SQLite has on it. */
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
  if (failure !== undefined) answers.postMessage({ code: failure.code, message: failure.message });
  Atomics.add(roundsDone, 0, 1);
  Atomics.notify(roundsDone, 0);
});
