// Charges the temporary files of readers to their users. The kernel limits only the size of each
// file, so a user could otherwise fill the disk with many of them.

import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';

/** A measurement by the node. It includes the readers of other API servers. */
export interface TemporaryFiles {
  readonly readers: readonly { readonly pid: number; readonly bytes: number }[];
  /** Free space is near the level at which writes are refused. */
  readonly isDiskShort: boolean;
}

/** All files of a user together may be this many times `db.readTempBytes`. */
const filesPerUser = 4;
/** A user with less is spared even if the disk is short, because a kill would free too little. */
const negligibleBytes = 1024 * 1024;

const diskShort = refused(
  'disk_full',
  'the statement was killed, because its temporary files would take the disk space that writes need; sort less data, or free disk space',
);
const userLimitExceeded = refused(
  'statement_too_expensive',
  `the statement was killed, because the temporary files of its user exceed ${filesPerUser} times db.readTempBytes; run fewer large queries at once`,
);

/**
 * The largest reader of the user with the most temporary files, if it must be killed.
 *
 * @param userOf returns undefined for the readers of other API servers, which are ignored
 * @param fileBytesMax `db.readTempBytes`
 */
export const findOverdrawnReader = (
  { readers, isDiskShort }: TemporaryFiles,
  userOf: (pid: number) => string | undefined,
  fileBytesMax: number,
): { readonly pid: number; readonly refusal: BackendRefusal } | undefined => {
  const byUser = Map.groupBy(readers, ({ pid }) => userOf(pid));
  byUser.delete(undefined);
  const [ofTopUser = []] = [...byUser.values()].sort((left, right) => sumOf(right) - sumOf(left));
  const userBytes = sumOf(ofTopUser);
  const [largest] = ofTopUser.toSorted((left, right) => right.bytes - left.bytes);
  if (largest === undefined || userBytes < negligibleBytes) return undefined;
  if (isDiskShort) return { pid: largest.pid, refusal: diskShort };
  const isOverdrawn = userBytes > filesPerUser * fileBytesMax;
  return isOverdrawn ? { pid: largest.pid, refusal: userLimitExceeded } : undefined;
};

const sumOf = (readers: TemporaryFiles['readers']): number =>
  readers.reduce((sum, { bytes }) => sum + bytes, 0);
