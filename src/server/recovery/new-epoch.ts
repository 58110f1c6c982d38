// Recovers from a permanent loss of quorum by appending a new configuration, in a new epoch, to
// every survivor's log. This commits nothing: the survivors hold a normal election, and the
// winner's log prevails. Previously uncommitted entries may then commit. Entries that only the lost
// nodes had are lost.

import { CodedError } from '#base/errors.ts';
import { deniesMember } from '#cluster/membership/denied-members.ts';
import { withoutMember } from '#cluster/membership/membership-records.ts';
import { epochOf, firstTermOf, recoveryTermAfter } from '#config/data-directory/epoch.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { configurationCodec, membershipFrom } from '#protocol/configuration-codec.ts';
import type { ClusterRecord, DeniedRecord } from '#protocol/member.ts';
import { type Entry, indexAfter } from '#raft/types.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import type { StoppedLog, StoppedNode } from './stopped-node.ts';

/** A member of the recovered cluster. */
export interface Survivor {
  readonly name: string;
  readonly voter: boolean;
  /** The peer address (host:port), if it has changed. */
  readonly peerAddress?: string;
}

/** The recovery entry for one node, and its effects. */
export interface EpochPlan {
  readonly epoch: number;
  readonly entry: Entry;
  /** Members that are excluded permanently. */
  readonly fenced: readonly string[];
  /** Names or serial numbers removed from the deny list, so that the voters can connect. */
  readonly lifted: readonly string[];
  /** The remaining entries of the deny list. */
  readonly denied: readonly DeniedRecord[];
  /** The log already ends with this configuration. */
  readonly isDone: boolean;
}

export const recoveryRefused = (message: string, hint: string): CodedError =>
  new CodedError('recovery_refused', message, { hint });

/** The cluster record without the lost members, whose stores and keys can never return. */
const survivorsRecord = (record: ClusterRecord, survivors: readonly Survivor[]): ClusterRecord => {
  const byName = new Map(survivors.map((survivor) => [survivor.name, survivor]));
  const lost = record.members.filter(({ name }) => !byName.has(name));
  const remaining = lost.reduce((rest, { name }) => withoutMember(rest, name), record);
  const members = remaining.members.map((member) => {
    const survivor = byName.get(member.name);
    const { readReplica: _, ...rest } = member;
    const role = survivor?.voter === true ? {} : { readReplica: true };
    const peerAddress = survivor?.peerAddress ?? member.peerAddress;
    return { ...rest, ...role, peerAddress };
  });
  const voters = members.filter(({ name }) => byName.get(name)?.voter === true);
  // Without certificates, so that every survivor gets the same result.
  const denied = remaining.denied.filter(
    (denial) => !voters.some((voter) => deniesMember(denial, voter)),
  );
  // Grants for the old cluster are void.
  const next = { ...remaining, members, grants: [], denied };
  if (lost.length === 0) return next;
  // A lost member may be recovered too, into an epoch of the same number. The history of captured
  // changes must then differ, so each side derives it from its own members.
  const { firstStoreId: _shared, ...own } = next;
  return own;
};

/**
 * Plans the recovery of one survivor.
 *
 * @throws CodedError `recovery_refused` if a survivor is not a member, or none is a voter
 */
export const planEpoch = (
  node: Pick<StoppedNode, 'lastIndex' | 'lastTerm' | 'membership' | 'record'>,
  self: string,
  survivors: readonly Survivor[],
): EpochPlan => {
  const { record, lastIndex, lastTerm } = node;
  const memberNames = record.members.map(({ name }) => name);
  const nonMembers = survivors.filter(({ name }) => !memberNames.includes(name));
  if (nonMembers.length > 0) {
    throw recoveryRefused(
      `${nonMembers.map(({ name }) => name).join(' and ')} is not a member of this cluster`,
      `The members are ${memberNames.join(', ')}. Add new nodes after the recovery.`,
    );
  }
  const voters = survivors.filter(({ voter }) => voter).map(({ name }) => name);
  if (voters.length === 0)
    throw recoveryRefused('there is no voter', 'Specify at least one voter.');
  if (!survivors.some(({ name }) => name === self)) {
    throw recoveryRefused(
      `this directory belongs to ${self}, which is not among the survivors`,
      'Run this on the survivors only; the others join again with an empty directory.',
    );
  }
  const membership = membershipFrom({
    voters: voters.sort(),
    votersOutgoing: [],
    learners: survivors.flatMap(({ name, voter }) => (voter ? [] : [name])).sort(),
    learnersNext: [],
    autoLeave: false,
  });
  const next = survivorsRecord(record, survivors);
  const context = encodeClusterRecord(next);
  const isSameMembership = JSON.stringify(membership) === JSON.stringify(node.membership);
  const isDone =
    isSameMembership && epochOf(lastTerm) > 0 && context.equals(encodeClusterRecord(record));
  const entryTerm = isDone ? lastTerm : recoveryTermAfter(lastTerm);
  if (entryTerm === undefined) {
    throw recoveryRefused(
      'the log ends with a recovery after which no leader was elected',
      'Start the survivors of that recovery first.',
    );
  }
  return {
    epoch: epochOf(entryTerm),
    fenced: memberNames.filter((name) => !next.members.some((member) => member.name === name)),
    lifted: record.denied
      .filter((denial) => !next.denied.includes(denial))
      .map(({ name, serial }) => name || serial),
    denied: next.denied,
    isDone,
    entry: {
      index: indexAfter(lastIndex),
      term: entryTerm,
      kind: 'configuration',
      data: configurationCodec.encode({ membership, context }),
    },
  };
};

/** Appends the recovery entry. It is durable when the promise resolves. */
export const beginEpoch = async (
  log: StoppedLog,
  { hardState }: RecoveredLog,
  { entry, isDone }: EpochPlan,
): Promise<void> => {
  if (isDone) return;
  await log.append({
    snapshot: undefined,
    truncateFrom: undefined,
    entries: [entry],
    hardState: { ...hardState, term: firstTermOf(entry.term), votedFor: undefined },
  });
};
