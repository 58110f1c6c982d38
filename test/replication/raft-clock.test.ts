// The clock lets an idle node sleep, without moving Raft's timeouts.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { type TestContext, test } from 'node:test';
import { configurationCodec, membershipFrom } from '#protocol/configuration-codec.ts';
import { createRaft } from '#raft/raft.ts';
import { indexZero, nodeId, termZero } from '#raft/types.ts';
import type { LogEvents } from '#replication/consensus.ts';
import { RaftClock } from '#replication/raft-clock.ts';
import { RaftDriver } from '#replication/raft-driver.ts';

const names = ['n1', 'n2', 'n3'];
const lists = { voters: names, votersOutgoing: [], learners: [], learnersNext: [] };
const emptyLog = {
  hardState: { term: termZero, votedFor: undefined, commitIndex: indexZero },
  compactedIndex: indexZero,
  compactedTerm: termZero,
  terms: [],
  lastIndex: indexZero,
  recentEntries: [],
  configurationEntries: [],
};

/** Three cores whose disks and network take a millisecond. Node `at` waits 24 + 2 `at` ticks. */
const startCluster = (t: TestContext) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const cut = new Set<string>();
  const nodes = names.map((name, at) => {
    const raft = createRaft(
      {
        self: nodeId(name),
        electionTicks: 24,
        heartbeatTicks: 4,
        appendBytesMax: 1e6,
        inFlightMessagesMax: 256,
        inFlightBytesMax: 1e6,
        uncommittedBytesMax: 1e6,
        cachedBytesMax: 1e6,
        configurationCodec,
        random: () => 2 * at,
      },
      {
        ...emptyLog,
        appliedIndex: indexZero,
        membership: membershipFrom({ ...lists, autoLeave: false }),
      },
    );
    const logEvents = new EventEmitter<LogEvents>();
    const driver: RaftDriver = new RaftDriver({
      raft,
      logEvents,
      log: {
        append: (sequence) => void setTimeout(() => logEvents.emit('durable', sequence), 1),
        read: () => assert.fail('all entries are cached'),
      },
      transport: {
        send: (messages) => {
          for (const message of cut.has(name) ? [] : messages)
            setTimeout(() => nodes[names.indexOf(message.to)]?.driver.step([message]), 1);
        },
      },
    });
    const clock = { monotonicMs: () => Date.now() };
    const options = { raft, driver, clock, shouldTick: () => true, electionMs: 600 };
    return { raft, driver, clock: new RaftClock(options) };
  });
  /** Returns the milliseconds that it took. */
  const runUntil = (condition: (ms: number) => boolean): number => {
    let ms = 0;
    for (; !condition(ms) && ms < 10_000; ms++) t.mock.timers.tick(1);
    return ms;
  };
  runUntil((ms) => ms === 2000);
  const [leader = assert.fail(), follower = assert.fail()] = nodes;
  assert.equal(leader.raft.softState.role, 'leader');
  return { leader, follower, cut, runUntil };
};

test('an idle leader and its followers wake up once per heartbeat', (t) => {
  const { leader, follower, runUntil } = startCluster(t);
  const before = [leader.clock.beatCount, follower.clock.beatCount];
  runUntil((ms) => ms === 1000);
  const expected = before.map((count) => count + 10);
  assert.deepEqual([leader.clock.beatCount, follower.clock.beatCount], expected);
});

test('a follower campaigns exactly one election timeout after the last heartbeat', (t) => {
  const { follower, cut, runUntil } = startCluster(t);
  const { beatCount } = follower.clock;
  runUntil(() => follower.clock.beatCount > beatCount);
  cut.add('n1');
  assert.equal(
    runUntil(() => follower.raft.softState.role !== 'follower'),
    26 * 25,
  );
});

test('a pause of the process counts as one sleep', (t) => {
  const { follower, cut, runUntil } = startCluster(t);
  cut.add('n1');
  runUntil((ms) => ms === 2);
  t.mock.timers.tick(60_000);
  assert.equal(follower.raft.softState.leader, 'n1');
});

test('a leader that commits ticks singly again, to announce commits in time', (t) => {
  const { leader, runUntil } = startCluster(t);
  const { beatCount } = leader.clock;
  runUntil(() => leader.clock.beatCount > beatCount);
  leader.raft.propose(Buffer.of(1));
  leader.driver.drain();
  assert.equal(
    runUntil(() => leader.clock.beatCount > beatCount + 1),
    25,
  );
});
