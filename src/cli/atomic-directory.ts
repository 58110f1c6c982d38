// A directory that is there as a whole or not at all: it is made beside its place and takes its
// name when it is complete. What fails removes what it began; what a kill left behind, the next run
// of the same command removes or names (unfinished-directories.ts), for it may hold keys.

import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { CodedError } from '#errors.ts';
import {
  type FileSystem,
  meansNoRoom,
  privateDirectoryMode,
  systemErrorCode,
} from '#io/file-system.ts';
import { procText, statFieldsOf } from '#io/proc-text.ts';
import type { Random } from '#io/random.ts';
import { removeAll } from '#io/remove-all.ts';
import { writeNewFile } from '#io/write-file-atomically.ts';
import { say } from './process-io.ts';

/** Readable by all: certificates. */
export const publicMode = 0o644;
/** Readable by the owner, changed by nobody: the keys of the CAs. */
export const authorityMode = 0o400;

/** What the making needs. */
export interface DirectoryEffects {
  readonly files: FileSystem;
  readonly random: Random;
}

/** Writes a new file, 0600 unless told otherwise. */
export type WriteText = (path: string, text: string, mode?: number) => void;

/** A {@link WriteText} for these effects. */
export const textWriter =
  (effects: DirectoryEffects): WriteText =>
  (path, text, mode) => {
    const content = Buffer.from(text);
    writeNewFile({ path, content, ...(mode === undefined ? {} : { mode }) }, effects);
  };

/**
 * Makes `root`, which may exist when it is empty: `fill` gets the path to fill in its place.
 *
 * @throws CodedError `file_permissions`, `disk_full`, `already_exists`, and what `fill` throws
 */
export const makeWholeDirectory = (
  root: string,
  { files, random }: DirectoryEffects,
  fill: (temporary: string) => void,
): void => {
  const temporary = unfinishedName(root, { files, random });
  try {
    createDirectories(dirname(root), files);
    clearUnfinished(root, files);
    whileSignalsWait(() => {
      files.createDirectory(temporary);
      try {
        fill(temporary);
        files.rename(temporary, root);
      } catch (error) {
        removeUnfinished(temporary, files);
        throw error;
      }
    });
    files.syncDirectory(dirname(root));
  } catch (error) {
    throw unwritable(root, error);
  }
};

const createDirectories = (directory: string, files: FileSystem): void => {
  if (files.status(directory) !== undefined) return;
  createDirectories(dirname(directory), files);
  files.createDirectory(directory);
};

const unwritable = (root: string, error: unknown): unknown => {
  const code = systemErrorCode(error);
  if (code === 'EACCES' || code === 'EPERM' || code === 'EROFS') {
    return new CodedError('file_permissions', `${root} cannot be written by this user`, {
      hint: 'Choose a directory of yours with --data DIR.',
      cause: error,
    });
  }
  if (code === 'ENOTEMPTY') {
    return new CodedError('already_exists', `${root} was filled by another run meanwhile`, {
      hint: 'Look at what is there, or choose another directory with --data DIR.',
      cause: error,
    });
  }
  if (meansNoRoom(error)) {
    return new CodedError('disk_full', `the disk of ${root} is full`, {
      hint: 'Make room, or choose another disk with --data DIR.',
      cause: error,
    });
  }
  return error;
};

// Directories that a command was making when it was killed. They may hold the keys of CAs,
// unsealed, so the next run of the same command looks for them. It removes only what is surely such
// a directory of a process that is gone; whatever else looks like one is named and left to the
// operator.

const othersWrite = 0o022;
const sticky = 0o1000;
const superuser = 0;

/** The rest of a name behind that of its target: process, its place, random. */
const suffix = /^\.(\d{1,10})-([0-9a-f]{8})-[0-9a-f]{8}\.tmp$/;

/**
 * Where process ids mean what they mean here: this machine since its start, and this container
 * (whose first process began at a moment of its own). Others may share the disk.
 */
const placeOf = (files: FileSystem): string => {
  const boot = procText('/proc/sys/kernel/random/boot_id', files);
  // The 22nd field is the start.
  const began = statFieldsOf(1, files)[19] ?? '';
  return createHash('sha256')
    .update([hostname(), boot, began].join('\n'))
    .digest('hex')
    .slice(0, 8);
};

/** A new name beside `root` for a directory that this process makes. */
export const unfinishedName = (
  root: string,
  { files, random }: { readonly files: FileSystem; readonly random: Random },
): string => {
  const drawn = Buffer.from(random.bytes(4)).toString('hex');
  return `${root}.${process.pid}-${placeOf(files)}-${drawn}.tmp`;
};

/** Removes what this process could not complete; says so where that fails. */
export const removeUnfinished = (path: string, files: FileSystem): void => {
  try {
    removeAll(path, files);
  } catch (error) {
    say(`${path} could not be removed (${systemErrorCode(error) ?? 'unknown'}): ${advice(path)}`);
  }
};

const advice = (path: string): string =>
  `it may hold keys; when nothing makes it any more: rm -r ${path}`;

/** Removes or names what killed runs for the same `root` left; never what a living one makes. */
export const clearUnfinished = (root: string, files: FileSystem): void => {
  const parent = dirname(root);
  const start = basename(root);
  for (const name of namesIn(parent, files)) {
    if (!name.startsWith(start)) continue;
    const rest = name.slice(start.length);
    const [, pid = '', place = ''] = suffix.exec(rest) ?? [];
    const path = join(parent, name);
    if (pid === '' || !isOwn(path, files)) continue;
    const fromHere = place === placeOf(files);
    if (fromHere && isAlive(Number(pid))) {
      say(`${path} is being made by process ${pid}`);
    } else if (fromHere && isGuarded(parent, files)) {
      removeUnfinished(path, files);
      if (files.status(path) === undefined) say(`removed ${path}, which a killed run had left`);
    } else {
      say(`${path} was left by another run: ${advice(path)}`);
    }
  }
};

/** None where they cannot be read: such a parent may still take a directory. */
const namesIn = (parent: string, files: FileSystem): readonly string[] => {
  try {
    return files.list(parent);
  } catch {
    return [];
  }
};

/** A directory, no link, as this program makes them, of this very user. */
const isOwn = (path: string, files: FileSystem): boolean => {
  const status = files.status(path);
  return (
    status?.kind === 'directory' &&
    status.mode === privateDirectoryMode &&
    status.owner === process.geteuid?.()
  );
};

/** Nobody else can put a link in the place of a directory of ours while it is being removed. */
const isGuarded = (parent: string, files: FileSystem): boolean => {
  const status = files.status(parent);
  if (status?.kind !== 'directory') return false;
  const safeOwner = status.owner === process.geteuid?.() || status.owner === superuser;
  return safeOwner && ((status.mode & othersWrite) === 0 || (status.mode & sticky) !== 0);
};

const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM: it lives and belongs to somebody else. Whatever else is no proof that it is gone.
    return systemErrorCode(error) !== 'ESRCH';
  }
};

// Ctrl-C and the like wait for work that must not be left half done and takes a moment only.
const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/**
 * Runs `work`, which must be synchronous; a signal that comes meanwhile acts behind it, as it would
 * have: on whoever listens by then, else it ends the process.
 */
export const whileSignalsWait = (work: () => void): void => {
  const act = (signal: NodeJS.Signals): void => {
    process.removeListener(signal, act);
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  for (const signal of signals) process.on(signal, act);
  try {
    work();
  } finally {
    // What came is handed out when the loop looks for events again. The next immediate may come
    // before that, the one after it does not.
    setImmediate(() =>
      setImmediate(() => {
        for (const signal of signals) process.removeListener(signal, act);
      }),
    );
  }
};
