// Opens change capture for a generation.

import type { FileSystem } from '#base/io/file-system.ts';
import type { DatabasePaths } from '#db/storage/database-files.ts';
import { vacuumedAt } from '#db/storage/generations.ts';
import { Capture } from './capture.ts';
import { ChangeStore } from './change-store.ts';

export interface CaptureSettings {
  /** The size limit for retained events. */
  readonly retainedBytes: number;
  /** Reports a failure that leaves a gap in the stream. */
  readonly onProblem: (error: unknown) => void;
}

/** Metrics of change capture. */
export interface CaptureMetrics {
  /** Every change up to this entry is stored or covered by a gap. */
  readonly storedIndex: number;
  /** The size of the retained events. */
  readonly retainedBytes: number;
  /** Gaps, since this writer was opened. */
  readonly gaps: number;
}

/** Capture from the database in use. */
export interface OpenCapture {
  /** Captures the changes of the last batch. Never throws. */
  follow(): void;
  /** Makes the stored events durable. Call this before a checkpoint. */
  sync(): void;
  /** Records delivery up to this entry. */
  noteHighWater(index: number): void;
  /** See `ChangeStore.erase`. */
  erase(index: number): void;
  metrics(): CaptureMetrics;
  /** Call this after closing the database. */
  close(): void;
}

/** Captures nothing. The missed entries become a gap when capture resumes. */
const disabledCapture = (store: ChangeStore): Pick<OpenCapture, 'follow' | 'sync' | 'metrics'> => ({
  follow: () => undefined,
  sync: () => undefined,
  metrics: () => ({ storedIndex: store.position.index, retainedBytes: store.bytes, gaps: 0 }),
});

/**
 * Starts capture. If the database's pages cannot be parsed, it reports the problem and captures
 * nothing, so that the database stays available.
 *
 * @throws CodedError `format_too_new`; file system errors
 */
export const openCapture = (
  { retainedBytes, onProblem }: CaptureSettings,
  { database, writeAheadLog }: DatabasePaths,
  appliedIndex: number,
  { files, dataDirectory }: { readonly files: FileSystem; readonly dataDirectory: string },
): OpenCapture => {
  const store = ChangeStore.open(dataDirectory, appliedIndex, retainedBytes, files);
  const openFiles = [files.open(database, 'read'), files.open(writeAheadLog, 'read')] as const;
  const common = {
    erase: (index: number) => store.erase(index),
    noteHighWater: (index: number) => {
      try {
        store.noteHighWater(index);
      } catch (thrown) {
        // The mark is sent repeatedly, and a stale one only causes duplicate deliveries.
        onProblem(thrown);
      }
    },
    close: () => {
      store.close();
      for (const file of openFiles) file.close();
    },
  };
  const [databaseFile, wal] = openFiles;
  const generation = { generation: database, vacuumedAt: vacuumedAt(database) };
  try {
    const capture = new Capture({ database: databaseFile, wal, store, ...generation, onProblem });
    return {
      ...common,
      follow: () => capture.follow(),
      sync: () => capture.sync(),
      metrics: () => ({ ...capture.metrics, retainedBytes: store.bytes }),
    };
  } catch (thrown) {
    onProblem(thrown);
    return { ...common, ...disabledCapture(store) };
  }
};
