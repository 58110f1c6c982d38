// Creates a directory atomically, by populating a temporary sibling and renaming it. A temporary
// directory left by a killed process may contain unencrypted CA keys, so the next run removes or
// reports it.

import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { exitUnlessHandled } from '#base/command-line/default-signals.ts';
import { report } from '#base/command-line/process-io.ts';
import { CodedError } from '#base/errors.ts';
import {
  createDirectories,
  type FileSystem,
  isDiskFull,
  privateDirectoryMode,
  removeAll,
  syncDirectoryTree,
  systemErrorCode,
} from '#base/io/file-system.ts';
import { isProcessAlive, readProcFile, statFieldsOf } from '#base/io/proc.ts';
import { type FileEffects, writeNewFile } from '#base/io/write-file-atomically.ts';
import { hideFromGit, requireFileModes } from '#certs-tool/files.ts';

/** Writes a new file. The default mode is 0600. */
export type WriteText = (path: string, text: string, mode?: number) => void;

export const createTextWriter =
  (effects: FileEffects): WriteText =>
  (path, content, mode) =>
    writeNewFile({ path, content, mode }, effects);

/**
 * Creates `root`, which must be missing or empty. `populate` fills the temporary directory, and
 * its result is returned. Git ignores the directory.
 *
 * @throws CodedError `file_permissions`, `disk_full`, `already_exists`, or the error of `populate`
 */
export const createDirectoryAtomically = <Result>(
  root: string,
  { files, random }: FileEffects,
  populate: (temporary: string) => Result,
): Result => {
  const temporary = temporaryName(root, { files, random });
  try {
    createDirectories(dirname(root), files);
    removeAbandoned(root, files);
    const result = withSignalsDeferred(() => {
      files.createDirectory(temporary);
      try {
        requireFileModes(temporary, files, { shown: root, option: '--data DIR' });
        hideFromGit(temporary, { files, random });
        const populated = populate(temporary);
        syncDirectoryTree(temporary, files);
        files.rename(temporary, root);
        return populated;
      } catch (error) {
        removeTemporary(temporary, files);
        throw error;
      }
    });
    files.syncDirectory(dirname(root));
    return result;
  } catch (error) {
    throw toCodedError(root, error);
  }
};

const toCodedError = (root: string, error: unknown): unknown => {
  const code = systemErrorCode(error);
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS') {
    return new CodedError('file_permissions', `${root} cannot be written by this user`, {
      hint: 'Choose a directory that you own with --data DIR.',
      cause: error,
    });
  }
  if (code === 'ENOTEMPTY') {
    return new CodedError('already_exists', `${root} was created concurrently by another command`, {
      hint: 'Inspect its contents, or choose another directory with --data DIR.',
      cause: error,
    });
  }
  if (isDiskFull(error)) {
    return new CodedError('disk_full', `the disk of ${root} is full`, {
      hint: 'Free some space, or choose another disk with --data DIR.',
      cause: error,
    });
  }
  return error;
};

const groupOrOtherWriteBits = 0o022;
const stickyBit = 0o1000;
const rootUid = 0;

/** The suffix of a temporary directory: process ID, PID namespace hash, random part. */
const suffixPattern = /^\.(\d{1,10})-([0-9a-f]{8})-[0-9a-f]{8}\.tmp$/;

/**
 * Identifies the scope in which process IDs are valid: this boot of this host, and this container
 * (by the start time of PID 1). Other hosts and containers may share the disk.
 */
const pidScopeOf = (files: FileSystem): string => {
  const boot = readProcFile('/proc/sys/kernel/random/boot_id', files);
  // Field 22 of /proc/PID/stat is the start time.
  const startTime = statFieldsOf(1, files)[19] ?? '';
  return createHash('sha256')
    .update([hostname(), boot, startTime].join('\n'))
    .digest('hex')
    .slice(0, 8);
};

/** A unique temporary name next to `root`. */
const temporaryName = (root: string, { files, random }: FileEffects): string => {
  const randomPart = Buffer.from(random.bytes(4)).toString('hex');
  return `${root}.${process.pid}-${pidScopeOf(files)}-${randomPart}.tmp`;
};

/** Removes a temporary directory, or prints a warning. */
const removeTemporary = (path: string, files: FileSystem): void => {
  try {
    removeAll(path, files);
  } catch (error) {
    report(
      `${path} could not be removed (${systemErrorCode(error) ?? 'unknown'}): ${removalHint(path)}`,
    );
  }
};

const removalHint = (path: string): string =>
  `it may hold keys; once no command is using it, run: rm -r ${path}`;

/** Removes temporary directories whose creator is certainly dead, and reports the others. */
const removeAbandoned = (root: string, files: FileSystem): void => {
  const parent = dirname(root);
  const prefix = basename(root);
  for (const name of tryListDirectory(parent, files)) {
    if (!name.startsWith(prefix)) continue;
    const suffix = name.slice(prefix.length);
    const [, pid = '', scope = ''] = suffixPattern.exec(suffix) ?? [];
    const path = join(parent, name);
    if (pid === '' || !isOwnDirectory(path, files)) continue;
    const isSameScope = scope === pidScopeOf(files);
    if (isSameScope && isProcessAlive(Number(pid))) {
      report(`${path} is being created by process ${pid}`);
    } else if (isSameScope && isSafeParent(parent, files)) {
      removeTemporary(path, files);
      if (files.status(path) === undefined) report(`removed ${path}, left by an interrupted run`);
    } else {
      report(`${path} was left by another run: ${removalHint(path)}`);
    }
  }
};

/** Ignores errors: an unreadable parent may still be writable. */
const tryListDirectory = (parent: string, files: FileSystem): readonly string[] => {
  try {
    return files.list(parent);
  } catch {
    return [];
  }
};

/** Whether `path` is a real directory with our owner and mode. */
const isOwnDirectory = (path: string, files: FileSystem): boolean => {
  const status = files.status(path);
  return (
    status?.kind === 'directory' &&
    status.mode === privateDirectoryMode &&
    status.owner === process.geteuid?.()
  );
};

/** Whether other users are unable to swap our directory for a symbolic link during removal. */
const isSafeParent = (parent: string, files: FileSystem): boolean => {
  const status = files.status(parent);
  if (status?.kind !== 'directory') return false;
  const safeOwner = status.owner === process.geteuid?.() || status.owner === rootUid;
  return (
    safeOwner && ((status.mode & groupOrOtherWriteBits) === 0 || (status.mode & stickyBit) !== 0)
  );
};

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Runs synchronous `work` and defers termination signals until it has finished. A deferred signal
 * then reaches its listeners, or terminates the process if there are none.
 */
const withSignalsDeferred = <Result>(work: () => Result): Result => {
  const onSignal = (signal: NodeJS.Signals): void => {
    process.removeListener(signal, onSignal);
    exitUnlessHandled(signal);
  };
  for (const signal of signals) process.on(signal, onSignal);
  try {
    return work();
  } finally {
    // Signals are delivered in the poll phase. Only the second immediate is sure to run after it.
    setImmediate(() =>
      setImmediate(() => {
        for (const signal of signals) process.removeListener(signal, onSignal);
      }),
    );
  }
};
