// Whether a directory may be made or filled: only when there is nothing in it.
import { CodedError } from '#errors.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { nodeDirectory } from './node-directory.ts';

/**
 * Names in a directory; none when there is no such directory. @throws CodedError `file_permissions`
 */
export const namesIn = (root: string, files: FileSystem): readonly string[] => {
  const status = files.status(root);
  if (status === undefined) return [];
  if (status.kind !== 'directory') {
    throw new CodedError('already_exists', `${root} is there and is not a directory`, {
      hint: 'Choose another directory with --data DIR.',
    });
  }
  try {
    return files.list(root);
  } catch (cause) {
    if (systemErrorCode(cause) !== 'EACCES') throw cause;
    throw new CodedError('file_permissions', `${root} cannot be read by this user`, {
      hint: 'Choose a directory of yours with --data DIR.',
      cause,
    });
  }
};

/**
 * Asked before anybody else is: the directory of a node that stopped needs a start, no invitation.
 *
 * @throws CodedError `already_exists` when the directory is a node's
 */
export const requireNoNode = (root: string, files: FileSystem): void => {
  if (!namesIn(root, files).includes('node.yaml')) return;
  throw new CodedError('already_exists', `a node is prepared in ${root} already`, {
    hint: `Start it with: stockade run --config ${nodeDirectory(root).config}; for another node choose another directory with --data DIR.`,
  });
};

/** @throws CodedError `already_exists` unless the directory is free */
export const requireFreeDirectory = (root: string, files: FileSystem): void => {
  requireNoNode(root, files);
  if (namesIn(root, files).length === 0) return;
  throw new CodedError('already_exists', `${root} is not empty`, {
    hint: 'Choose an empty or a new directory with --data DIR.',
  });
};
