// Deliberate bugs in the Raft core, the log, the transport and the code around them. Each must be
// caught by a unit test, a golden transcript or the simulator. `npm run test:mutants` runs them.

import { clusterMutations } from '#test/sim/mutations/cluster.ts';
import { electionMutations } from '#test/sim/mutations/elections.ts';
import { leaseMutations } from '#test/sim/mutations/lease.ts';
import { logMutations } from '#test/sim/mutations/log.ts';
import type { Mutation } from '#test/sim/mutations/mutation.ts';
import { replicationMutations } from '#test/sim/mutations/replication.ts';
import { transportMutations } from '#test/sim/mutations/transport.ts';

export const mutations: readonly Mutation[] = [
  ...electionMutations,
  ...replicationMutations,
  ...leaseMutations,
  ...logMutations,
  ...transportMutations,
  ...clusterMutations,
];
