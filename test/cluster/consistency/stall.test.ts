// Detection of stalled entries.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { CodedError } from '#base/errors.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { stallMs, tickMs } from '#cluster/consistency/limits.ts';
import { StallDetector, type StallDetectorOptions } from '#cluster/consistency/stall.ts';
import { logIndex } from '#raft/types.ts';
import { createCallNetwork } from '#test/cluster/peers/local-calls.ts';

/** A node whose entry 7 is committed but not applied. It ticks whenever time advances. */
const createStalledNode = () => {
  const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });
  const alarms = new Alarms(log, () => 0);
  const from = logIndex(7);
  const feed = {
    stalledMs: 0,
    allowedMs: 0,
    overdueMs: 0,
    stuckAt: { from, through: from, suspects: [from] },
  };
  const writer = { stalledTicks: 0, cpuMs: 0 };
  let diskError: CodedError | undefined;
  const options = {
    feed,
    writer,
    calls: createCallNetwork()('n1'),
    alarms,
    diskError: () => diskError,
  };
  const stall = new StallDetector(options as unknown as StallDetectorOptions);
  return {
    stall,
    alarms,
    feed,
    writer,
    setDiskError: (reason: string) => {
      diskError = reason === '' ? undefined : new CodedError('storage_failed', reason);
    },
    advanceClock: (ms: number, cpuMs = ms) => {
      feed.stalledMs += ms;
      feed.overdueMs = feed.stalledMs - feed.allowedMs;
      writer.cpuMs += cpuMs;
      stall.tick(undefined);
    },
  };
};

test('an entry that is not applied for seconds raises an alarm', () => {
  const { stall, alarms, advanceClock } = createStalledNode();
  for (let ms = 0; ms < stallMs; ms += tickMs) {
    assert.equal(stall.isStalled, false);
    advanceClock(tickMs);
  }
  assert.equal(stall.isStalled, true);
  assert.match(alarms.active[0]?.message ?? '', /^entry 7 is committed and is not applied/);
});

test('the alarm is raised within five seconds, even for an entry that began just after a tick', () => {
  const { alarms, advanceClock } = createStalledNode();
  advanceClock(tickMs - 1);
  for (let ms = 2 * tickMs - 1; ms <= 5000; ms += tickMs) advanceClock(tickMs);
  assert.equal(alarms.active.length, 1);
});

test('suspending the machine during an entry raises no alarm', () => {
  const { stall, alarms, advanceClock } = createStalledNode();
  advanceClock(tickMs);
  advanceClock(10 * stallMs);
  assert.equal(stall.isStalled, false);
  assert.deepEqual(alarms.active, []);
});

test('the alarm blames no entry if the disk is failing', () => {
  const { alarms, setDiskError, advanceClock } = createStalledNode();
  setDiskError('the database in /data cannot be opened: disk I/O error (SQLITE_IOERR_WRITE)');
  for (let ms = 0; ms <= stallMs; ms += tickMs) advanceClock(tickMs);
  const message = alarms.active[0]?.message ?? '';
  assert.match(message, /SQLITE_IOERR_WRITE.*check its disk/);
  assert.doesNotMatch(message, /entry 7|recovery\.md/);
});

test('a long statement on a busy machine is no stall, but one that hangs is', () => {
  const { stall, feed, writer, advanceClock } = createStalledNode();
  feed.allowedMs = 50_000;
  for (let tick = 0; tick < 200; tick++) advanceClock(tickMs, 50);
  assert.equal(stall.isStalled, false);
  writer.stalledTicks = stallMs / tickMs;
  assert.equal(stall.isStalled, true);
});

test('a follower that hangs is quarantined only if a snapshot may repair it at once', async (t) => {
  const { feed, alarms } = createStalledNode();
  const quarantine = { mayRepair: false, begin: t.mock.fn() };
  const stall = new StallDetector({
    feed: { ...feed, stalledMs: 60_000, leaderCpuMs: 1 },
    writer: { stalledTicks: 60 },
    log: { read: async () => [] },
    calls: { serve: () => undefined, tryCall: async () => ({ entries: [], appliedIndex: 9 }) },
    quarantine,
    alarms,
    diskError: () => undefined,
  } as unknown as StallDetectorOptions);
  const quarantinesAfterTicks = async (): Promise<number> => {
    for (let tick = 0; tick < 3; tick++) stall.tick('n2');
    await nextTurn();
    return quarantine.begin.mock.callCount();
  };
  assert.equal(await quarantinesAfterTicks(), 0);
  quarantine.mayRepair = true;
  assert.equal(await quarantinesAfterTicks(), 1);
});
