// How the node stands, as its API servers are told.

import { type Members, votingNames } from '#cluster/membership/members.ts';
import type { LeaderView } from '#http/backend.ts';
import type { Raft } from '#raft/raft.ts';
import type { LeaderContact } from '#replication/leader-contact.ts';
import type { ViewPush } from './node-rpc.ts';

/** What a view is made of. */
export interface ViewSources {
  readonly raft: Raft;
  readonly self: string;
  readonly members: Members;
  readonly contact: LeaderContact;
  readonly appliedIndex: number;
  readonly schemaIndex: number;
  readonly ready: boolean;
  readonly quarantined: boolean;
  readonly catchingUp: boolean;
  readonly generation: number;
}

const roles = {
  follower: 'follower',
  'pre-candidate': 'candidate',
  candidate: 'candidate',
  leader: 'leader',
} as const;

const leaderView = (name: string, members: Members): LeaderView | undefined => {
  const record = members.record(name);
  return record === undefined
    ? undefined
    : { name, apiUrl: record.apiUrl, peerAddress: record.peerAddress };
};

/** The view at this moment. */
export const viewOf = (sources: ViewSources): ViewPush => {
  const { raft, self, members, contact, appliedIndex } = sources;
  const { role, term, leader } = raft.softState;
  const { atMs, leaderContactMs, dataAgeMs, inheritedIndex } = contact.ages(appliedIndex);
  return {
    atMs,
    role: roles[role],
    voter: votingNames(raft.membership).has(self),
    term,
    leader: leader === undefined ? undefined : leaderView(leader, members),
    commitIndex: raft.commitIndex,
    appliedIndex,
    schemaIndex: sources.schemaIndex,
    leaderContactMs,
    dataAgeMs,
    inheritedIndex,
    // Or a restart of one node after the other would go on while this one waits for its snapshot.
    ready: sources.ready && !contact.isReturning,
    quarantined: sources.quarantined,
    catchingUp: sources.catchingUp,
    generation: sources.generation,
  };
};
