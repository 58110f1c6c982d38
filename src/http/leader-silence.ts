// For how long a front has had no word of a leader, which may be its own node.
import type { Backend } from './backend.ts';

/**
 * Milliseconds; 0 at a leader that nobody can have replaced unnoticed. One whose process has stood
 * still for an election time-out leads in its own eyes only.
 */
export const leaderSilentMs = (backend: Backend): number => {
  const { role, leaderContactMs } = backend.view;
  const silentMs = leaderContactMs + backend.viewAgeMs();
  return role === 'leader' && silentMs <= backend.electionMs ? 0 : silentMs;
};
