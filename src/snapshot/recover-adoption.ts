// At a start: a snapshot that was to be adopted when the node stopped. The log tells: it begins
// behind an entry that the database does not hold, because the record of the snapshot is in it.
// Then the snapshot lies among the generations, complete, and is made the current one now.
import { hasGeneration, snapshotGeneration } from '#db/storage/generations.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { RecoveredLog } from '#log/durable-log.ts';
import type { OpenWriter } from '#workers/writer/writer-process.ts';
import type { WriterSupervisor } from '#workers/writer/writer-supervisor.ts';

/** The database to start with: the one that was found, or the one that a snapshot brings. */
export const recoverAdoption = async (
  log: RecoveredLog,
  found: OpenWriter,
  supervisor: WriterSupervisor,
  directory: string,
  files: FileSystem,
): Promise<OpenWriter> => {
  if (log.compactedIndex <= found.appliedIndex) return found;
  const generation = snapshotGeneration(log.compactedIndex, log.compactedTerm);
  // Without it the log and the database do not fit: the start is refused.
  if (!hasGeneration(directory, generation, files)) return found;
  supervisor.retire();
  return supervisor.adopt(generation);
};
