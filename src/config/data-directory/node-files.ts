// Reads the files that a node needs at startup: identity, certificates and keys. A file that is
// missing or has unsafe permissions or ownership causes an error that names it.

import { join } from 'node:path';
import { CodedError } from '#base/errors.ts';
import type { FileReader } from '#base/io/file-system.ts';
import {
  type FileSystem,
  readStart,
  removeDurably,
  systemErrorCode,
} from '#base/io/file-system.ts';
import { readPrivateFile, requirePrivate } from '#base/io/private-path.ts';
import { type FileEffects, writeFileAtomically } from '#base/io/write-file-atomically.ts';
import { textOf } from '#base/text/decode.ts';
import type { MemberRecord } from '#protocol/member.ts';
import {
  bootstrapFileName,
  type DirectoryIdentity,
  formatIdentity,
  formatMemberList,
  identityFileName,
  parseIdentity,
  parseMemberList,
  type seedsFileName,
} from './identity-file.ts';

/** Far larger than any certificate chain or member list. */
export const fileBytesMax = 1024 * 1024;

const readError = (path: string, cause: unknown): CodedError => {
  const code = systemErrorCode(cause);
  if (code === 'ENOENT') {
    return new CodedError('config_invalid', `there is no ${path}`, {
      hint: 'Check the path. A relative one starts at the current directory, or at the configuration file that has it.',
    });
  }
  if (code === 'EACCES') {
    return new CodedError('file_permissions', `${path} cannot be read by this user`, {
      hint: `Run as the owner of the file. If root created it for the server, run: chown ${process.geteuid?.()} ${path}`,
    });
  }
  return new CodedError('config_invalid', `${path} cannot be read`, {
    cause,
    hint: cause instanceof Error ? cause.message : 'Check the file.',
  });
};

/** Turns the errors of the file system into ones that name the file. */
export const withFileErrors = <T>(path: string, read: () => T): T => {
  try {
    return read();
  } catch (error) {
    if (error instanceof CodedError) throw error;
    throw readError(path, error);
  }
};

/** Reads a file that may be world-readable, such as a certificate. */
export const readPublicText = (path: string, files: FileReader, bytesMax = fileBytesMax): string =>
  withFileErrors(path, () => textOf(readStart(path, bytesMax, files, 'read-through-link'), path));

/** Reads a file that must be private to its owner, such as a key or the auth file. */
export const readPrivateText = (path: string, files: FileReader): string =>
  withFileErrors(path, () => textOf(readPrivateFile(path, fileBytesMax, files), path));

/** Reads identity.json. Refuses a directory that other users can access. */
export const readDirectoryIdentity = (directory: string, files: FileSystem): DirectoryIdentity => {
  const status = files.status(directory);
  if (status?.kind !== 'directory') {
    const [fault, hint] =
      status === undefined
        ? ['does not exist', 'It is created by `stockade init`, `stockade join` or `stockade up`.']
        : ['is not a directory', 'If it is a symbolic link, check that its target is mounted.'];
    throw new CodedError('config_invalid', `the data directory ${directory} ${fault}`, { hint });
  }
  requirePrivate(directory, status);
  const path = join(directory, identityFileName);
  return parseIdentity(path, readPrivateText(path, files));
};

/** Writes identity.json, atomically and durably. */
export const writeIdentity = (
  directory: string,
  identity: DirectoryIdentity,
  effects: FileEffects,
): void => {
  const path = join(directory, identityFileName);
  writeFileAtomically({ path, content: formatIdentity(identity) }, effects);
};

/** Like `readDirectoryIdentity`, but also checks the node name. */
export const readIdentity = (
  directory: string,
  name: string,
  files: FileSystem,
): DirectoryIdentity => {
  const identity = readDirectoryIdentity(directory, files);
  if (identity.name !== name) {
    throw new CodedError(
      'data_directory_foreign',
      `${directory} belongs to node ${identity.name}, but the configuration says ${name}`,
      { hint: 'A node cannot be renamed. Give every node its own directory.' },
    );
  }
  return identity;
};

type MemberListFile = typeof bootstrapFileName | typeof seedsFileName;

/** Reads a member list in the data directory. Returns undefined if the file does not exist. */
export const readMemberList = (
  directory: string,
  name: MemberListFile,
  files: FileSystem,
): readonly MemberRecord[] | undefined => {
  const path = join(directory, name);
  if (files.status(path) === undefined) return undefined;
  return parseMemberList(path, readPrivateText(path, files));
};

/** Writes a member list in the data directory, atomically and durably. */
export const writeMemberList = (
  directory: string,
  name: MemberListFile,
  members: readonly MemberRecord[],
  effects: FileEffects,
): void => {
  writeFileAtomically({ path: join(directory, name), content: formatMemberList(members) }, effects);
};

/**
 * Call once the first entry is in the log. If the file remained, a node that lost its log would
 * create the cluster again.
 */
export const removeBootstrap = (directory: string, files: FileSystem): void => {
  removeDurably(join(directory, bootstrapFileName), files);
};

/** Declared apart from peers-file.ts so that a normal start does not load SQLite. */
export const peersFilePath = (dataDirectory: string): string =>
  join(dataDirectory, 'raft', 'peers.json');

/** The last entry that was neutralized in a data directory that still has its old log; else 0. */
export const lastNeutralizedIndex = (directory: string, files: FileSystem): number =>
  Math.max(
    0,
    ...files.list(directory).map((name) => Number(/-neutralize-(\d+)$/.exec(name)?.[1] ?? 0)),
  );
