// Replaces entries in a stopped node's log by writing a new log and renaming it into place. The old
// log is kept until an operator deletes it. A crash leaves either the old log or a `raft.ready`
// directory, which the next run installs.

import { join } from 'node:path';
import { type FileSystem, removeAll } from '#base/io/file-system.ts';
import { copyConfigurationFile } from '#config/data-directory/configuration-file.ts';
import { type Entry, indexAfter, type LogIndex } from '#raft/types.ts';
import type { DurableLog } from '#replication/raft-log/durable-log.ts';
import { logDirectory, openStoppedLog, readBytesMax, type StoppedLog } from './stopped-node.ts';

/** Copies every entry to a new log, passing it through `replace`. */
const copyLog = async (
  source: DurableLog,
  directory: string,
  replace: (entry: Entry) => Entry,
): Promise<void> => {
  const { compactedIndex, compactedTerm, lastIndex, hardState } = source.recovered;
  const target = await openStoppedLog(directory);
  const emptyAppend = { snapshot: undefined, truncateFrom: undefined, entries: [] };
  try {
    if (compactedIndex > 0) {
      const snapshot = { index: compactedIndex, term: compactedTerm };
      await target.append({ ...emptyAppend, snapshot, hardState: undefined });
    }
    for (let next: LogIndex = indexAfter(compactedIndex); next <= lastIndex;) {
      const entries = await source.read(next, readBytesMax);
      const last = entries.at(-1);
      if (last === undefined) break;
      await target.append({ ...emptyAppend, entries: entries.map(replace), hardState: undefined });
      next = indexAfter(last.index);
    }
    await target.append({ ...emptyAppend, hardState });
  } finally {
    await target.close();
  }
};

/** Completes a rewrite that a crash interrupted between its renames. */
export const finishRewrite = (dataDirectory: string, files: FileSystem): void => {
  const logPath = logDirectory(dataDirectory);
  const readyPath = join(dataDirectory, 'raft.ready');
  if (files.status(logPath) !== undefined || files.status(readyPath) === undefined) return;
  files.rename(readyPath, logPath);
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
  source: StoppedLog,
  label: string,
  replace: (entry: Entry) => Entry,
  files: FileSystem,
): Promise<void> => {
  const [newPath, readyPath] = [join(dataDirectory, 'raft.new'), join(dataDirectory, 'raft.ready')];
  const backupPath = join(dataDirectory, `raft.before-${label}`);
  for (const leftover of [newPath, readyPath, backupPath]) removeAll(leftover, files);
  await copyLog(source.log, newPath, replace);
  await source.close();
  copyConfigurationFile(logDirectory(dataDirectory), newPath, files);
  files.rename(newPath, readyPath);
  files.syncDirectory(dataDirectory);
  files.rename(logDirectory(dataDirectory), backupPath);
  files.rename(readyPath, logDirectory(dataDirectory));
  files.syncDirectory(dataDirectory);
};
