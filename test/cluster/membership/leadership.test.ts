// Leadership transfers wait for the next leader.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Leadership, type LeadershipContext } from '#cluster/membership/leadership.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { nodeId } from '#raft/types.ts';

const self = nodeNameFrom('n1');

/** A node that learns of a leader only on poll number `knownAt`. */
const leadershipOf = (knownAt: number) => {
  let polls = 0;
  let nowMs = 0;
  const raft = {
    get softState() {
      polls += 1;
      return { role: 'follower', ...(polls >= knownAt ? { leader: nodeId('n2') } : {}) };
    },
  };
  const context = {
    self,
    raft,
    monotonicMs: () => {
      nowMs += 1000;
      return nowMs;
    },
    stepDown: () => Promise.reject(new Error('a follower cannot step down')),
  };
  return new Leadership(context as unknown as LeadershipContext);
};

test('a node that has stepped down waits for the next leader before leaving', async () => {
  assert.equal(await leadershipOf(4).resign(), 'n2');
});

test('resigning fails with no_leader if no node takes over in time', async () => {
  await assert.rejects(leadershipOf(1000).resign(), { code: 'no_leader' });
});

test("a peer's request for leadership goes through stepDown, which may refuse it", () => {
  const requested: string[] = [];
  const reported: unknown[] = [];
  const context = {
    self,
    stepDown: (to: string, waitMs: number) => {
      requested.push(`${to} ${waitMs}`);
      return Promise.resolve({ kind: 'refused', code: 'not_ready', message: 'it lags' });
    },
    log: { info: (line: unknown) => reported.push(line) },
  };
  const leadership = new Leadership(context as unknown as LeadershipContext);
  let replied = false;
  assert.ok(
    leadership.handleCall(nodeNameFrom('n2'), peerCalls.transferLeadership, Buffer.alloc(0), () => {
      replied = true;
    }),
  );
  assert.deepEqual([requested, replied, reported], [['n2 0'], true, []]);
});
