// Repairs a damaged log by discarding everything from the first unreadable position. This can lose
// acknowledged entries and votes, so the caller must make the node catch up as a learner. No
// command exposes it.
import { join } from 'node:path';
import type { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import { zeroSliceBytes } from './limits.ts';
import { findReadablePrefix, listSegmentNumbers } from './recover-log.ts';
import { segmentNameOf } from './segment-file.ts';
import type { Segment } from './segment-list.ts';
import { removeMarker } from './segment-marker.ts';

/**
 * Repairs a log that is not open. If interrupted, the log is still detected as damaged.
 *
 * @returns the damage, or undefined if the log is intact and was not changed
 * @throws a system error, or CodedError `data_directory_foreign`
 */
export const dropDamagedTail = (files: FileSystem, directory: string): CodedError | undefined => {
  if (files.status(directory) === undefined) return undefined;
  const readable = findReadablePrefix(files, directory);
  if (readable === undefined) return undefined;
  // Zero the tail first. Otherwise intact frames after the damage would reappear if a new frame
  // happened to end where one of them starts.
  const { lastSegment } = readable;
  if (lastSegment !== undefined) zeroFrom(files, directory, lastSegment, readable.end);
  const last = lastSegment?.number ?? 0;
  const laterSegments = listSegmentNumbers(files, directory).filter((number) => number > last);
  for (const number of laterSegments.toReversed()) {
    files.remove(join(directory, segmentNameOf(number)));
    files.syncDirectory(directory);
  }
  removeMarker(files, directory);
  return readable.damage;
};

const zeroFrom = (files: FileSystem, directory: string, segment: Segment, start: number): void => {
  const file = files.open(join(directory, segmentNameOf(segment.number)), 'write');
  try {
    for (let offset = start; offset < segment.bytes; offset += zeroSliceBytes) {
      file.writeZeros(Math.min(zeroSliceBytes, segment.bytes - offset), offset);
    }
    file.syncData();
  } finally {
    file.close();
  }
};
