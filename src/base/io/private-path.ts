// Ownership and permission checks for secret files (threats T19, T45).
import { CodedError } from '#base/errors.ts';
import type { FileReader, FileStatus } from './file-system.ts';

const groupBits = 0o070;
const worldBits = 0o007;
const rootUserId = 0;

/**
 * Refuses a file or directory that belongs to another user, or is open to everyone or to a group
 * that this process is not in: CodedError `file_permissions`, with the command that fixes it.
 * The process's own groups are allowed because Kubernetes grants access to volumes that way.
 */
export const requirePrivate = (path: string, status: FileStatus): void => {
  const userId = process.geteuid?.();
  if (userId === undefined) return;
  if (status.owner !== userId && status.owner !== rootUserId) {
    throw new CodedError(
      'file_permissions',
      `${path} belongs to user ${status.owner}, but this runs as user ${userId}.`,
      {
        // Files written or taken over by root would become unreadable to the node.
        hint:
          userId === rootUserId
            ? 'Run the same command as that user: runuser -u NAME -- stockade ...; do not change the owner of the files.'
            : `Run as the owner, or: chown ${userId} ${path}`,
      },
    );
  }
  const isOwnGroup = process.getgroups?.().some((group) => group === status.group) === true;
  const othersBits = groupBits | worldBits;
  if ((status.mode & (isOwnGroup ? worldBits : othersBits)) !== 0) {
    const mode = status.mode.toString(8).padStart(4, '0');
    const privateMode = (status.mode & ~othersBits).toString(8).padStart(4, '0');
    throw new CodedError(
      'file_permissions',
      `${path} has mode ${mode}: other users can access it.`,
      {
        hint: `chmod ${privateMode} ${path}`,
      },
    );
  }
};

/** Whether the group has any access to the file or directory that `path` leads to. */
export const isOpenToGroup = (path: string, files: FileReader): boolean => {
  using file = files.open(path, 'read-through-link');
  return (file.status().mode & groupBits) !== 0;
};

/**
 * Reads a secret file. The checks apply to the opened file, so replacing the path cannot evade
 * them.
 *
 * @throws a system error; CodedError `file_permissions` unless it is a regular file that passes
 *   {@link requirePrivate}; `bad_request` if it exceeds `bytesMax`
 */
export const readPrivateFile = (path: string, bytesMax: number, files: FileReader): Buffer => {
  using file = files.open(path, 'read-through-link');
  const status = file.status();
  if (status.kind !== 'file') {
    throw new CodedError('file_permissions', `${path} is not a regular file.`);
  }
  requirePrivate(path, status);
  if (status.bytes > bytesMax) {
    throw new CodedError('bad_request', `${path} is larger than ${bytesMax} bytes.`);
  }
  const content = Buffer.alloc(status.bytes);
  return content.subarray(0, file.read(content, 0));
};
