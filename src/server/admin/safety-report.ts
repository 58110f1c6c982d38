// What `stockade check` can learn only from a running node.

import { toCodedError } from '#base/errors.ts';
import { formatAddress } from '#config/config.ts';
import type { RaftNode } from '#server/raft-node.ts';
import { votersWith } from '#server/voters/renewer-watch.ts';
import { currentDifferences } from '#server/voters/setting-differences.ts';

export type SafetyReport = Awaited<ReturnType<typeof collectSafetyReport>>;

const namesOf = (voters: readonly { readonly name: string }[]): readonly string[] =>
  voters.map(({ name }) => name);

/** Asks the other voters and tries the store, which can take half a minute. Times are RFC 3339. */
export const collectSafetyReport = async (node: RaftNode) => {
  const { config, profiles } = node;
  const [voters, backups] = await Promise.all([profiles.survey(), describeBackups(node)]);
  return {
    /** As host:port. The node may have started before its file was changed. */
    listens: [config.http, config.peer, config.join].map(({ listen }) => formatAddress(listen)),
    /** The voters that told their settings. None if this node is a read replica. */
    compared: namesOf(voters.filter(({ state }) => state === 'current')),
    uncompared: namesOf(voters.filter(({ state }) => state !== 'current')),
    /** A sentence for each setting that differs. */
    differences: [...currentDifferences(voters).values()],
    renewers: namesOf(votersWith('automatic', voters)),
    /** The voter that is expected to renew, or empty. */
    appointedRenewer: profiles.appointedRenewer ?? '',
    isRenewedByHand: votersWith('manual', voters).length > 0,
    backups,
  };
};

/** Null unless this node has `backup.auto`. */
const describeBackups = async ({ config, backups, outsideFiles }: RaftNode) => {
  if (backups === undefined) return null;
  const error = await outsideFiles.storeFile
    .refresh()
    .then(() => backups.sharing.tryNow())
    .then(() => undefined, toCodedError);
  const { archive, backups: schedule } = backups.status();
  const newest = archive.ranges.findLast(({ timeline }) => timeline === archive.timeline);
  return {
    storeFile: config.backup.auto.store,
    storeFailure: error ? { message: error.message, hint: error.details.hint ?? '' } : null,
    /** Null if the leader has not seen anything restorable in its store recently. */
    newest: newest ? { time: newest.to, index: newest.last_index } : null,
    /** Entries that a restore would lack. */
    lagEntries:
      Math.max(0, archive.archived_index - (newest?.last_index ?? 0)) + (archive.lag_entries ?? 0),
    /** Null if drills are off. */
    drill: schedule.drill,
  };
};
