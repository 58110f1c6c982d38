// Copies of the database (snapshots, backups) give way to everything else on the disk: none is
// begun that could fill it.
import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import { freeBytesKept, freeShareKept } from './bounds.ts';

/**
 * @param share of the room that is kept free otherwise
 * @throws CodedError `disk_full` when `bytes` more would leave too little room
 */
export const requireRoom = (
  directory: string,
  bytes: number,
  files: FileSystem,
  share = 1,
): void => {
  const { freeBytes, totalBytes } = files.space(directory);
  const kept = Math.floor(share * Math.min(freeBytesKept, totalBytes * freeShareKept));
  if (freeBytes - bytes >= kept) return;
  throw new CodedError(
    'disk_full',
    `a copy of the database needs ${bytes} bytes in ${directory}; ${freeBytes} are free, ${kept} must stay free`,
    { hint: 'Free some space on this disk. Snapshots for other nodes are retried automatically.' },
  );
};
