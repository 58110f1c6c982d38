// The names of a holder's files, and shorthands for the file layer in src/base/io.
import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { systemEffects } from '#base/io/effects.ts';
import {
  createDirectories,
  type FileReader,
  systemErrorCode,
  systemFiles,
} from '#base/io/file-system.ts';
import { type FileEffects, writeNewFile } from '#base/io/write-file-atomically.ts';
import { readPublicText } from '#config/data-directory/node-files.ts';
import { readPem } from '#config/data-directory/pem-files.ts';
import { type Holder, profiles } from './pki/holder.ts';

/** The paths of `node.crt`, `https.crt` or `user.NAME.crt` and the related files. */
export const holderPaths = (directory: string, { kind, name }: Holder) => {
  const base = join(directory, kind === 'user' ? `user.${name}` : kind);
  return {
    certificate: `${base}.crt`,
    key: `${base}.key`,
    request: `${base}.csr`,
    trust: join(directory, `${profiles[kind].ca}-ca.crt`),
  };
};

/** The path of the key beside a certificate. */
export const keyPathOf = (certificate: string): string =>
  `${certificate.replace(/\.crt$/, '')}.key`;

/** True also for a dangling symbolic link. */
export const exists = (path: string): boolean => systemFiles.status(path) !== undefined;

export const readText = (path: string): string => readPublicText(path, systemFiles);

/** The blocks of a certificate, a request or a key. */
export const readPemFile = (path: string): string => readPem(path, systemFiles);

/** The paths of a directory's entries, or undefined if `path` is no directory or link to one. */
export const entriesOf = (path: string): string[] | undefined => {
  try {
    return systemFiles.list(path).map((name) => join(path, name));
  } catch (error) {
    if (['ENOTDIR', 'ENOENT'].includes(systemErrorCode(error) ?? '')) return undefined;
    throw error;
  }
};

/** Whether other users could replace the files in a directory. */
export const isWritableByOthers = (path: string): boolean =>
  ((systemFiles.status(path)?.mode ?? 0) & 0o022) !== 0;

/** Keeps `git add` from taking the keys in a new directory, which may be inside a project. */
export const hideFromGit = (directory: string, effects: FileEffects): void =>
  writeNewFile({ path: join(directory, '.gitignore'), content: '*\n' }, effects);

/**
 * Checks a directory that was just created with mode 0700. If it has another, no `chmod` helps.
 *
 * @param shown the path to name in the error
 * @param option the option that chooses the directory
 * @throws CodedError `file_permissions`
 */
export const requireFileModes = (
  path: string,
  files: FileReader,
  { shown, option }: { readonly shown: string; readonly option: string },
): void => {
  if (((files.status(path)?.mode ?? 0) & 0o027) === 0) return;
  throw new CodedError(
    'file_permissions',
    `the file system of ${shown} does not keep file modes, so it cannot keep keys private`,
    {
      hint: `Choose a directory on another file system with ${option}. Under WSL, use one in your Linux home directory, and not in /mnt/c.`,
    },
  );
};

/**
 * Creates a directory for keys, with mode 0700, if it is missing.
 *
 * @throws CodedError `file_permissions` if other users can write to it, or it is a symbolic link
 */
export const ensureDirectory = (path: string): void => {
  // A directory that exists may hold files that Git should see.
  if (!exists(path)) {
    createDirectories(path, systemFiles);
    requireFileModes(path, systemFiles, { shown: path, option: '--authority or --out' });
    hideFromGit(path, systemEffects);
  }
  if (systemFiles.status(path)?.kind === 'directory' && !isWritableByOthers(path)) return;
  throw new CodedError(
    'file_permissions',
    `${path} is not a directory that only you can write to`,
    {
      hint: `specify a directory, not a symbolic link, and run \`chmod go-w ${path}\``,
    },
  );
};
