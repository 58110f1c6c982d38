// When a leader gives way, to which voter, and when it must not. One tick stands for a second.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RankWatch, type ReportedFaults } from '#cluster/leadership/rank-watch.ts';
import { ranks } from '#cluster/leadership/ranks.ts';
import type { Heartbeat, NodeReport } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import { type NodeId, nodeId } from '#raft/types.ts';
import {
  a,
  acceptedBy,
  b,
  c,
  contentsWith,
  createLoneNode,
  entryAt,
  heartbeatMessage,
  propose,
} from '#test/raft/lone-node.ts';

const nowMs = 1_700_000_000_000;
const fit: NodeReport = {
  rank: ranks.fit,
  wallMs: nowMs,
  isFull: false,
  applyingMs: 0,
  faults: [],
  reachedVoters: 0,
};
const full: NodeReport = { ...fit, rank: ranks.cannotVote, isFull: true, faults: ['diskFull'] };
const low: NodeReport = { ...fit, rank: ranks.impaired, faults: ['diskLow'] };
const avoiding: NodeReport = { ...fit, rank: ranks.impaired, faults: ['avoidsLeadership'] };

const noFaults: ReportedFaults = {
  logStalled: false,
  diskFull: false,
  filesMissing: false,
  diskLow: false,
  processStalled: false,
  apiFailing: false,
  dataUnusable: false,
  notServing: false,
  avoidsLeadership: false,
  applying: false,
  notReady: false,
};

/** The leader `a`, whose followers have its log. Its transfers are recorded, and never complete. */
const createLeader = (voters = ['a', 'b', 'c'], learners: readonly string[] = []) => {
  const node = createLoneNode(contentsWith(voters, [], learners));
  const others = [...voters.slice(1), ...learners].map(nodeId);
  const acknowledge = (names = others): void => {
    const { softState, lastIndex } = node.raft;
    for (const name of names) node.receive(acceptedBy(name, softState.term, lastIndex));
  };
  node.becomeLeader();
  acknowledge();
  const transfers: NodeId[] = [];
  const transferLeadership = (to: NodeId): undefined => {
    transfers.push(to);
  };
  const raft: Raft = Object.assign(Object.create(node.raft), { transferLeadership });
  const alarms = new Map<string, string>();
  const faults = { ...noFaults };
  /** What each follower replies to heartbeats. One that is missing is silent. */
  const reports = new Map<NodeId, NodeReport | undefined>(others.map((name) => [name, fit]));
  const connected = new Set<string>(others);
  const forbidden = new Set<NodeId>();
  const partial = { sent: 0, arriving: 0 };
  const writer = { hasSlowDisk: false };
  const isUp = (name: string): boolean => connected.has(name);
  const watch = new RankWatch({
    self: a,
    raft,
    faults: () => faults,
    mayLead: (name) => !forbidden.has(name),
    canAppend: () => true,
    applyingMs: () => 0,
    transport: { isUp, isFlowing: isUp, partialBytes: () => partial.arriving },
    electionMs: 600,
    wallMs: () => nowMs,
    alarms: {
      raise: (name, message) => void alarms.set(name, message),
      clear: (name) => void alarms.delete(name),
    },
  });
  const tick = (): void => {
    const { term } = raft.softState;
    for (const [from, report] of reports) {
      const reply = { kind: 'heartbeat-reply', from, to: a, term, readContext: 0 } as const;
      watch.receive([{ ...reply, partialBytes: partial.sent, ...(report && { report }) }]);
    }
    watch.tick(writer.hasSlowDisk);
  };
  /** Calls `event` before each tick. Says how the leader first gave way. */
  const run = (event: (tick: number) => void = () => undefined, ticks = 100): string => {
    for (let at = 0; at < ticks; at++) {
      event(at);
      tick();
      if (raft.softState.role !== 'leader') return `steps down at ${at}`;
      if (transfers.length > 0) return `transfers to ${transfers.pop()} at ${at}`;
    }
    return 'stays';
  };
  const follow = (leader = b): void =>
    void node.receive(heartbeatMessage(raft.softState.term + 1, 0, leader));
  const state = { faults, reports, connected, forbidden, partial, writer, alarms };
  return { ...state, node, watch, tick, run, acknowledge, follow };
};

test('each fault that moves a leader does so after two seconds, and the others never', () => {
  const outcomes = Object.keys(noFaults).map((fault) => {
    const { faults, run } = createLeader();
    Object.assign(faults, { [fault]: true });
    return [fault, run()];
  });
  assert.deepEqual(Object.fromEntries(outcomes), {
    logStalled: 'transfers to b at 2',
    diskFull: 'transfers to b at 2',
    filesMissing: 'transfers to b at 2',
    diskLow: 'transfers to b at 2',
    processStalled: 'transfers to b at 2',
    apiFailing: 'transfers to b at 2',
    dataUnusable: 'transfers to b at 2',
    avoidsLeadership: 'transfers to b at 2',
    notServing: 'stays',
    applying: 'stays',
    notReady: 'stays',
  });
});

test('a leader moves only to a fit or impaired voter with a strictly better rank', () => {
  const outcomesWith = (fault: keyof ReportedFaults): string[] =>
    [...Object.values(ranks), 99].map((rank) => {
      const { faults, reports, run } = createLeader();
      faults[fault] = true;
      for (const name of [b, c]) reports.set(name, { ...fit, rank });
      return run().slice(0, 5);
    });
  assert.deepEqual(outcomesWith('avoidsLeadership'), [
    'trans',
    'stays',
    'stays',
    'stays',
    'stays',
    'stays',
  ]);
  assert.deepEqual(outcomesWith('apiFailing'), [
    'trans',
    'trans',
    'stays',
    'stays',
    'stays',
    'stays',
  ]);
  assert.deepEqual(outcomesWith('diskFull'), [
    'trans',
    'trans',
    'stays',
    'stays',
    'stays',
    'stays',
  ]);
});

test('the successor has the best rank, then the longest log, and is one that safety allows', () => {
  const { node, faults, reports, forbidden, acknowledge, run } = createLeader();
  faults.apiFailing = true;
  propose(node, 'x');
  acknowledge([c]);
  assert.equal(run(), 'transfers to c at 2');
  acknowledge([b]);
  reports.set(b, { ...fit, rank: ranks.impaired });
  assert.match(run(), /^transfers to c/);
  forbidden.add(c);
  assert.match(run(), /^transfers to b/);
  forbidden.add(b);
  assert.equal(run(), 'stays');
});

test('a leader stays unless the voters that can vote are a quorum', () => {
  const { faults, reports, run } = createLeader();
  faults.diskFull = true;
  reports.delete(c);
  assert.equal(run(), 'stays');
  reports.set(c, full);
  assert.equal(run(), 'stays');
  reports.set(c, { ...fit, rank: ranks.cannotWrite });
  assert.equal(run(), 'transfers to b at 2');
});

test('a leader with little disk space stays unless the others with space are a quorum', () => {
  const { faults, reports, watch, run } = createLeader();
  faults.diskLow = true;
  reports.set(c, low);
  assert.equal(run(), 'stays');
  assert.partialDeepStrictEqual(watch.report, { rank: ranks.impaired, faults: ['diskLow'] });
  reports.delete(c);
  assert.equal(run(), 'stays');
  reports.set(c, fit);
  assert.equal(run(), 'transfers to b at 2');

  const pair = createLeader(['a', 'b']);
  pair.faults.diskLow = true;
  assert.equal(pair.run(), 'stays');
});

test('a leader with little disk space also gives way to voters that avoid the leadership', () => {
  const outcomeWith = (...others: NodeReport[]): string => {
    const { faults, reports, run } = createLeader(
      ['a', 'b', 'c', 'd', 'e'].slice(0, others.length + 1),
    );
    faults.diskLow = true;
    for (const [at, name] of [...reports.keys()].entries()) reports.set(name, others[at]);
    return run();
  };
  assert.equal(outcomeWith(avoiding, fit), 'transfers to c at 2');
  assert.equal(outcomeWith(avoiding, avoiding), 'transfers to b at 2');
  assert.equal(outcomeWith(low, avoiding, avoiding, avoiding), 'transfers to c at 2');
});

test('a voter that only the successor reaches counts towards its quorum', () => {
  for (const fault of ['logStalled', 'diskLow'] as const) {
    const { faults, reports, connected, run } = createLeader();
    reports.delete(c);
    connected.delete(c);
    assert.equal(run(), 'stays');
    faults[fault] = true;
    assert.equal(run(), 'stays');
    reports.set(b, { ...fit, reachedVoters: 0b101 });
    connected.add(c);
    assert.equal(run(), 'stays', 'one that is connected and silent has a fault of its own');
    connected.delete(c);
    assert.equal(run(), 'transfers to b at 2');
  }
});

test('a leader that needs a full disk for its quorum gives way to a voter that does not', () => {
  const { reports, connected, run } = createLeader(['a', 'b', 'c', 'd', 'e']);
  reports.set(c, full);
  for (const name of ['d', 'e']) {
    reports.delete(nodeId(name));
    connected.delete(name);
  }
  assert.equal(run(), 'stays');
  reports.set(b, { ...fit, reachedVoters: 0b11101 });
  assert.equal(run(), 'transfers to b at 2');
});

test('only voters that themselves report a low or full disk can leave no quorum with space', () => {
  const { watch, reports, run } = createLeader(['a', 'b', 'c'], ['d', 'e']);
  const blockingWith = (report: NodeReport | undefined): string => {
    if (report === undefined) reports.delete(c);
    else reports.set(c, report);
    run();
    return watch.followers.blockingLowVoters.join();
  };
  for (const name of reports.keys()) reports.set(name, low);
  assert.equal(blockingWith(fit), '', 'learners do not count');
  assert.equal(blockingWith(low), 'b,c');
  assert.equal(blockingWith(undefined), '', 'a silent voter is not low');
  assert.equal(blockingWith(avoiding), '', 'nor is one with the same rank');
  assert.equal(blockingWith({ ...full, faults: ['logStalled'] }), '');
  assert.equal(blockingWith(full), 'b,c');
});

test('a leader whose own vote is needed first waits whether its disk hangs', () => {
  const { faults, run } = createLeader(['a', 'b']);
  faults.avoidsLeadership = true;
  const hangLater = (tick: number): void => {
    faults.logStalled = tick >= 5;
  };
  assert.equal(run(hangLater), 'stays');
  faults.logStalled = false;
  assert.equal(run(), 'transfers to b at 5');
});

test('a fault that the others report a second later does not move the leadership', () => {
  const { faults, reports, run } = createLeader();
  faults.diskFull = true;
  const fillLater = (tick: number): void => {
    if (tick === 2) for (const name of [b, c]) reports.set(name, full);
  };
  assert.equal(run(fillLater), 'stays');
});

test('a stall raises an alarm, also on a sole voter, and a former leader keeps it until writes advance', () => {
  const alone = createLeader(['a']);
  alone.faults.processStalled = true;
  assert.deepEqual([alone.run(), ...alone.alarms.keys()], ['stays', 'writes_stalled']);
  alone.faults.processStalled = false;
  assert.deepEqual([alone.run(), ...alone.alarms.keys()], ['stays']);

  const { faults, alarms, watch, run, follow, tick } = createLeader();
  faults.processStalled = true;
  run();
  follow();
  for (let ticks = 0; ticks < 10; ticks++) tick();
  watch.ranking.recordApplied([entryAt(3, 3, 'barrier')]);
  tick();
  assert.deepEqual([...alarms.keys()], ['writes_stalled']);
  watch.ranking.recordApplied([entryAt(4, 3)]);
  tick();
  assert.deepEqual([...alarms.keys()], []);
});

test('a leader whose log reaches no follower steps down', () => {
  const { node, alarms, run } = createLeader();
  propose(node, 'x');
  assert.equal(run(), 'steps down at 5');
  assert.match(alarms.get('writes_stalled') ?? '', /no quorum took its log/);
});

test('it then lets the others campaign first, until a successor has lasted a minute', () => {
  const campaignsAfter = (ticks: number): boolean => {
    const { node, run, tick, follow } = createLeader();
    propose(node, 'x');
    run();
    follow();
    for (let at = 0; at < ticks; at++) tick();
    for (let at = 0; at < 30; at++) node.raft.tick();
    return node.raft.softState.role !== 'follower';
  };
  assert.deepEqual([0, 50, 70].map(campaignsAfter), [false, false, true]);
});

test('a leader whose writer finds its disk slow gives way, although its log syncs quickly', () => {
  const { watch, writer, alarms, run } = createLeader();
  writer.hasSlowDisk = true;
  const outcome = run(() => watch.disk.recordSync(1));
  assert.deepEqual([outcome, ...alarms.keys()], ['transfers to b at 2', 'disk_slow']);
});

test('one whose log reaches too few transfers to a voter that has it, with its own vote', () => {
  const { node, reports, acknowledge, run } = createLeader(['a', 'b', 'c', 'd']);
  reports.delete(nodeId('d'));
  propose(node, 'x');
  acknowledge([c]);
  assert.equal(run(), 'transfers to c at 8');
});

test('one to which no follower can forward a write transfers, as they have its log', () => {
  const { connected, run } = createLeader();
  connected.clear();
  assert.equal(run(), 'transfers to b at 5');
});

test('on a connection that is in doubt, only steady acknowledgements keep the leader', () => {
  const runAcknowledging = (isAcknowledged: (tick: number) => boolean): string => {
    const { node, connected, acknowledge, run } = createLeader();
    connected.clear();
    return run((tick) => {
      if (!isAcknowledged(tick)) return;
      propose(node, 'x');
      acknowledge([b]);
    });
  };
  assert.deepEqual(
    [runAcknowledging((tick) => tick === 2), runAcknowledging(() => true)],
    ['transfers to b at 6', 'stays'],
  );
});

test('a large entry on a slow link is no stall, unless it always breaks off', () => {
  const { node, partial, run } = createLeader();
  propose(node, 'x');
  assert.equal(
    run((tick) => (partial.sent = 1000 * tick)),
    'stays',
  );
  assert.match(
    run((tick) => (partial.sent = 1000 * (tick % 3))),
    /^steps down/,
  );
});

test('nor is a wait behind a forwarded request, for as long as that advances', () => {
  const { node, partial, run } = createLeader();
  propose(node, 'x');
  assert.equal(
    run((tick) => (partial.arriving = 500 * (1 + tick))),
    'stays',
  );
  assert.equal(run(), 'steps down at 4');
});

test('a leader whose log stalls stays if the others could not elect one without it', () => {
  const { node, reports, alarms, run } = createLeader();
  reports.set(c, full);
  propose(node, 'x');
  assert.equal(run(), 'stays');
  assert.ok(alarms.has('writes_stalled'));
  assert.match(alarms.get('link_stalled') ?? '', /^heartbeats reach b, but/);
});

test('the stalled link of a read replica raises no alarm, on either side', () => {
  const { node, alarms, acknowledge, run } = createLeader(['a', 'b', 'c'], ['r']);
  propose(node, 'x');
  acknowledge([b, c]);
  assert.deepEqual([run(), ...alarms.keys()], ['stays']);

  const replica = createLeader(['b', 'c'], ['a']);
  replica.connected.clear();
  replica.follow();
  for (let ticks = 0; ticks < 10; ticks++) replica.tick();
  assert.deepEqual([replica.watch.stalls.isCutOff, ...replica.alarms.keys()], [true]);
});

test('a node that gave up keeps its rank until one leader has lasted a minute', () => {
  const { faults, watch, run, follow, tick } = createLeader();
  const rankAfter = (ticks: number): number => {
    for (let count = 0; count < ticks; count++) tick();
    return watch.report.rank;
  };
  faults.processStalled = true;
  run();
  faults.processStalled = false;
  follow();
  assert.equal(rankAfter(60), ranks.cannotWrite);
  assert.equal(rankAfter(1), ranks.fit);
  follow(c);
  assert.equal(rankAfter(1), ranks.cannotWrite);
  watch.ranking.recordApplied([entryAt(3, 4)]);
  assert.equal(rankAfter(5), ranks.cannotWrite, 'a write just after an election proves nothing');
  watch.ranking.recordApplied([entryAt(4, 4)]);
  assert.equal(rankAfter(1), ranks.impaired);
  assert.equal(rankAfter(121), ranks.fit);
  follow();
  assert.equal(rankAfter(1), ranks.fit, 'after a quiet period it is forgotten');
});

test('a node that gave up for its disk can lead again as soon as the disk recovers', () => {
  for (const fault of ['logStalled', 'diskFull'] as const) {
    const { faults, watch, run, follow, tick } = createLeader();
    faults[fault] = true;
    assert.equal(run(), 'transfers to b at 2');
    follow();
    tick();
    assert.equal(watch.report.rank, ranks.cannotVote);
    faults[fault] = false;
    tick();
    assert.equal(watch.report.rank, ranks.impaired);
  }
});

test('a node that gives up again stays impaired for twice as long each time', () => {
  const { node, faults, watch, acknowledge, run, follow, tick } = createLeader();
  const giveUp = (): number => {
    faults.avoidsLeadership = true;
    assert.match(run(), /^transfers/);
    faults.avoidsLeadership = false;
    follow();
    let ticks = 0;
    for (tick(); watch.report.rank === ranks.impaired; tick()) ticks += 1;
    node.becomeLeader();
    acknowledge();
    return ticks;
  };
  assert.deepEqual([giveUp(), giveUp(), giveUp()], [60, 120, 240]);
});

test('one that could not write does so too, but keeps that worse rank for only a minute', () => {
  const { node, faults, watch, acknowledge, run, follow, tick } = createLeader();
  const ticksAs = (rank: number): number => {
    let ticks = 0;
    for (; watch.report.rank === rank; tick()) ticks += 1;
    return ticks;
  };
  for (const impairedTicks of [0, 60, 180]) {
    faults.apiFailing = true;
    assert.match(run(), /^transfers/);
    faults.apiFailing = false;
    follow();
    tick();
    assert.deepEqual([ticksAs(ranks.cannotWrite), ticksAs(ranks.impaired)], [60, impairedTicks]);
    node.becomeLeader();
    acknowledge();
  }
});

test('slow syncs move the leadership if they last, and a quorum can vote in time', () => {
  const { watch, reports, alarms, run } = createLeader();
  const syncEvery2s = (tick: number): void => {
    if (tick % 2 === 1) watch.disk.recordSync(2000);
  };
  assert.equal(
    run((tick) => watch.disk.recordSync(tick % 10 === 0 ? 30_000 : 1)),
    'stays',
  );
  assert.equal(run(syncEvery2s), 'transfers to b at 9');
  reports.delete(c);
  run(syncEvery2s, 3);
  assert.deepEqual([run(syncEvery2s), ...alarms.keys()], ['stays', 'disk_slow']);
  assert.deepEqual([run(() => watch.disk.recordSync(1)), ...alarms.keys()], ['stays']);
});

test('one slow sync makes a follower impaired, and two that outlast an election unable to vote', () => {
  const { watch, tick } = createLeader();
  const rankAfterSync = (ms: number): number => {
    watch.disk.recordSync(ms);
    tick();
    return watch.report.rank;
  };
  assert.deepEqual([1, 150, 8000, 700, 1, 1].map(rankAfterSync), [1, 1, 2, 5, 2, 1]);
});

/** A leader whose followers' clocks are ahead of its own by these amounts. */
const withClocks = (...offsetsMs: readonly number[]) => {
  const leader = createLeader(['a', 'b', 'c'].slice(0, 1 + offsetsMs.length));
  for (const [at, offsetMs] of offsetsMs.entries())
    leader.reports.set(at === 0 ? b : c, { ...fit, wallMs: nowMs + offsetMs });
  return { ...leader, outcome: leader.run(), alarm: leader.alarms.get('clock_differs') };
};

test('a clock that is two seconds from the median raises an alarm, until it is corrected', () => {
  assert.equal(withClocks(1900, -1900).alarm, undefined);
  const { outcome, alarm, alarms, reports, run } = withClocks(0, -7000);
  assert.equal(outcome, 'stays');
  assert.match(alarm ?? '', /^the clock of c is about 7 s behind the median/);
  reports.set(c, fit);
  run();
  assert.equal(alarms.size, 0);
});

test('a leader whose clock is ten seconds off moves to a voter whose clock is right', () => {
  assert.equal(withClocks(-9000, -9000).outcome, 'stays');
  assert.equal(withClocks(60_000, 60_000).outcome, 'transfers to b at 2');
  assert.equal(withClocks(-30_000, -15_000).outcome, 'transfers to c at 2');
  assert.equal(withClocks(60_000).outcome, 'stays', 'of two clocks, neither is known to be right');
});

test('one delayed reply is no wrong clock', () => {
  const { reports, alarms, run } = createLeader();
  run((tick) => {
    assert.equal(alarms.size, 0);
    reports.set(b, { ...fit, wallMs: nowMs - (tick % 2) * 5000 });
  });
});

test('a node learns of its wrong clock from heartbeats, and keeps the alarm under a new leader', () => {
  const heartbeat = heartbeatMessage(2) as Heartbeat;
  const sent = withClocks(0, 7000).watch.annotate({ ...heartbeat, from: a, to: c });
  assert.partialDeepStrictEqual(sent, { clockSkewMs: 7000 });

  const { watch, alarms, follow, tick } = createLeader();
  const alarmAfter = (from: NodeId, clockSkewMs: number, ticks: number) => {
    watch.receive([{ ...heartbeat, from, clockSkewMs }]);
    for (let count = 0; count < ticks; count++) tick();
    return alarms.get('clock_differs')?.slice(0, 27);
  };
  follow();
  assert.equal(alarmAfter(b, 7000, 10), 'the clock of a is about 7 s');
  follow(c);
  assert.equal(alarmAfter(c, 0, 4), 'the clock of a is about 7 s');
  assert.equal(alarmAfter(c, 0, 4), undefined);
});

test('voters with full disks are reported if the quorum depends on them', () => {
  const { watch, reports, run, follow } = createLeader();
  const blocking = (): string => {
    run();
    return watch.followers.blockingFullVoters.join();
  };
  reports.set(b, full);
  assert.equal(blocking(), '');
  reports.set(c, full);
  assert.equal(blocking(), 'b,c');
  reports.delete(c);
  assert.equal(blocking(), 'b');
  follow();
  assert.equal(blocking(), '');
});
