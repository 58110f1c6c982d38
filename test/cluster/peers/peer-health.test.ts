// The leader's monitoring of the voters' clocks, databases and disks.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { transferTarget } from '#cluster/membership/step-down.ts';
import { peerCalls } from '#cluster/peers/peer-calls.ts';
import { PeerHealth } from '#cluster/peers/peer-health.ts';
import { type NodeName, nodeNameFrom } from '#identity/names.ts';
import { membershipFrom } from '#protocol/configuration-codec.ts';
import type { Role } from '#raft/ready.ts';
import { logIndex, type NodeId, nodeId, term } from '#raft/types.ts';

interface Peer {
  /** Its clock minus that of n1. */
  offsetMs: number;
  stalledMs?: number;
  isFull?: boolean;
  isUp?: boolean;
  /** The response time. */
  tripMs?: number;
}

/** The leader n1 with the given peers. */
const createLeader = (peers: Readonly<Record<string, Peer>>) => {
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
  const effects = {
    alarms: {
      raise: (_name: string, message: string) => {
        state.alarm = message;
      },
      clear: () => {
        state.alarm = '';
      },
    },
    monotonicMs: () => state.nowMs,
    stalledMs: () => 0,
    disk: {
      canAppend: true,
      setFullVoters: (full: readonly string[]) => {
        state.full = full.join();
      },
    },
    giveUpLeadership: () => {
      state.stepDowns += 1;
    },
  };
  const isUp = (name: NodeName): boolean => peers[name]?.isUp !== false;
  const health: PeerHealth = new PeerHealth({
    ...effects,
    self: nodeNameFrom('n1'),
    raft,
    wallMs,
    transport: {
      isUp,
      call: (to, method, _payload, _deadlineMs, done) => {
        const { offsetMs = 0, stalledMs = 0, tripMs = 0 } = peers[to] ?? {};
        // The peer responds halfway through the round trip.
        const other = new PeerHealth({
          ...effects,
          self: to,
          raft,
          transport: { isUp, call: () => undefined },
          wallMs: () => wallMs() + offsetMs,
          stalledMs: () => stalledMs,
          disk: { ...effects.disk, canAppend: peers[to]?.isFull !== true },
        });
        state.nowMs += tripMs / 2;
        let payload = Buffer.alloc(0);
        assert.ok(
          other.handleCall(method, (bytes) => {
            payload = Buffer.from(bytes);
          }),
        );
        state.nowMs += tripMs / 2;
        done({ kind: 'reply', payload });
      },
    },
  });
  /** Polls, then evaluates the responses a second later. */
  const poll = (): void => {
    health.poll();
    state.nowMs += 1000;
    health.poll();
  };
  return { health, state, poll, raft, isUp };
};

test('skew under two seconds raises no alarm, regardless of round-trip time', () => {
  const { poll, state } = createLeader({
    n2: { offsetMs: 1900, tripMs: 900 },
    n3: { offsetMs: -1900, tripMs: 10 },
  });
  poll();
  assert.equal(state.alarm, '');
});

test('larger skew raises an alarm that names the node, until it is corrected', () => {
  const n3 = { offsetMs: -7000 };
  const { poll, state } = createLeader({ n2: { offsetMs: 100 }, n3 });
  poll();
  assert.match(state.alarm, /^the clock of n3 is about 7 s behind the median/);
  assert.equal(state.stepDowns, 0);
  n3.offsetMs = 0;
  poll();
  assert.equal(state.alarm, '');
});

test('a leader whose clock is ten seconds ahead or behind steps down', () => {
  const ahead = createLeader({ n2: { offsetMs: -10_500 }, n3: { offsetMs: -10_400 } });
  ahead.poll();
  assert.ok(ahead.state.stepDowns > 0);
  assert.match(ahead.state.alarm, /the clock of n1 is about 10 s ahead/);
  const behind = createLeader({ n2: { offsetMs: 60_000 }, n3: { offsetMs: 60_000 } });
  behind.poll();
  assert.ok(behind.state.stepDowns > 0);
  assert.match(behind.state.alarm, /the clock of n1 is about 60 s behind/);
});

test('of two voters whose clocks differ, only one steps down', () => {
  const stepDowns = [-60_000, 60_000].map((offsetMs) => {
    const leader = createLeader({ n2: { offsetMs } });
    leader.poll();
    return leader.state.stepDowns > 0;
  });
  assert.deepEqual(stepDowns, [true, false]);
});

test('stale readings and fewer than a quorum of readings are ignored', () => {
  const far = { offsetMs: 60_000 };
  const alone = createLeader({ n2: far, n3: { ...far, isUp: false }, n4: { ...far, isUp: false } });
  alone.poll();
  assert.equal(alone.state.alarm, '');
  const peers = { n2: { ...far, isUp: true }, n3: { ...far, isUp: true } };
  const late = createLeader(peers);
  late.health.poll();
  peers.n2.isUp = false;
  peers.n3.isUp = false;
  late.state.nowMs += 5001;
  late.health.poll();
  assert.equal(late.state.alarm, '');
});

test('a follower neither polls nor raises the clock alarm', () => {
  const { poll, state, raft } = createLeader({
    n2: { offsetMs: 9000 },
    n3: { offsetMs: 0 },
  });
  poll();
  assert.notEqual(state.alarm, '');
  state.role = 'follower';
  raft.reportStalled(nodeId('n2'), true);
  poll();
  assert.equal(state.alarm, '');
  assert.ok(
    raft.followers.some(({ isStalled }) => isStalled),
    'no peer was polled',
  );
});

test('the transfer target is neither stalled nor excluded by the caller', () => {
  const n2: Peer = { offsetMs: 0, stalledMs: 1000 };
  const { poll, raft, isUp } = createLeader({ n2, n3: { offsetMs: 0, stalledMs: 999 } });
  poll();
  const context = { raft, transport: { isUp } };
  assert.equal(transferTarget(context), 'n3');
  assert.equal(
    transferTarget(context, (name) => name === 'n2'),
    undefined,
  );
  n2.stalledMs = 0;
  poll();
  assert.equal(
    transferTarget(context, (name) => name === 'n2'),
    'n2',
  );
});

test('peer call numbers are unique', () => {
  const numbers = Object.values(peerCalls);
  assert.equal(new Set(numbers).size, numbers.length);
});

test('voters with full disks are reported if the quorum depends on them', () => {
  const [n2, n3]: [Peer, Peer] = [{ offsetMs: 0, isFull: true }, { offsetMs: 0 }];
  const { poll, state } = createLeader({ n2, n3 });
  const seen = [{}, { isFull: true }, { isFull: false }, { isUp: false }].map((change) => {
    Object.assign(n3, change);
    poll();
    return state.full;
  });
  assert.deepEqual(seen, ['', 'n2,n3', '', 'n2']);
  state.role = 'follower';
  poll();
  assert.equal(state.full, '');
});
