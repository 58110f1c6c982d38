// When a leader gives up leading, and when it must not. One tick stands for a second.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ProcessActivity } from '#io/proc.ts';
import type { NodeId } from '#raft/types.ts';
import { DiskLatency } from '#replication/progress/disk-latency.ts';
import { FollowerProgress } from '#replication/progress/follower-progress.ts';
import { LeaderProgress, type VoterCondition } from '#replication/progress/leader-progress.ts';
import { WriterProgress } from '#replication/progress/writer-progress.ts';
import {
  a,
  acceptedBy,
  b,
  c,
  contentsWith,
  createLeaderOfThree,
  createLoneNode,
  propose,
} from '#test/raft/lone-node.ts';

const healthy: VoterCondition = { canServe: true, diskMs: 2 };
const asleep: ProcessActivity = { pid: 1, cpuMs: 0, waits: 0, isRunnable: false };

/** The leader `a`. Its hand-overs are recorded, and never complete. */
const createLeader = (node = createLeaderOfThree()) => {
  const { raft } = node;
  const raised = new Set<string>();
  const alarms = {
    raise: (name: string) => void raised.add(name),
    clear: (name: string) => void raised.delete(name),
  };
  const conditions = new Map([b, c].map((name) => [name, healthy]));
  const connected = new Set([b, c]);
  const writer = new WriterProgress();
  const disk = new DiskLatency(alarms);
  const arriving = new Map<NodeId, number>();
  const followers = new FollowerProgress({
    raft,
    isConnected: (name) => connected.has(name),
    partialBytesFrom: (name) => arriving.get(name) ?? 0,
  });
  let successor: NodeId | undefined;
  const progress = new LeaderProgress({
    self: a,
    raft,
    writer,
    followers,
    disk,
    isStorageStalled: () => false,
    conditionOf: (name) =>
      name === a ? { ...healthy, diskMs: disk.latencyMs } : conditions.get(name),
    handOver: (isEligible) => {
      successor = raft.membership.voters.find(isEligible);
    },
    electionMs: 600,
    alarms,
  });
  /** `during` returns the writer's activity, if it has work. Says how the leader first gave up. */
  const run = (during: (tick: number) => ProcessActivity | undefined = () => undefined): string => {
    successor = undefined;
    for (let tick = 0; tick < 100; tick++) {
      const activity = during(tick);
      writer.tick(activity && { task: 1, activity });
      disk.tick(writer.diskWaitMs);
      followers.tick();
      progress.tick();
      if (raft.softState.role !== 'leader') return `steps down at ${tick}`;
      if (successor !== undefined) return `hands over at ${tick}`;
    }
    return 'stays';
  };
  /** As `run` with an idle writer, and with `event` before each tick. */
  const runWith = (event: (tick: number) => void): string =>
    run((tick) => {
      event(tick);
      return undefined;
    });
  return { node, raised, conditions, connected, arriving, disk, followers, progress, run, runWith };
};

test('a writer that hangs ends the leadership after five seconds', () => {
  const { run, raised } = createLeader();
  assert.equal(
    run(() => asleep),
    'hands over at 5',
  );
  assert.deepEqual([...raised], ['writes_stalled']);
  assert.equal(run(), 'stays');
  assert.deepEqual([...raised], []);
});

test('a writer that computes, lacks a core or reads many pages does not', () => {
  const { run, raised } = createLeader();
  assert.equal(
    run((tick) => ({ ...asleep, cpuMs: 10 * tick })),
    'stays',
  );
  assert.equal(
    run(() => ({ ...asleep, isRunnable: true })),
    'stays',
  );
  assert.equal(
    run((tick) => ({ ...asleep, waits: 100 * tick })),
    'stays',
  );
  assert.deepEqual([...raised], []);
});

test('a sole voter only raises the alarm', () => {
  const node = createLoneNode(contentsWith(['a']));
  node.raft.campaign();
  node.cluster.settle('a');
  const { run, raised } = createLeader(node);
  assert.equal(
    run(() => asleep),
    'stays',
  );
  assert.deepEqual([...raised], ['writes_stalled']);
});

test('a leader whose log reaches no follower tries to hand over, and then steps down', () => {
  const { node, run } = createLeader();
  propose(node, 'x');
  assert.deepEqual([run(), run()], ['hands over at 5', 'steps down at 0']);
});

test('so does one to which no follower can forward a write', () => {
  const { connected, run } = createLeader();
  connected.clear();
  assert.deepEqual([run(), run()], ['hands over at 5', 'steps down at 0']);
});

test('on a connection that is in doubt, only steady acknowledgements keep the leader', () => {
  const runAcknowledging = (isAcknowledged: (tick: number) => boolean): string => {
    const { node, connected, runWith } = createLeader();
    connected.clear();
    return runWith((tick) => {
      if (!isAcknowledged(tick)) return;
      propose(node, 'x');
      node.receive(acceptedBy(b, 2, node.raft.lastIndex));
    });
  };
  assert.deepEqual(
    [runAcknowledging((tick) => tick === 5), runAcknowledging(() => true)],
    ['hands over at 6', 'stays'],
  );
});

test('a large entry on a slow link is no stall, unless it always breaks off', () => {
  const { node, followers, runWith } = createLeader();
  propose(node, 'x');
  assert.equal(
    runWith((tick) => followers.recordPartial(b, 1000 * tick)),
    'stays',
  );
  assert.match(
    runWith((tick) => followers.recordPartial(b, 1000 * (tick % 3))),
    /^hands over/,
  );
});

test('nor is a wait behind a forwarded request, for as long as that advances', () => {
  const { node, arriving, run, runWith } = createLeader();
  propose(node, 'x');
  assert.equal(
    runWith((tick) => arriving.set(b, 500 * (1 + tick))),
    'stays',
  );
  assert.equal(run(), 'hands over at 4');
});

test('a leader stays if the others could not elect one', () => {
  const { node, conditions, raised, run } = createLeader();
  conditions.delete(b);
  conditions.set(c, { canServe: true, diskMs: 4000 });
  propose(node, 'x');
  assert.equal(run(), 'stays');
  assert.deepEqual([...raised], ['writes_stalled']);
});

test('the wait doubles with each term that brought no write', () => {
  const { node, progress, run } = createLeader();
  const leadAndStall = (): string => {
    propose(node, 'x');
    const result = run();
    assert.equal(run(), 'steps down at 0');
    progress.tick();
    node.becomeLeader();
    return result;
  };
  assert.deepEqual(
    [1, 2, 3].map(leadAndStall),
    [5, 10, 20].map((tick) => `hands over at ${tick}`),
  );
  progress.recordWrite();
  assert.equal(leadAndStall(), 'hands over at 5');
});

test('slow syncs end the leadership only if a quorum of others is far faster', () => {
  const { disk, conditions, raised, runWith } = createLeader();
  const syncEvery2s = (tick: number): void => {
    if (tick % 2 === 1) disk.recordSync(2000);
  };
  assert.equal(
    runWith((tick) => disk.recordSync(tick % 10 === 0 ? 30_000 : 1)),
    'stays',
  );
  assert.equal(runWith(syncEvery2s), 'hands over at 7');
  conditions.set(b, { canServe: true, diskMs: 500 });
  assert.equal(runWith(syncEvery2s), 'stays');
  assert.deepEqual([...raised], ['disk_slow']);
  runWith(() => disk.recordSync(1));
  assert.deepEqual([...raised], []);
});

test('a writer that waits a second for each page shows a slow disk too', () => {
  const { run, raised } = createLeader();
  assert.equal(
    run((tick) => ({ ...asleep, waits: tick })),
    'hands over at 6',
  );
  assert.deepEqual([...raised], ['disk_slow']);
});

/** The disk after a series of writes that each wait once for three seconds, and then sync fast. */
const diskAfterSlowWrites = (count: number, cpuMsOfEach: number): DiskLatency => {
  const writer = new WriterProgress();
  const disk = new DiskLatency({ raise: () => undefined, clear: () => undefined });
  for (let tick = 0; tick <= 3 * count; tick++) {
    const task = Math.floor(tick / 3);
    if (tick % 3 !== 2) disk.recordSync(2);
    // Between two writes, the writer also waits for its node several times.
    writer.tick({ task, activity: { ...asleep, cpuMs: task * cpuMsOfEach, waits: 4 * task } });
    disk.tick(writer.diskWaitMs);
  }
  return disk;
};

test('small writes that each wait for one read show a slow disk, although the syncs are fast', () => {
  assert.partialDeepStrictEqual(diskAfterSlowWrites(3, 10), { isSlow: true, latencyMs: 2250 });
});

test('two long waits of the writer do not show a slow disk, nor do waits between much work', () => {
  for (const disk of [diskAfterSlowWrites(2, 10), diskAfterSlowWrites(20, 500)])
    assert.partialDeepStrictEqual(disk, { isSlow: false, latencyMs: 2 });
});

test('a client that sends one statement just before each tick does not fake a slow disk', () => {
  const writer = new WriterProgress();
  for (let tick = 0; tick < 10; tick++) {
    writer.tick({ task: tick, activity: { ...asleep, waits: tick } });
    assert.equal(writer.diskWaitMs, undefined);
  }
});

test('such a client cannot turn one real long wait into a slow disk', () => {
  const writer = new WriterProgress();
  const disk = new DiskLatency({ raise: () => undefined, clear: () => undefined });
  for (let tick = 0; tick < 20; tick++) {
    const task = Math.max(tick - 2, 0);
    writer.tick({ task, activity: { ...asleep, waits: task } });
    disk.tick(writer.diskWaitMs);
    assert.equal(disk.isSlow, false, `tick ${tick}`);
  }
});

test('writes that each wait for little more than a tick show a slow disk', () => {
  for (const waitMs of [1100, 1200, 1300]) {
    const writer = new WriterProgress();
    const disk = new DiskLatency({ raise: () => undefined, clear: () => undefined });
    for (let tick = 0; tick < 30; tick++) {
      const task = Math.floor((1000 * tick) / waitMs);
      disk.recordSync(2);
      writer.tick({ task, activity: { ...asleep, waits: task } });
      disk.tick(writer.diskWaitMs);
    }
    assert.ok(disk.isSlow, `${waitMs} ms`);
  }
});

test('the long sync at the end of a large write does not count as a slow operation', () => {
  const writer = new WriterProgress();
  const syncing = { ...asleep, cpuMs: 800, waits: 1 };
  for (const activity of [asleep, syncing, syncing, syncing, undefined]) {
    writer.tick(activity && { task: 1, activity });
    assert.equal(writer.diskWaitMs, undefined);
  }
});
