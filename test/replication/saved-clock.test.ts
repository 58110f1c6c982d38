// Cluster time across restarts of a node.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { ClusterClock } from '#replication/cluster-clock.ts';
import { type LeaderTaskOptions, LeaderTasks } from '#replication/leader-tasks.ts';
import { keepClockSaved } from '#replication/saved-clock.ts';
import { temporaryDirectory } from '#test/db/support.ts';

const log = createLogger('fatal', 'json', { node: 'n1', part: 'test' });

const start = (dataDirectory: string) => {
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs, wallMs: () => 0 };
  const clusterClock = new ClusterClock(clock.monotonicMs, 0);
  let save: LeaderTaskOptions['run'] | undefined;
  const tasks = new (class extends LeaderTasks {
    override add(options: LeaderTaskOptions) {
      save = options.run;
      return super.add(options);
    }
  })({ alarms: new Alarms(log, clock.wallMs), clock, log });
  const options = { dataDirectory, clusterClock, keepForMs: undefined, files: systemFiles, tasks };
  keepClockSaved({ ...options, isCurrent: () => true });
  return {
    clusterClock,
    idle: async (ms: number): Promise<void> => {
      nowMs += ms;
      await save?.(new AbortController().signal);
    },
  };
};

test('the time since the last command survives restarts, until another command comes', async (t) => {
  const directory = temporaryDirectory(t);
  const first = start(directory);
  first.clusterClock.continueFrom(50);
  await first.idle(1000);
  const second = start(directory);
  for (const replayedMs of [20, 50]) second.clusterClock.continueFrom(replayedMs);
  await second.idle(1000);
  const { clusterClock } = start(directory);
  clusterClock.continueFrom(50);
  assert.equal(clusterClock.nowMs(), 2050);
  // The key of this command would otherwise expire early.
  clusterClock.continueFrom(60);
  assert.equal(clusterClock.nowMs(), 60);
});

test('a damaged or truncated file is ignored', async (t) => {
  const directory = temporaryDirectory(t);
  await start(directory).idle(1000);
  const path = join(directory, 'cluster-time');
  const bytes = readFileSync(path);
  for (const [content, expectedMs] of [
    [bytes, 1000],
    [bytes.with(15, 0x42), 0],
    [bytes.subarray(0, 9), 0],
  ] as const) {
    writeFileSync(path, content);
    const { clusterClock } = start(directory);
    clusterClock.continueFrom(0);
    assert.equal(clusterClock.nowMs(), expectedMs);
  }
});
