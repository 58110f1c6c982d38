// Names the history to which the indexes of captured changes belong. A cluster that is created or
// rebuilt counts from 1 again, and a recovery reuses the indexes that only the lost nodes had.

import { createHash } from 'node:crypto';
import { CodedError } from '#base/errors.ts';
import { epochOf } from '#config/data-directory/epoch.ts';
import { type ClusterRecord, firstStoreIdOf } from '#protocol/member.ts';

const historyDigits = 16;

/**
 * Returns hexadecimal digits that are equal on all members, and that outlast elections, restarts
 * and changes of the members.
 *
 * @param term the node's current Raft term
 * @throws CodedError `not_ready` if the node has no cluster record yet
 */
export const historyOf = (record: ClusterRecord, term: number): string => {
  const storeId = firstStoreIdOf(record);
  if (storeId === '') throw new CodedError('not_ready', 'this node has no log yet; try again');
  // Two rebuilds may start from copies of one prepared directory, which share a store ID.
  const parts = [storeId, record.origin?.cluster ?? '', epochOf(term)];
  return createHash('sha256').update(parts.join(' ')).digest('hex').slice(0, historyDigits);
};
