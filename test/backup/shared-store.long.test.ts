// When a voter looks into its store, and when that raises the alarm. The test advances the clock.
import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { SharedStore } from '#backup/sharing/shared-store.ts';
import { systemClock } from '#base/io/clock.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { eventually } from '#test/harness/wait.ts';
import { createTasks } from '#test/replication/tasks.ts';

test('a voter looks after its start, hourly and under a new leader, and allows time for a change', async (t) => {
  const path = temporaryDirectory(t);
  const segment = join(
    path,
    `stockade-log-0123abcd-1-1-9-1-${'0'.repeat(16)}-1-2-${'0'.repeat(32)}.gz`,
  );
  const time = { nowMs: 0 };
  const { tasks, alarms, tick } = createTasks(time);
  const report = { leader: 'n1', timeline: 0, archived_index: 9 };
  const { task } = new SharedStore({
    tasks,
    alarms,
    clock: { ...systemClock, monotonicMs: () => time.nowMs },
    identity: () => ({ cluster: '0123abcd' }),
    store: () => ({ kind: 'directory', path }),
    isFollower: () => true,
    leader: () => report.leader,
    archive: () => report,
  });
  const after = async (seconds: number) => {
    let looks = 0;
    for (let passed = 0; passed < seconds; passed += 5) {
      await tick(5000);
      if (task.isRunning) looks += 1;
      await eventually('the look ends', async () => !task.isRunning);
    }
    return { looks, isAlarmed: alarms.active.length > 0 };
  };

  assert.deepEqual(await after(600), { looks: 0, isAlarmed: false }, 'nothing is archived yet');
  writeFileSync(segment, '');
  report.timeline = 1;
  assert.deepEqual(await after(3590), { looks: 1, isAlarmed: false });
  rmSync(segment);
  assert.deepEqual(await after(80), { looks: 1, isAlarmed: false });
  assert.deepEqual(await after(25), { looks: 1, isAlarmed: true });
  writeFileSync(segment, '');
  assert.deepEqual(await after(10), { looks: 1, isAlarmed: false });
  // The new leader continues in a copy of the directory.
  Object.assign(report, { leader: 'n3', archived_index: 10 });
  assert.deepEqual(await after(65), { looks: 2, isAlarmed: true });
});
