// For imports that still use this path. The harness is in test/harness.
export { Cluster, type Leadership, steadyElectionMs } from '#test/harness/cluster.ts';
export { type CommandResult, stockade } from '#test/harness/command.ts';
export { removeDirectory } from '#test/harness/files.ts';
export { freePortBase } from '#test/harness/ports.ts';
export {
  retryDuringElection,
  retryUntilReady,
  unconfirmedReadErrors,
} from '#test/harness/retry.ts';
export type { ClusterFile } from '#test/harness/up.ts';
export { eventually, timeoutMs } from '#test/harness/wait.ts';
