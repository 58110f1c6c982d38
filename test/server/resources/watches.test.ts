// Which work the watches of memory and temporary files end, given measurements.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { findOverdrawnReader } from '#db/workers/reader/temporary-charges.ts';
import { MemoryWatch } from '#server/resources/memory-watch.ts';
import { TemporaryFileWatch } from '#server/resources/temporary-files.ts';

const mib = 2 ** 20;
const [node, writer, firstReader] = [1, 2, 10];

const setUp = (t: TestContext, budgetMib: number) => {
  const state = { now: 0, alarm: '', ended: [] as number[], polls: 0, frees: 0 };
  const causes: boolean[] = [];
  const sizes = new Map([
    [node, 150],
    [writer, 30],
  ]);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const watch = new MemoryWatch({
    budgetBytes: budgetMib * mib,
    measure: () => {
      state.polls += 1;
      return [...sizes].map(([pid, size]) => ({
        pid,
        ancestors: [],
        anonymousBytes: size * mib,
        fileBytes: 0,
      }));
    },
    writerPid: () => writer,
    servesRequests: ({ pid }) => pid >= firstReader,
    freeGarbage: () => {
      state.frees += 1;
    },
    end: ({ pid, size }) => {
      state.ended.push(pid);
      causes.push(size === 'large');
    },
    isBusy: () => false,
    nowMs: () => state.now,
    alarms: {
      raise: (_name, message) => Object.assign(state, { alarm: message }),
      clear: () => Object.assign(state, { alarm: '' }),
    },
    log: { warn: () => undefined },
  });
  const run = (ms: number): void => {
    for (const end = state.now + ms; state.now < end; state.now += 5) t.mock.timers.tick(5);
  };
  return { watch, state, sizes, run, causes };
};

test('near the budget, only the largest read is ended', (t) => {
  const { state, sizes, run } = setUp(t, 512);
  sizes.set(10, 20).set(11, 180).set(12, 100);
  run(2000);
  assert.deepEqual([state.ended, state.alarm], [[11], '']);
});

test('garbage is freed first, and if that is enough, nothing is ended', (t) => {
  const { state, sizes, run } = setUp(t, 512);
  sizes.set(node, 350).set(10, 100);
  run(1500);
  assert.ok(state.frees > 0);
  sizes.set(node, 200);
  run(5000);
  assert.deepEqual(state.ended, []);
});

test('work is blamed only if it has caused the growth', (t) => {
  const { watch, state, sizes, run, causes } = setUp(t, 512);
  sizes.set(node, 350).set(10, 100);
  run(4000);
  sizes.delete(10);
  sizes.set(node, 150).set(11, 300);
  run(2000);
  assert.deepEqual(state.ended, [10, 11]);
  assert.deepEqual(causes, [false, true]);
  for (const [nodeMib, writerMib, isCause] of [
    [420, 100, false],
    [150, 370, true],
  ] as const) {
    sizes.set(node, 150).set(writer, 30);
    run(2000);
    watch.checkWrite();
    sizes.set(node, nodeMib).set(writer, writerMib);
    watch.poll();
    assert.deepEqual([watch.checkWrite(), watch.isWriteTheCause], [true, isCause]);
  }
});

test('a node that stays near its budget without work to end frees its garbage once', (t) => {
  const { state, sizes, run } = setUp(t, 512);
  sizes.set(node, 450);
  run(10_000);
  assert.equal(state.frees, 1);
});

test('a write that holds the most is stopped before it is in the log', (t) => {
  const { watch, state, sizes } = setUp(t, 512);
  assert.equal(watch.checkWrite(), false);
  sizes.set(10, 100).set(writer, 250);
  watch.poll();
  assert.deepEqual([watch.checkWrite(), state.ended], [true, []]);
});

test('applying is never stopped: reads are ended, and then an alarm is raised', (t) => {
  const { watch, state, sizes, run } = setUp(t, 512);
  sizes.set(10, 20).set(11, 100).set(writer, 600);
  run(5000);
  assert.deepEqual([state.ended, watch.checkWrite()], [[11], false]);
  assert.match(state.alarm, /exceeds its memory budget of 512 MiB/);
  sizes.set(writer, 30);
  run(2000);
  assert.equal(state.alarm, '');
});

test('a container that is too small raises an alarm', (t) => {
  assert.match(setUp(t, 256).state.alarm, /256 MiB .* at least 384 MiB/);
});

test('an idle node is measured once a second', (t) => {
  const { state, run } = setUp(t, 512);
  run(10_000);
  assert.ok(state.polls <= 11, `${state.polls}`);
});

test('MEM-02 the user with the most temporary files loses a read, at its limit or when space is short', (t) => {
  const users = ['ada', 'eve', 'eve', undefined];
  const readers = [300, 250, 200, 900].map((size, pid) => ({ pid, bytes: size * mib }));
  const ended: unknown[] = [];
  let [freeMib, fileMib] = [10_000, 200];
  const watch = new TemporaryFileWatch({
    space: () => ({ freeBytes: freeMib * mib, totalBytes: 100_000 * mib }),
    measure: () => readers,
    charge: (files) => {
      const overdrawn = findOverdrawnReader(files, (pid) => users[pid], fileMib * mib);
      ended.push(overdrawn && `${overdrawn.pid} ${overdrawn.refusal.code}`);
    },
    nowMs: () => 0,
  });
  t.after(() => watch.stop());
  // Writes are refused below 1,024 MiB.
  const steps = [
    [9000, 200],
    [8000, 100],
    [2000, 200],
  ] as const;
  for ([freeMib, fileMib] of steps) watch.poll();
  assert.deepEqual(ended, [undefined, '1 statement_too_expensive', '1 disk_full']);
});
