// Opens the data directory of a stopped node for inspection and repair, holding the node lock.
// Opening changes no more than a normal start does.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { NodeEffects } from '#base/io/effects.ts';
import {
  type ConfigurationStorage,
  readConfigurations,
} from '#config/data-directory/configuration-file.ts';
import type { DirectoryIdentity } from '#config/data-directory/identity-file.ts';
import { refuseLinkedDirectories } from '#config/data-directory/linked-directories.ts';
import { requireLog } from '#config/data-directory/lost-log.ts';
import { readDirectoryIdentity } from '#config/data-directory/node-files.ts';
import { acquireDataLock } from '#db/storage/data-lock.ts';
import type { WriterState } from '#db/writer/writer.ts';
import { configurationCodec } from '#protocol/configuration-codec.ts';
import type { ClusterRecord } from '#protocol/member.ts';
import type { Membership } from '#raft/membership.ts';
import type { LogIndex, Term } from '#raft/types.ts';
import {
  configurationAfter,
  type DatabaseConfiguration,
  recordIn,
  startingConfiguration,
} from '#replication/configuration-store.ts';
import type { DurableLog, LogAppend, RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { openDurableLog } from '#replication/raft-log/open-durable-log.ts';
import { refuseNewerLog } from '#replication/raft-log/recover-log.ts';

/** Segment size during a repair. The node uses its own setting afterwards. */
const segmentBytes = 16 * 1024 * 1024;
/** Maximum size of one read from the log. */
export const readBytesMax = 4 * 1024 * 1024;

/** The durable log with a promise-based interface. */
export interface StoppedLog {
  readonly log: DurableLog;
  /**
   * Appends durably. Rejects with `disk_full` (a running node would wait) or the disk's error; all
   * later appends then fail too.
   */
  append(append: LogAppend): Promise<void>;
  /** Idempotent. */
  close(): Promise<void>;
}

const diskFullError = (directory: string): CodedError =>
  new CodedError('disk_full', `the disk has no space for writing to ${directory}`, {
    hint: 'Free some space, then run the same command again. Its partial work is discarded.',
  });

/** @throws CodedError if the log cannot be opened */
export const openStoppedLog = async (directory: string): Promise<StoppedLog> => {
  let pendingAppend:
    | { readonly resolve: () => void; readonly reject: (error: Error) => void }
    | undefined;
  let failure: Error | undefined;
  const fail = (error: Error): void => {
    failure ??= error;
    pendingAppend?.reject(failure);
  };
  let sequence = 0;
  let closing: Promise<void> | undefined;
  const log = await openDurableLog(
    { directory, segmentBytes, recentBytesMax: readBytesMax },
    {
      onDurable: () => pendingAppend?.resolve(),
      onDiskFull: (full) => {
        if (full) fail(diskFullError(directory));
      },
      onFailed: fail,
    },
  );
  return {
    log,
    append: (append) =>
      new Promise((resolve, reject) => {
        pendingAppend = { resolve, reject };
        // After a failure between two appends, the log would drop this one silently.
        if (failure !== undefined) {
          reject(failure);
          return;
        }
        sequence += 1;
        log.append(sequence, append);
      }),
    close: () => {
      closing ??= log.close();
      return closing;
    },
  };
};

/** What recovery needs of a database. */
export interface StoppedWriter {
  readonly state: Omit<WriterState, 'outcomeChain'>;
  close(): void;
}

type OpenDatabase<Writer> = (directory: string, cluster: string) => Promise<Writer>;

export interface StoppedNode<Writer extends StoppedWriter = StoppedWriter> {
  readonly directory: string;
  readonly identity: DirectoryIdentity;
  readonly writer: Writer;
  readonly stopped: StoppedLog;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** The newest configuration in its log, committed or not, and its record. */
  readonly membership: Membership;
  readonly record: ClusterRecord;
  close(): Promise<void>;
}

export const logDirectory = (dataDirectory: string): string => join(dataDirectory, 'raft');

/** The newest configuration, committed or not. @throws CodedError `log_damaged` */
export const newestConfiguration = (
  stored: ConfigurationStorage['stored'],
  log: RecoveredLog,
  database: DatabaseConfiguration,
): { readonly record: ClusterRecord; readonly membership: Membership } => {
  const start = startingConfiguration(stored, log, database);
  const later = log.configurationEntries.filter(({ index }) => index > start.index);
  const { data } = later.reduce(configurationAfter, start);
  return { record: recordIn(data), membership: configurationCodec.decode(data).membership };
};

/**
 * @throws CodedError `data_directory_in_use` while the node runs, `data_directory_foreign`,
 *   `log_damaged`, `storage_failed`
 */
export const openStoppedNode = async <Writer extends StoppedWriter>(
  directory: string,
  effects: NodeEffects,
  open: OpenDatabase<Writer>,
): Promise<StoppedNode<Writer>> => {
  const identity = readDirectoryIdentity(directory, effects.files);
  refuseLinkedDirectories(directory, effects.files);
  await using onFailure = new AsyncDisposableStack();
  const lock = acquireDataLock('node', directory, effects.files);
  onFailure.defer(() => lock.release());
  requireLog(directory, identity, effects.files);
  refuseNewerLog(effects.files, logDirectory(directory));
  const stored = readConfigurations(directory, identity, effects.files);
  const writer = await open(directory, identity.cluster);
  onFailure.defer(() => writer.close());
  const stopped = await openStoppedLog(logDirectory(directory));
  onFailure.defer(() => stopped.close());
  const { recovered } = stopped.log;
  const { appliedIndex } = writer.state;
  if (recovered.lastIndex < appliedIndex || recovered.compactedIndex > appliedIndex) {
    throw new CodedError(
      'log_damaged',
      `the log and the database of ${directory} are inconsistent with each other`,
      {
        hint: 'Start the node once, as a snapshot may be half installed; then stop it and try again. If it does not start: "A log or a database cannot be read" in docs/guides/recovery.md.',
      },
    );
  }
  const lastTerm = recovered.terms.at(-1)?.term ?? recovered.compactedTerm;
  const configuration = newestConfiguration(stored, recovered, writer.state);
  const opened = onFailure.move();
  return {
    directory,
    identity,
    writer,
    stopped,
    lastTerm,
    ...configuration,
    lastIndex: recovered.lastIndex,
    close: () => opened.disposeAsync(),
  };
};
