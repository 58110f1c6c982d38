// Real processes under simulated time, in which even a busy one gets almost no CPU time.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { type TestContext, test } from 'node:test';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { watchProgress } from '#base/io/hang-detection.ts';
import { processCpuMs, statFieldsOf } from '#base/io/proc.ts';
import { pollUntil } from '#base/io/timers.ts';

const until = async (condition: () => boolean): Promise<void> =>
  assert.ok(await pollUntil(condition, 120_000, systemClock));

const watchLoop = (t: TestContext, limits: Parameters<typeof watchProgress>[1]) => {
  const child = spawn('/bin/sh', ['-c', 'while :; do :; done']);
  t.after(() => child.kill('SIGKILL'));
  const pid = child.pid ?? assert.fail();
  t.mock.timers.enable({ apis: ['setInterval'] });
  const onHung = t.mock.fn();
  watchProgress(pid, limits, onHung);
  /** In each second, the process uses at least 10 ms. */
  const work = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      const before = processCpuMs(pid, systemFiles);
      await until(() => processCpuMs(pid, systemFiles) !== before);
      t.mock.timers.tick(1000);
    }
  };
  return { pid, work, hangs: () => onHung.mock.callCount() };
};

test('a starved process gets time until it stalls', async (t) => {
  const { pid, work, hangs } = watchLoop(t, { cpuMs: 600_000, stalledMs: 3000 });
  await work(10);
  process.kill(pid, 'SIGSTOP');
  await until(() => statFieldsOf(pid, systemFiles)[0] === 'T');
  t.mock.timers.tick(2000);
  assert.equal(hangs(), 0);
  t.mock.timers.tick(4000);
  assert.equal(hangs(), 1);
});

test('an endless loop is reported once', async (t) => {
  const { work, hangs } = watchLoop(t, { cpuMs: 50, stalledMs: 600_000 });
  await work(8);
  assert.equal(hangs(), 1);
});
