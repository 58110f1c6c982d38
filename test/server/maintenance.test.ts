// Scheduling of VACUUM and ANALYZE on the leader.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Sample } from '#base/telemetry/exposition.ts';
import { maintenanceSamples } from '#db/workers/writer/writer-metrics.ts';
import type { MaintenanceKind } from '#protocol/maintenance-codec.ts';
import { Maintenance, maintenanceBytesMax, retryMs } from '#server/maintenance.ts';
import { createTasks } from '#test/replication/tasks.ts';

const dayMs = 86_400_000;
const noonMs = Date.UTC(2100, 0, 1, 12);

const outcomeWith = (error = '') =>
  ({ kind: 'results', json: Buffer.alloc(0), error, microseconds: 0 }) as const;

/** A leader with one daily maintenance task. Its proposals are recorded. */
const createLeader = (kind: MaintenanceKind = 'vacuum') => {
  const state = {
    nowMs: noonMs,
    clockErrorMs: 0,
    lastMs: {} as Record<string, number>,
    isLeader: true,
    bytes: 1000,
    error: '',
    proposals: 0,
    hasSpace: true,
    skipped: 0,
    output: [] as unknown[],
  };
  const samples = (): Promise<readonly Sample[]> =>
    Promise.resolve(maintenanceSamples({ lastMs: state.lastMs, vacuumsSkipped: state.skipped }));
  const emit = (...parts: unknown[]): void => void state.output.push(parts.at(-1));
  const { tasks, tick } = createTasks(state);
  new Maintenance({
    intervals: { vacuum: undefined, optimize: undefined, [kind]: dayMs },
    log: { info: emit, warn: emit },
    tasks,
    isLeader: () => state.isLeader,
    isReady: () => true,
    supervisor: { samples },
    databaseBytes: () => state.bytes,
    writes: {
      submit: async () => {
        state.proposals += 1;
        if (!state.hasSpace) state.skipped += 1;
        return { kind: 'outcome', index: 1, outcome: outcomeWith(state.error) };
      },
    },
    clock: { wallMs: () => state.nowMs + state.clockErrorMs, monotonicMs: () => state.nowMs },
  });
  return { state, poll: tick };
};

test("maintenance is proposed once, even while the writer's metrics are stale", async () => {
  const { state, poll } = createLeader();
  await poll();
  await poll();
  assert.equal(state.proposals, 1);
  await poll(dayMs - 200);
  assert.equal(state.proposals, 1);
  await poll(100);
  assert.equal(state.proposals, 2);
});

test('a new leader continues the schedule, and followers propose nothing', async () => {
  const { state, poll } = createLeader();
  state.lastMs = { vacuum: noonMs - dayMs + 1000 };
  await poll();
  assert.equal(state.proposals, 0);
  state.nowMs += 1000;
  state.isLeader = false;
  await poll();
  assert.equal(state.proposals, 0);
  state.isLeader = true;
  await poll();
  assert.equal(state.proposals, 1);
});

test('maintenance is skipped for an oversized database and delayed after a failure', async () => {
  const { state, poll } = createLeader();
  state.bytes = maintenanceBytesMax + 1;
  await poll();
  assert.equal(state.proposals, 0);
  state.bytes = maintenanceBytesMax;
  state.error = 'no such thing';
  await poll(retryMs);
  await poll();
  assert.equal(state.proposals, 1);
  state.nowMs += retryMs;
  state.error = '';
  await poll();
  await poll();
  assert.equal(state.proposals, 2);
});

test('a VACUUM skipped for lack of disk space is not logged as done', async () => {
  const { state, poll } = createLeader();
  for (const hasSpace of [false, true]) {
    state.hasSpace = hasSpace;
    await poll();
    state.nowMs += dayMs;
  }
  assert.match(state.output.join('\n'), /^maintenance was skipped here: .*\nmaintenance is done$/);
});

test('jumps of the clock neither hasten nor delay maintenance', async () => {
  const { state, poll } = createLeader();
  await poll();
  state.lastMs = { vacuum: noonMs };
  state.clockErrorMs = 400 * dayMs;
  await poll();
  assert.equal(state.proposals, 1);
  state.clockErrorMs = -400 * dayMs;
  state.nowMs += dayMs;
  await poll();
  assert.equal(state.proposals, 2);
});

test('a new leader does not wait for a last run that is dated in the future', async () => {
  const { state, poll } = createLeader();
  state.lastMs = { vacuum: noonMs + 400 * dayMs };
  await poll();
  await poll();
  assert.equal(state.proposals, 1);
});
