// Marks a database that has diverged from the other replicas. The mark is a file in the
// generation's directory, so installing a snapshot clears it atomically.
import { dirname, join } from 'node:path';
import { type FileSystem, readStart } from '#base/io/file-system.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { currentDatabaseFiles } from './database-files.ts';

/** In the directory of a generation. */
const quarantineFileName = 'quarantine.json';
const fileBytesMax = 4096;
const formatVersion = 1;

/** Why a database must not be read. */
export interface QuarantineMark {
  readonly reason: string;
  /** The entry at which the divergence was detected. */
  readonly index: number;
  /** Milliseconds since 1970. */
  readonly sinceMs: number;
}

const pathOf = (dataDirectory: string, files: FileSystem): string =>
  join(dirname(currentDatabaseFiles(dataDirectory, files).database), quarantineFileName);

/** Marks the current generation, or the one in `directory`; durable when this returns. */
export const writeQuarantine = (
  dataDirectory: string,
  mark: QuarantineMark,
  effects: FileEffects,
  directory?: string,
): void => {
  const content = Buffer.from(`${JSON.stringify({ version: formatVersion, ...mark })}\n`);
  const path =
    directory === undefined
      ? pathOf(dataDirectory, effects.files)
      : join(directory, quarantineFileName);
  writeFileAtomically({ path, content }, effects);
};

/** The current generation's mark, if any. A malformed file still counts as a mark. */
export const readQuarantine = (
  dataDirectory: string,
  files: FileSystem,
): QuarantineMark | undefined => {
  const path = pathOf(dataDirectory, files);
  if (files.status(path) === undefined) return undefined;
  const { reason, index, sinceMs } = parseFields(readStart(path, fileBytesMax, files).toString());
  return {
    reason: typeof reason === 'string' ? reason : 'the quarantine file cannot be read',
    index: typeof index === 'number' ? index : 0,
    sinceMs: typeof sinceMs === 'number' ? sinceMs : 0,
  };
};

const parseFields = (text: string): { readonly [key in keyof QuarantineMark]?: unknown } => {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && value !== null ? value : {};
  } catch {
    return {};
  }
};
