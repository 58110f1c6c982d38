// An empty marker file names the newest segment. Gaps in the numbering reveal other missing
// segments, but only the marker reveals the loss of the last one.
import { join } from 'node:path';
import { type FileSystem, isDiskFull } from '#base/io/file-system.ts';
import { segmentNameOf } from './segment-file.ts';

const markerPattern = /^\d{20}\.newest$/;

const listMarkers = (files: FileSystem, directory: string): readonly string[] =>
  files.list(directory).filter((name) => markerPattern.test(name));

/** A lower bound on the newest segment's number, or 0 if there is no marker. */
export const readMarker = (files: FileSystem, directory: string): number =>
  Number.parseInt(listMarkers(files, directory).at(-1) ?? '0', 10);

/** Call once the segment's name is durable. On a full disk the marker lags, which is harmless. */
export const writeMarker = (files: FileSystem, directory: string, number: number): void => {
  const name = segmentNameOf(number).replace(/log$/, 'newest');
  const previous = listMarkers(files, directory).at(-1);
  if (previous === name) return;
  try {
    if (previous === undefined) files.create(join(directory, name)).close();
    else files.rename(join(directory, previous), join(directory, name));
  } catch (error) {
    if (isDiskFull(error)) return;
    throw error;
  }
  files.syncDirectory(directory);
};
