// The two long steps of initializing a cluster from a backup. Both log their progress.

import type { BackupOrigin } from '#backup/restore/fetch-main.ts';
import { openRestoreSource, type RestoreSource } from '#backup/restore/fetch-process.ts';
import { describeOtherEngines } from '#backup/restore/other-engines.ts';
import { ProgressReporter } from '#backup/restore/progress-reporter.ts';
import { CodedError } from '#base/errors.ts';
import type { Logger } from '#base/telemetry/logger.ts';
import type { Leadership } from '#cluster/leadership/leadership.ts';
import { describeRebuiltIndexes } from '#db/sqlite/damage.ts';
import { LoadReplication } from '#http/service/load.ts';
import { proposeLoadStep } from '#http/service/writes.ts';
import type { LoadStep } from '#protocol/load-step.ts';
import type { ApplyFeed } from '#replication/apply-feed.ts';
import type { WritePath } from '#replication/write-path.ts';

const progressIntervalMs = 5000;

/** What the restore needs from the running node. */
export interface RestoreContext {
  readonly leadership: Pick<Leadership, 'isLeader'>;
  readonly feed: Pick<ApplyFeed, 'schemaIndex'>;
  /** Used directly, because the node refuses other writes meanwhile. */
  readonly writes: Pick<WritePath, 'submit'>;
}

const logProgress = (log: Logger): ProgressReporter =>
  new ProgressReporter(progressIntervalMs, (line) => log.info(`restoring: ${line}`));

/** Fetches and verifies a backup. @throws CodedError as {@link openRestoreSource} */
export const fetchBackup = async (
  directory: string,
  origin: BackupOrigin,
  log: Logger,
): Promise<RestoreSource> => {
  using progress = logProgress(log);
  const source = await openRestoreSource(directory, origin, {
    progress: progress.update,
    waiting: (message) => log.warn(message),
    outdated: (reason) => log.warn(reason),
  });
  log.info({ name: source.info.name }, 'fetched and verified the backup to restore');
  const { otherEngines = [], rebuiltTables } = source.info;
  if (otherEngines.length > 0) log.warn(describeOtherEngines(otherEngines));
  if (rebuiltTables.length > 0) log.warn(describeRebuiltIndexes(rebuiltTables));
  return source;
};

/**
 * Replicates a backup through the log of this leader.
 *
 * @param isWanted asked before each step, because another leader may have filled the database
 * @throws CodedError
 */
export const replicateBackup = async (
  { info, file }: RestoreSource,
  writes: RestoreContext['writes'],
  isWanted: () => boolean,
  log: Logger,
): Promise<void> => {
  using progress = logProgress(log);
  const startMs = performance.now();
  const client = { user: '', requestId: 'restore' };
  const propose = async (step: LoadStep) => {
    if (step.kind !== 'abandon' && !isWanted()) {
      throw new CodedError('already_exists', 'the restore is no longer the task of this node');
    }
    if ('bytes' in step) {
      progress.update({ phase: 'replicating', done: step.bytes, total: file.bytes });
    }
    return proposeLoadStep({ propose: (write) => writes.submit(write) }, client, step);
  };
  await new LoadReplication(client, () => performance.now(), propose).send(file);
  const tookMs = Math.round(performance.now() - startMs);
  log.info({ ...info, tookMs }, 'the cluster was initialized from a backup');
};
