// Saves a node's reading of cluster time (cluster-clock.ts) in a file. The log has only the time of
// the last write. Without the file, each restart would set an idle cluster's clock back to that
// time, and nothing would expire, not even backups that hold purged data. Periodic writes to the
// log are no alternative, because each would make a new backup due. Nor is the wall clock, which
// can jump ahead.
//
// The file is not synced. If it is lost, old or damaged, things only expire later.
import { join } from 'node:path';
import { overwriteFile } from '#base/io/file-streams.ts';
import { type FileReader, readStart, systemErrorCode } from '#base/io/file-system.ts';
import type { ClockReading, ClusterClock } from './cluster-clock.ts';
import type { LeaderTasks } from './leader-tasks.ts';

const fileName = 'cluster-time';
const readingBytes = 16;
/** The reading is stored twice, so that damage shows. */
const fileBytes = 2 * readingBytes;

/**
 * A restart loses the time since the last save. The interval between saves is therefore this share
 * of the retention period, within the bounds below.
 */
const lostShare = 0.01;
const [intervalMsMin, intervalMsMax] = [250, 60_000];

export interface SavedClockOptions {
  readonly dataDirectory: string;
  readonly clusterClock: ClusterClock;
  /** Whether the node has applied its whole log. A starting node's clock is behind until then. */
  readonly isCurrent: () => boolean;
  /** How long backups are kept. Undefined: forever. */
  readonly keepForMs: number | undefined;
  readonly files: FileReader;
  readonly tasks: LeaderTasks;
}

/** Resumes the clock from its file, and keeps that up to date. Call it before the feed starts. */
export const keepClockSaved = (options: SavedClockOptions): void => {
  const { dataDirectory, clusterClock, isCurrent, keepForMs = Infinity, files, tasks } = options;
  const path = join(dataDirectory, fileName);
  clusterClock.saved = readSaved(path, files);
  const intervalMs = Math.min(intervalMsMax, Math.max(intervalMsMin, lostShare * keepForMs));
  tasks.add({
    isReady: isCurrent,
    firstDelayMs: intervalMs,
    run: async () => {
      await overwriteFile(path, encodeReading(clusterClock.reading()));
      return intervalMs;
    },
    failure: 'cluster time is not saved, so a restart may delay the expiry of backups',
  });
};

const encodeReading = ({ commandMs, nowMs }: ClockReading): Buffer => {
  const bytes = Buffer.alloc(readingBytes);
  bytes.writeDoubleLE(commandMs, 0);
  bytes.writeDoubleLE(nowMs, 8);
  return Buffer.concat([bytes, bytes]);
};

const readSaved = (path: string, files: FileReader): ClockReading | undefined => {
  try {
    const bytes = readStart(path, fileBytes, files);
    if (bytes.length < fileBytes) return undefined;
    const reading = { commandMs: bytes.readDoubleLE(0), nowMs: bytes.readDoubleLE(8) };
    return bytes.equals(encodeReading(reading)) ? reading : undefined;
  } catch (error) {
    if (systemErrorCode(error) === undefined) throw error;
    return undefined;
  }
};
