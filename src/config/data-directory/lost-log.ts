// Detects a lost Raft log. A node that restarted without its log under the same store id could vote
// twice and be counted for entries that it lacks. identity.json therefore records that a log
// exists.
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import type { FileEffects } from '#base/io/write-file-atomically.ts';
import { rejoinAdvice } from '#db/sqlite/damage.ts';
import type { DirectoryIdentity } from './identity-file.ts';
import { writeIdentity } from './node-files.ts';

/** Whether the data directory contains any log segments. */
export const hasSegments = (dataDirectory: string, files: FileSystem): boolean => {
  const directory = join(dataDirectory, 'raft');
  if (files.status(directory) === undefined) return false;
  return files.list(directory).some((name) => name.endsWith('.log'));
};

/** @throws CodedError `log_damaged` if the log existed and is now missing */
export const requireLog = (
  dataDirectory: string,
  identity: DirectoryIdentity,
  files: FileSystem,
): void => {
  if (!identity.hasLog || hasSegments(dataDirectory, files)) return;
  throw new CodedError(
    'log_damaged',
    `the Raft log of ${dataDirectory} is missing: this node has lost its votes and acknowledged entries`,
    { hint: rejoinAdvice },
  );
};

/** Records that the log exists, so that `requireLog` enforces it from now on. */
export const recordLogExists = (
  dataDirectory: string,
  identity: DirectoryIdentity,
  effects: FileEffects,
): void => {
  if (!identity.hasLog) writeIdentity(dataDirectory, { ...identity, hasLog: true }, effects);
};
