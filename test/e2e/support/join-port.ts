// For imports that still use this path. The harness is in test/harness.
export { openJoinPort } from '#test/harness/join.ts';
