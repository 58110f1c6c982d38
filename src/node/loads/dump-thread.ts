// The program of the thread that builds a database file of a dump: one answer to each message. A
// statement cannot be interrupted, so the thread that hears Ctrl-C must not be the one to run it.
import { parentPort, workerData } from 'node:worker_threads';
import { DumpBuilder } from '#db/load/dump-builder.ts';
import { CodedError } from '#errors.ts';
import { invariant } from '#invariant.ts';
import type { DumpAnswer, DumpOrder } from './build-from-dump.ts';

const port = parentPort;
invariant(port !== null, 'this program runs as a thread');
const { path, timeMs, seed } = workerData as DumpOrder;
const builder = new DumpBuilder(path, timeMs, seed);

const answerTo = (bytes: Uint8Array | null): DumpAnswer => {
  try {
    if (bytes === null) {
      builder.finish();
      builder.close();
    } else builder.write(bytes);
    return { kind: 'done' };
  } catch (error) {
    builder.close();
    if (!(error instanceof CodedError)) throw error;
    const { code, message, details } = error;
    return { kind: 'failed', code, message, hint: details.hint ?? '' };
  }
};

port.on('message', (bytes: Uint8Array | null) => port.postMessage(answerTo(bytes)));
