// Deliberate bugs in the code around Raft. Each was a real fault, and has had a test of its own
// since. So only random seeds of `npm run sim -- --cluster` count as catching them.
import type { Mutation } from './mutation.ts';

export const clusterMutations: readonly Mutation[] = [
  {
    name: 'cluster: a new node trusts only the voters that responded when it found its cluster',
    file: 'cluster/bootstrap/address-refresh.ts',
    find: 'const seen = needsSeeds ?',
    replace: 'const seen = false && needsSeeds ?',
  },
  {
    name: 'cluster: a learner that has stored nothing is promoted',
    file: 'cluster/membership/membership-changes.ts',
    find: 'if (match === 0) return',
    replace: 'if (false) return',
  },
  {
    name: 'cluster: a nearly full leader stays, and refuses writes for good',
    file: 'cluster/leadership/ranking.ts',
    find: 'ownFaults.diskLow && this.#couldOthersGrow',
    replace: 'false',
  },
  {
    name: 'cluster: a voter that avoids the leadership keeps a nearly full leader in place',
    file: 'cluster/leadership/ranking.ts',
    find: '&& !followers.lacksSpace(name))',
    replace: '&& this.rankOf(name) === ranks.fit)',
  },
  {
    name: 'cluster: a leader with space fills the disks of its followers',
    file: 'server/disk/disk-monitor.ts',
    find: "!frees && this.#lowVoters !== ''",
    replace: 'false',
  },
  {
    name: 'cluster: a leader takes a voter for dead that only its successor reaches',
    file: 'cluster/leadership/followers.ts',
    find: 'if (at < 0 ||',
    replace: 'if (true ||',
  },
  {
    name: 'cluster: a removal counts on a voter that cannot store entries',
    file: 'cluster/membership/membership-changes.ts',
    find: ' && followers.canAppend(voter)',
    replace: '',
  },
];
