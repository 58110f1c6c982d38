// For imports that still use this path. The harness is in test/harness.
export { waitUntilReady } from '#test/harness/cluster.ts';
export { transferLeadership } from '#test/harness/node.ts';
