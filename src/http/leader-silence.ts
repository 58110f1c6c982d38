// How long the API server has not heard from a leader, which may be its own node.
import type { Backend } from '#protocol/backend.ts';

/**
 * In milliseconds. It is 0 on the leader, unless the node has stalled for an election timeout and
 * may have been replaced.
 */
export const leaderSilentMs = (backend: Backend): number => {
  const { role, leaderContactMs } = backend.view;
  const silentMs = leaderContactMs + backend.viewAgeMs();
  return role === 'leader' && silentMs <= backend.electionMs ? 0 : silentMs;
};
