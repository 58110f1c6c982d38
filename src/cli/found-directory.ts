// A directory that a command finds by itself may have been left by another account, or have come
// with a repository or an archive. So it must be private. An archive can set that mode too, so the
// directory also may not lead the command to code or secrets: see `readTargetConfig`.
import { dirname, resolve, sep } from 'node:path';
import { CodedError } from '#base/errors.ts';
import { followLink, resolveLinks, systemFiles } from '#base/io/file-system.ts';
import { requirePrivate } from '#base/io/private-path.ts';
import { targetVariable } from '#config/process-environment.ts';

/** @param fact completes the sentence "The directory ..." */
export const untrustedDirectory = (directory: string, fact: string): CodedError =>
  new CodedError('safety_check', `${directory} was not named, and ${fact}`, {
    hint: `If you trust this directory, name it. Add --data ${directory}, or set ${targetVariable}.`,
  });

/**
 * Call it for a directory in which something was seen. Another account can move its own in and out
 * between two looks, so one that is missing does not pass.
 *
 * @throws CodedError `safety_check` if another account owns the directory, or can use it
 */
export const requirePrivateDirectory = (directory: string): void => {
  for (const path of new Set([directory, followLink(directory)])) {
    const status = systemFiles.status(path);
    if (status === undefined) throw untrustedDirectory(directory, 'has just been moved');
    try {
      // The mode of a link means nothing, but its owner chose where it leads.
      requirePrivate(path, status.kind === 'directory' ? status : { ...status, mode: 0 });
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      throw untrustedDirectory(directory, `is not private: ${error.message}`);
    }
  }
};

/**
 * @param what the setting or field that has `path`
 * @throws CodedError `safety_check` if `path` leads out of `directory`, also through a link
 */
export const requireInside = (directory: string, what: string, path: string): void => {
  const real = resolveLinks(resolve(path));
  if ((real + sep).startsWith(resolveLinks(directory) + sep)) return;
  throw untrustedDirectory(directory, `its ${what} is outside it, in ${dirname(real)}`);
};
