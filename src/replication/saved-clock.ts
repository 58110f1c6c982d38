// Saves a node's reading of cluster time. The log has only the time of the last write, so each
// restart would take an idle cluster back to it, and nothing would expire: not even the backups
// that hold purged data. Heartbeat writes would cause backups, and the wall clock can jump ahead.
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

/** A restart loses the time since the last save: at most this share of the period of retention. */
const lostShare = 0.01;
const [intervalMsMin, intervalMsMax] = [250, 60_000];

export interface SavedClockOptions {
  readonly dataDirectory: string;
  readonly clusterClock: ClusterClock;
  /** Whether the node has applied its whole log. A starting node's clock is behind until then. */
  readonly isCurrent: () => boolean;
  /** The period of retention. Undefined: forever. */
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
