// Replaces entries in a stopped node's log by writing a new log and renaming it into place. The old
// log is kept until an operator deletes it. A crash leaves either the old log or a `raft.ready`
// directory, which the next run installs.

import { join } from 'node:path';
import { clearDirectory } from '#db/storage/generations.ts';
import type { FileSystem } from '#io/file-system.ts';
import type { DurableLog } from '#log/durable-log.ts';
import { type Entry, indexAfter, type LogIndex } from '#raft/types.ts';
import { logDirectory, openStoppedLog, readBytesMax, type StoppedLog } from './stopped-node.ts';

const remove = (directory: string, files: FileSystem): void => {
  if (files.status(directory) === undefined) return;
  clearDirectory(directory, files);
  files.removeDirectory(directory);
};

/** Copies every entry to a new log, passing it through `replace`. */
const copyLog = async (
  from: DurableLog,
  directory: string,
  replace: (entry: Entry) => Entry,
): Promise<void> => {
  const { compactedIndex, compactedTerm, lastIndex, hardState } = from.recovered;
  const to = await openStoppedLog(directory);
  const nothing = { snapshot: undefined, truncateFrom: undefined, entries: [] };
  try {
    if (compactedIndex > 0) {
      const snapshot = { index: compactedIndex, term: compactedTerm };
      await to.append({ ...nothing, snapshot, hardState: undefined });
    }
    for (let next: LogIndex = indexAfter(compactedIndex); next <= lastIndex; ) {
      const entries = await from.read(next, readBytesMax);
      const last = entries.at(-1);
      if (last === undefined) break;
      await to.append({ ...nothing, entries: entries.map(replace), hardState: undefined });
      next = indexAfter(last.index);
    }
    await to.append({ ...nothing, hardState });
  } finally {
    await to.close();
  }
};

/** Completes a rewrite that a crash interrupted between its renames. */
export const finishRewrite = (dataDirectory: string, files: FileSystem): void => {
  const place = logDirectory(dataDirectory);
  const ready = join(dataDirectory, 'raft.ready');
  if (files.status(place) !== undefined || files.status(ready) === undefined) return;
  files.rename(ready, place);
  files.syncDirectory(dataDirectory);
};

/**
 * Replaces entries in a stopped node's open log, and closes it. The old log is kept in
 * `raft.before-<label>`.
 *
 * @throws CodedError if a log operation fails; the original is then unchanged
 */
export const rewriteLog = async (
  dataDirectory: string,
  from: StoppedLog,
  label: string,
  replace: (entry: Entry) => Entry,
  files: FileSystem,
): Promise<void> => {
  const [fresh, ready] = [join(dataDirectory, 'raft.new'), join(dataDirectory, 'raft.ready')];
  const kept = join(dataDirectory, `raft.before-${label}`);
  for (const leftover of [fresh, ready, kept]) remove(leftover, files);
  await copyLog(from.log, fresh, replace);
  await from.close();
  files.rename(fresh, ready);
  files.syncDirectory(dataDirectory);
  files.rename(logDirectory(dataDirectory), kept);
  files.rename(ready, logDirectory(dataDirectory));
  files.syncDirectory(dataDirectory);
};
