// Keeps automatic bootstrap from creating a cluster without the data that its store has: an empty
// one, or one from a forgotten `restore.auto`. After the loss of all disks, that cluster would be
// ready and take writes as if nothing had happened.

import { startFetchJob } from '#backup/restore/fetch-process.ts';
import { describeStore } from '#backup/store/backup-store.ts';
import { readStoreSettings } from '#backup/store/open-store.ts';
import { describeFailure, toCodedError } from '#base/errors.ts';
import type { Clock } from '#base/io/clock.ts';
import type { FileReader } from '#base/io/file-system.ts';
import type { NodeConfig } from '#config/config.ts';
import { startsFromBackup } from './rebuild.ts';

/** Each look starts a process and lists the store. */
const lookIntervalMs = 10_000;

/**
 * Returns a function that says why this node must not create a cluster now, or else undefined.
 *
 * @param readStoreFile gives the current copy of the store file, which may be repaired meanwhile
 */
export const watchEmptyStart = (
  config: NodeConfig,
  readStoreFile: () => Promise<FileReader>,
  clock: Clock,
): (() => Promise<string | undefined>) => {
  const { store: path, beginEmptyAfter, rebuild } = config.backup.auto;
  if (path === undefined || rebuild) return async () => undefined;
  const [first, otherwise] = startsFromBackup(config)
    ? ['remove restore.auto, and ', 'with the data of restore.auto']
    : ['', 'empty'];
  const look = async (): Promise<string | undefined> => {
    const store = readStoreSettings(path, await readStoreFile());
    using job = startFetchJob({});
    const newest = await job.calls.findNewestBackup({ store });
    // The consent names a backup, so a forgotten one does not cover the next loss.
    if (newest === undefined || newest === beginEmptyAfter) return undefined;
    return `all nodes are empty, but the store has backups. To restore them, ${first}restart the nodes with backup.auto.rebuild=true. To begin ${otherwise}, restart them with backup.auto.beginEmptyAfter=${newest} (the newest in ${describeStore(store)})`;
  };
  let last: { readonly atMs: number; readonly reason: string | undefined } | undefined;
  return async () => {
    if (last === undefined || clock.monotonicMs() - last.atMs >= lookIntervalMs) {
      const reason = await look().catch(
        (error: unknown) =>
          `cannot tell whether the store has backups: ${describeFailure(toCodedError(error))}`,
      );
      last = { atMs: clock.monotonicMs(), reason };
    }
    return last.reason;
  };
};
