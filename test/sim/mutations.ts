// Deliberate faults of the core, the log and the order of messages between nodes, each a small
// change of one file. Every one must be caught by a test of its directory, by the golden data or by
// the simulator; mutations-main.ts tries them and keeps the table in MUTATIONS.md. `find` must
// occur exactly once in its file, so the list cannot go stale.

import { electionMutations } from '#test/sim/mutations/elections.ts';
import { logMutations } from '#test/sim/mutations/log.ts';
import type { Mutation } from '#test/sim/mutations/mutation.ts';
import { replicationMutations } from '#test/sim/mutations/replication.ts';
import { transportMutations } from '#test/sim/mutations/transport.ts';

/** All of them. */
export const mutations: readonly Mutation[] = [
  ...electionMutations,
  ...replicationMutations,
  ...logMutations,
  ...transportMutations,
];
