// Ownership and permission checks for secret files (threats T19, T45).
import { CodedError } from '#errors.ts';
import { type FileStatus, type FileSystem, type OpenFile, systemErrorCode } from './file-system.ts';

const othersBits = 0o077;
const root = 0;

/**
 * Refuses a file or directory that belongs to somebody else or that group or others can touch:
 * CodedError `file_permissions`, with the command that fixes it. Windows has no such bits: no
 * check.
 *
 * @param self the user id of this process
 */
export const requirePrivate = (
  path: string,
  status: FileStatus,
  self = process.geteuid?.(),
): void => {
  if (self === undefined) return;
  if (status.owner !== self && status.owner !== root) {
    throw new CodedError(
      'file_permissions',
      `${path} belongs to user ${status.owner}, but this runs as user ${self}.`,
      {
        // Files written or taken over by root would become unreadable to the node.
        hint:
          self === root
            ? 'Run the same command as that user: runuser -u NAME -- stockade ...; do not change the owner of the files.'
            : `Run as the owner, or: chown ${self} ${path}`,
      },
    );
  }
  if ((status.mode & othersBits) !== 0) {
    const mode = status.mode.toString(8).padStart(4, '0');
    const wanted = (status.mode & ~othersBits).toString(8).padStart(4, '0');
    throw new CodedError(
      'file_permissions',
      `${path} has mode ${mode}: other users can access it.`,
      {
        hint: `chmod ${wanted} ${path}`,
      },
    );
  }
};

/**
 * Opens a file for reading. Throws CodedError `file_permissions` for a symbolic link, whose target
 * might be writable by an attacker.
 */
export const openNoLink = (path: string, files: FileSystem): OpenFile => {
  try {
    return files.open(path, 'read');
  } catch (error) {
    // A link loop in a parent directory also gives ELOOP.
    if (systemErrorCode(error) !== 'ELOOP' || files.status(path)?.kind !== 'other') throw error;
    throw new CodedError('file_permissions', `${path} is a symbolic link, which is not followed.`, {
      hint: `Use the path of the target (readlink -f ${path}), or replace the link with the file.`,
      cause: error,
    });
  }
};

/**
 * The content of a secret file. CodedError `file_permissions` for one that is no regular file, that
 * others can touch or that has another owner; the check is made on the opened file, not on its
 * name. CodedError `bad_request` when it is larger than `bytesMax`; else the operating system's
 * errors.
 */
export const readPrivateFile = (path: string, bytesMax: number, files: FileSystem): Buffer => {
  const file = openNoLink(path, files);
  try {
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
  } finally {
    file.close();
  }
};
