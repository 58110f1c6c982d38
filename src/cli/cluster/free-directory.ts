// Whether a folder may be made or filled: only when there is nothing in it.
import { CodedError } from '#errors.ts';
import { type FileSystem, systemErrorCode } from '#io/file-system.ts';
import { nodeFolder } from './node-directory.ts';

/** Names in a folder; none when there is no such folder. @throws CodedError `file_permissions` */
export const namesIn = (root: string, files: FileSystem): readonly string[] => {
  const status = files.status(root);
  if (status === undefined) return [];
  if (status.kind !== 'folder') {
    throw new CodedError('already_exists', `${root} is there and is not a folder`, {
      hint: 'Choose another folder with --data DIR.',
    });
  }
  try {
    return files.list(root);
  } catch (cause) {
    if (systemErrorCode(cause) !== 'EACCES') throw cause;
    throw new CodedError('file_permissions', `${root} cannot be read by this user`, {
      hint: 'Choose a folder of yours with --data DIR.',
      cause,
    });
  }
};

/**
 * Asked before anybody else is: the folder of a node that stopped needs a start, no invitation.
 *
 * @throws CodedError `already_exists` when the folder is a node's
 */
export const requireNoNode = (root: string, files: FileSystem): void => {
  if (!namesIn(root, files).includes('node.yaml')) return;
  throw new CodedError('already_exists', `a node is prepared in ${root} already`, {
    hint: `Start it with: stockade run --config ${nodeFolder(root).config}; for another node choose another folder with --data DIR.`,
  });
};

/** @throws CodedError `already_exists` unless the folder is free */
export const requireFreeFolder = (root: string, files: FileSystem): void => {
  requireNoNode(root, files);
  if (namesIn(root, files).length === 0) return;
  throw new CodedError('already_exists', `${root} is not empty`, {
    hint: 'Choose an empty or a new folder with --data DIR.',
  });
};
