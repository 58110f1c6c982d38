// Charges the temporary files of readers to their users.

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
/** Less than this is not what fills a disk. */
const negligibleBytes = 1024 * 1024;

const diskShort = refused(
  'disk_full',
  'the statement was killed, because its temporary files would take the disk space that writes need; sort less data, or free disk space',
);
const userLimitExceeded = refused(
  'statement_too_expensive',
  `the statement was killed, because the temporary files of its user exceed ${filesPerUser} times db.readTempBytes; run fewer large queries at once`,
);

/** The largest reader of the user with the most temporary files, if it must be killed. */
export const findOverdrawnReader = (
  { readers, isDiskShort }: TemporaryFiles,
  userOf: (pid: number) => string | undefined,
  fileBytesMax: number,
): { readonly pid: number; readonly refusal: BackendRefusal } | undefined => {
  const byUser = Map.groupBy(readers, ({ pid }) => userOf(pid));
  byUser.delete(undefined);
  const [top = []] = [...byUser.values()].sort((left, right) => sumOf(right) - sumOf(left));
  const [largest] = top.toSorted((left, right) => right.bytes - left.bytes);
  if (largest === undefined || sumOf(top) < negligibleBytes) return undefined;
  if (isDiskShort) return { pid: largest.pid, refusal: diskShort };
  const isOverdrawn = sumOf(top) > filesPerUser * fileBytesMax;
  return isOverdrawn ? { pid: largest.pid, refusal: userLimitExceeded } : undefined;
};

const sumOf = (readers: TemporaryFiles['readers']): number =>
  readers.reduce((sum, { bytes }) => sum + bytes, 0);
