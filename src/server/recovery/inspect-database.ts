// Reads the state of a stopped node's database in a writer process, which is confined. A process
// that has the Raft log open does not parse the database itself.

import type { Logger } from '#base/telemetry/logger.ts';
import { WriterProcess } from '#db/workers/writer/writer-process.ts';
import type { StoppedWriter } from './stopped-node.ts';

/** Closing checkpoints the WAL. If that is cut short, the next start does it. */
const stopGraceMs = 60_000;

/** The error that is thrown says the same. */
const silent: Pick<Logger, 'error'> = { error: () => undefined };

/** @throws CodedError as {@link WriterProcess.start} */
export const inspectDatabase = async (
  directory: string,
  cluster: string,
): Promise<StoppedWriter> => {
  const start = { directory, cluster, changeBytes: 0, generation: undefined };
  const writer = await WriterProcess.start(start, silent, { onLost: () => undefined });
  await writer.stop(stopGraceMs);
  return { state: writer.started, close: () => undefined };
};
