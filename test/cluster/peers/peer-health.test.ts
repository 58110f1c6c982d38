// The leader's monitoring of the voters' clocks, databases and disks.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { PeerHealth } from '#cluster/peers/peer-health.ts';
import { nodeNameFrom } from '#identity/names.ts';
import { membershipFrom } from '#protocol/configuration-codec.ts';
import type { Role } from '#raft/ready.ts';
import { logIndex, type NodeId, nodeId, term } from '#raft/types.ts';
import { createLeadership } from '#test/cluster/membership/support.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';

interface Peer {
  /** Its clock minus that of n1. */
  offsetMs: number;
  stalledMs?: number;
  isFull?: boolean;
  isUp?: boolean;
  condition?: 'starting' | 'failing' | 'stopping' | 'older release';
}

/** The leader n1 with the given peers. */
const createLeader = (peers: Readonly<Record<string, Peer>>, tripMs = 0) => {
  const names = ['n1', ...Object.keys(peers)];
  const stalled = new Set<string>();
  const state = { nowMs: 1000, role: 'leader' as Role, alarm: '', stepDowns: 0, full: '' };
  const wallMs = (): number => 1_700_000_000_000 + Math.round(state.nowMs);
  const membership = membershipFrom({
    voters: names,
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  });
  const raft = {
    get softState() {
      return { role: state.role, term: term(2), leader: nodeId('n1') };
    },
    membership,
    get followers() {
      return Object.keys(peers).map((name) => ({
        node: nodeId(name),
        match: logIndex(9),
        needsSnapshot: false,
        isActive: true,
        isStalled: stalled.has(name),
      }));
    },
    reportStalled: (name: NodeId, isStalled: boolean) => {
      if (isStalled) stalled.add(name);
      else stalled.delete(name);
    },
  };
  const callsOf = createCallNetwork();
  const { leadership, events } = createLeadership();
  const apiHealth = { isRunning: true, isFailing: false };
  const options = {
    apiHealth,
    acceptsWrites: () => true,
    raft,
    transport: { isUp: (name: string): boolean => peers[name]?.isUp !== false, silentMs: () => 0 },
    diskMs: () => 0,
    feed: { stalledMs: 0 },
    disk: {
      canAppend: true,
      setFullVoters: (full: readonly string[]) => {
        state.full = full.join();
      },
    },
    leadership: {
      reportServing: leadership.reportServing.bind(leadership),
      resign: (isEligible?: (name: NodeId) => boolean) => {
        state.stepDowns += 1;
        return leadership.resign(isEligible);
      },
    },
    alarms: {
      raise: (_name: string, message: string) => {
        state.alarm = message;
      },
      clear: () => {
        state.alarm = '';
      },
    },
    clock: { wallMs, monotonicMs: () => state.nowMs },
  };
  const health = new PeerHealth({ ...options, self: nodeNameFrom('n1'), calls: callsOf('n1') });
  /** Polls, and waits for the responses. They take `tripMs`, and are made halfway through it. */
  const request = async (): Promise<void> => {
    for (const [name, { offsetMs, stalledMs = 0, isFull, condition }] of Object.entries(peers)) {
      const clock = { ...options.clock, wallMs: () => wallMs() + tripMs / 2 + offsetMs };
      const disk = { ...options.disk, canAppend: isFull !== true };
      const peer = { self: nodeNameFrom(name), calls: callsOf(name), feed: { stalledMs } };
      new PeerHealth({
        ...options,
        ...peer,
        disk,
        clock,
        apiHealth: { isRunning: condition !== 'starting', isFailing: condition === 'failing' },
        acceptsWrites: () => condition !== 'stopping',
      });
      if (condition === 'older release')
        peer.calls.serve(peerCalls.health, () => ({ wallMs: wallMs(), stalledMs, isFull: false }));
    }
    health.poll();
    state.nowMs += tripMs;
    await nextTurn();
  };
  /** Polls, then evaluates the responses a second later. */
  const poll = async (): Promise<void> => {
    await request();
    state.nowMs += 1000;
    await request();
  };
  return { health, request, state, poll, raft, apiHealth, leadership, transfers: events };
};

test('skew under two seconds raises no alarm, regardless of round-trip time', async () => {
  const { poll, state } = createLeader({ n2: { offsetMs: 1900 }, n3: { offsetMs: -1900 } }, 900);
  await poll();
  assert.equal(state.alarm, '');
});

test('larger skew raises an alarm that names the node, until it is corrected', async () => {
  const n3 = { offsetMs: -7000 };
  const { poll, state } = createLeader({ n2: { offsetMs: 100 }, n3 });
  await poll();
  assert.match(state.alarm, /^the clock of n3 is about 7 s behind the median/);
  assert.equal(state.stepDowns, 0);
  n3.offsetMs = 0;
  await poll();
  assert.equal(state.alarm, '');
});

test('a leader whose clock is ten seconds ahead or behind steps down', async () => {
  const ahead = createLeader({ n2: { offsetMs: -10_500 }, n3: { offsetMs: -10_400 } });
  await ahead.poll();
  assert.ok(ahead.state.stepDowns > 0);
  assert.match(ahead.state.alarm, /the clock of n1 is about 10 s ahead/);
  const behind = createLeader({ n2: { offsetMs: 60_000 }, n3: { offsetMs: 60_000 } });
  await behind.poll();
  assert.ok(behind.state.stepDowns > 0);
  assert.match(behind.state.alarm, /the clock of n1 is about 60 s behind/);
});

test('of two voters whose clocks differ, only one steps down', async () => {
  const stepDowns = [-60_000, 60_000].map(async (offsetMs) => {
    const leader = createLeader({ n2: { offsetMs } });
    await leader.poll();
    return leader.state.stepDowns > 0;
  });
  assert.deepEqual(await Promise.all(stepDowns), [true, false]);
});

test('stale readings and fewer than a quorum of readings are ignored', async () => {
  const far = { offsetMs: 60_000 };
  const alone = createLeader({ n2: far, n3: { ...far, isUp: false }, n4: { ...far, isUp: false } });
  await alone.poll();
  assert.equal(alone.state.alarm, '');
  const peers = { n2: { ...far, isUp: true }, n3: { ...far, isUp: true } };
  const late = createLeader(peers);
  await late.request();
  peers.n2.isUp = false;
  peers.n3.isUp = false;
  late.state.nowMs += 5001;
  await late.request();
  assert.equal(late.state.alarm, '');
});

test('a follower neither polls nor raises the clock alarm', async () => {
  const { poll, state, raft } = createLeader({
    n2: { offsetMs: 9000 },
    n3: { offsetMs: 0 },
  });
  await poll();
  assert.notEqual(state.alarm, '');
  state.role = 'follower';
  raft.reportStalled(nodeId('n2'), true);
  await poll();
  assert.equal(state.alarm, '');
  assert.ok(
    raft.followers.some(({ isStalled }) => isStalled),
    'no peer was polled',
  );
});

test('a voter whose database has stalled for a second is reported to Raft', async () => {
  const n2: Peer = { offsetMs: 0, stalledMs: 1000 };
  const { poll, raft } = createLeader({ n2, n3: { offsetMs: 0, stalledMs: 999 } });
  const stalled = () => raft.followers.map(({ isStalled }) => isStalled);
  await poll();
  assert.deepEqual(stalled(), [true, false]);
  n2.stalledMs = 0;
  await poll();
  assert.deepEqual(stalled(), [false, false]);
});

test('voters with full disks are reported if the quorum depends on them', async () => {
  const [n2, n3]: [Peer, Peer] = [{ offsetMs: 0, isFull: true }, { offsetMs: 0 }];
  const { poll, state } = createLeader({ n2, n3 });
  const seen: string[] = [];
  for (const change of [{}, { isFull: true }, { isFull: false }, { isUp: false }]) {
    Object.assign(n3, change);
    await poll();
    seen.push(state.full);
  }
  assert.deepEqual(seen, ['', 'n2,n3', '', 'n2']);
  state.role = 'follower';
  await poll();
  assert.equal(state.full, '');
});

test('the fault that a voter has reported is forgotten once no further reports arrive', async () => {
  const n2: Peer = { offsetMs: 0, isFull: true, stalledMs: 1000, condition: 'starting' };
  const n3: Peer = { offsetMs: 0 };
  const { health, poll, request, raft, state } = createLeader({ n2, n3 });
  await poll();
  n2.isUp = false;
  n3.isUp = false;
  state.nowMs += 5000;
  await request();
  assert.equal(raft.followers[0]?.isStalled, true);
  assert.partialDeepStrictEqual(health.conditionOf('n2'), { canServe: false, diskMs: Infinity });
  state.nowMs += 1;
  await request();
  assert.equal(raft.followers[0]?.isStalled, false);
  assert.deepEqual(health.conditionOf('n2'), { canServe: true, diskMs: undefined });
  assert.equal(health.conditionOf('n3')?.diskMs, 0, 'a fast disk is remembered');
});

test('a voter that cannot serve is passed over as the successor, despite its longer log', async () => {
  for (const condition of ['starting', 'failing', 'stopping'] as const) {
    const n4: Peer = { offsetMs: 0, condition };
    const { poll, leadership } = createLeader({ n3: { offsetMs: 0 }, n4 });
    await poll();
    assert.equal(leadership.successor(), 'n3', condition);
    delete n4.condition;
    await poll();
    assert.equal(leadership.successor(), 'n4');
  }
});

test('a leader whose API fails stays until a voter responds that has no known fault', async () => {
  const n2: Peer = { offsetMs: 0, condition: 'failing' };
  // n4 has not responded.
  const { poll, apiHealth, transfers } = createLeader({
    n2,
    n3: { offsetMs: 0, condition: 'stopping' },
  });
  apiHealth.isFailing = true;
  await poll();
  assert.deepEqual(transfers, []);
  n2.condition = 'older release';
  await poll();
  assert.deepEqual(transfers, ['n2']);
});
