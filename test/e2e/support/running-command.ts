// For imports that still use this path. The harness is in test/harness.
export { RunningCommand } from '#test/harness/command.ts';
export { admitAndJoin } from '#test/harness/join.ts';
