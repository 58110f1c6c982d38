// Scheduling of VACUUM and ANALYZE on the leader.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { MaintenanceKind } from '#protocol/maintenance-codec.ts';
import { encodeOutcome } from '#protocol/outcome.ts';
import { Maintenance, maintainedBytesMax, retryMs } from '#server/maintenance.ts';
import type { Sample } from '#telemetry/exposition.ts';
import { maintainedSamples } from '#workers/writer/writer-metrics.ts';

const dayMs = 86_400_000;
const noonMs = Date.UTC(2100, 0, 1, 12);

const applied = (error = '') =>
  encodeOutcome({ kind: 'results', json: Buffer.alloc(0), error, microseconds: 0 });

/** A leader with one daily maintenance task. Its proposals are recorded. */
const leader = (t: TestContext, kind: MaintenanceKind = 'vacuum') => {
  const world = {
    nowMs: noonMs,
    lastMs: {} as Record<string, number>,
    leads: true,
    bytes: 1000,
    error: '',
    asked: 0,
    hasSpace: true,
    skipped: 0,
    output: [] as unknown[],
  };
  const samples = (): Promise<readonly Sample[]> =>
    Promise.resolve(maintainedSamples({ lastMs: world.lastMs, vacuumsSkipped: world.skipped }));
  const emit = (...parts: unknown[]): void => void world.output.push(parts.at(-1));
  const maintenance = new Maintenance({
    intervals: { vacuum: undefined, optimize: undefined, [kind]: dayMs },
    log: { info: emit, warn: emit },
    mayRun: () => world.leads,
    samples,
    databaseBytes: () => world.bytes,
    propose: (_write, done) => {
      world.asked += 1;
      if (!world.hasSpace) world.skipped += 1;
      done({ kind: 'outcome', index: 1, outcome: applied(world.error) });
    },
    wallMs: () => world.nowMs,
    monotonicMs: () => world.nowMs,
  });
  t.after(() => maintenance.stop());
  return { world, poll: () => maintenance.poll() };
};

test("maintenance is proposed once, even while the writer's metrics are stale", async (t) => {
  const { world, poll } = leader(t);
  await poll();
  await poll();
  assert.equal(world.asked, 1);
  world.nowMs += dayMs - 1;
  await poll();
  assert.equal(world.asked, 1);
  world.nowMs += 1;
  await poll();
  assert.equal(world.asked, 2);
});

test('a new leader continues the schedule, and followers propose nothing', async (t) => {
  const { world, poll } = leader(t);
  world.lastMs = { vacuum: noonMs - dayMs + 1000 };
  await poll();
  assert.equal(world.asked, 0);
  world.nowMs += 1000;
  world.leads = false;
  await poll();
  assert.equal(world.asked, 0);
  world.leads = true;
  await poll();
  assert.equal(world.asked, 1);
});

test('maintenance is skipped for an oversized database and delayed after a failure', async (t) => {
  const { world, poll } = leader(t);
  world.bytes = maintainedBytesMax + 1;
  await poll();
  assert.equal(world.asked, 0);
  world.bytes = maintainedBytesMax;
  world.error = 'no such thing';
  await poll();
  await poll();
  assert.equal(world.asked, 1);
  world.nowMs += retryMs;
  world.error = '';
  await poll();
  await poll();
  assert.equal(world.asked, 2);
});

test('a VACUUM skipped for lack of disk space is not logged as done', async (t) => {
  const { world, poll } = leader(t);
  for (const hasSpace of [false, true]) {
    world.hasSpace = hasSpace;
    await poll();
    world.nowMs += dayMs;
  }
  assert.match(world.output.join('\n'), /^maintenance was skipped here: .*\nmaintenance is done$/);
});
