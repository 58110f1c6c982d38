// The election timeout while elections keep failing.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  contentsWith,
  createLoneNode,
  heartbeatMessage,
  type LoneNode,
  voteRequestMessage,
} from './lone-node.ts';

const electionTicks = 10;

const assertTimeoutFactor = ({ raft }: LoneNode, factor: number): void => {
  let ticks = 0;
  for (; raft.softState.role === 'follower' && ticks < 1000; ticks++) raft.tick();
  const timeouts = ticks / electionTicks;
  assert.ok(timeouts >= factor && timeouts < 2 * factor, `${timeouts} timeouts, not ${factor}`);
};

test('it doubles from the second term without a leader, up to a limit, until there is one', () => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']), { electionTicks });
  for (const [at, factor] of [1, 2, 4, 8, 8].entries()) {
    node.receive(voteRequestMessage({ term: 2 + at, last: [1, 1] }));
    assertTimeoutFactor(node, factor);
  }
  node.receive(heartbeatMessage(7));
  assertTimeoutFactor(node, 1);
});
