// Delaying and killing reads to bound the size of the WAL.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openWriter } from '#db/writer/open-writer.ts';
import { systemEffects } from '#io/effects.ts';
import { Replicas } from '#test/db/writer/support.ts';
import { HeldReads } from '#workers/reader/held-reads.ts';
import { createJob } from '#workers/reader/reader-jobs.ts';
import { readWalBytes, WalWatch, withoutLargestCommit } from '#workers/writer/wal-watch.ts';

const mib = 2 ** 20;

/** A watch and the calls that it made to its readers. */
const setUp = () => {
  const state = { slow: true, oldestMs: 0, policy: 'none', kills: 0 };
  let bytes: number | Error = 0;
  let nowMs = 0;
  const size = (): number => {
    if (bytes instanceof Error) throw bytes;
    return bytes;
  };
  const readers = {
    hasSlowReads: () => state.slow,
    oldestMs: () => state.oldestMs,
    hold: (policy: string) => {
      state.policy = policy;
    },
    killOldest: () => {
      state.kills += 1;
    },
  };
  const watch = new WalWatch(size, readers, () => nowMs);
  /** Advances the clock, polls at this WAL size, and returns whether slow reads are delayed. */
  const poll = (laterMs: number, walBytes: number | Error): boolean => {
    nowMs += laterMs;
    bytes = walBytes;
    watch.poll();
    return state.policy !== 'none';
  };
  return { state, poll };
};

test('one read is killed every half second, but only while the WAL exceeds 256 MiB', () => {
  const { state, poll } = setUp();
  for (const [walBytes, expected] of [
    [0, 0],
    [256 * mib, 0],
    [256 * mib + 1, 1],
    [300 * mib, 2],
    [new Error('the directory is being replaced'), 2],
    [32 * mib, 2],
  ] as const) {
    poll(450, walBytes);
    poll(50, walBytes);
    assert.equal(state.kills, expected);
  }
});

test('each time the WAL reaches 16 MiB, slow reads are delayed until it is reset', () => {
  const { poll } = setUp();
  for (let round = 0; round < 3; round++) {
    const held = [15, 16, 20, 4].map((size) => poll(50, size * mib));
    assert.deepEqual(held, [false, true, true, false]);
  }
});

test('an unsuccessful gap delays reads for one second, followed by four seconds without delay', () => {
  const { poll } = setUp();
  assert.equal(poll(50, 16 * mib), true);
  assert.equal(poll(999, 20 * mib), true);
  assert.equal(poll(1, 20 * mib), false);
  assert.equal(poll(3999, 100 * mib), false);
  assert.equal(poll(1, 100 * mib), true);
});

test('while a long read pins the WAL only long reads are delayed, and a gap follows when it ends', () => {
  const { state, poll } = setUp();
  const policies = [
    [15, 5000],
    [16, 5000],
    [40, 9000],
    [40, 10],
    [4, 10],
    [257, 1000],
    [4, 1000],
  ].map(([size = 0, oldestMs = 0]) => {
    state.oldestMs = oldestMs;
    poll(50, size * mib);
    return state.policy;
  });
  const waiting = ['long-texts', 'long-texts', 'slow-texts'];
  assert.deepEqual(policies, ['none', ...waiting, 'none', 'slow-users', 'none']);
});

test('a long read is delayed by its own duration, up to ten seconds, and a slow read not at all', () => {
  for (const [ranMs, expectedMs] of [
    [999, 0],
    [6000, 6000],
    [25_000, 10_000],
  ] as const) {
    const held = new HeldReads();
    const requester = { user: 'ada', requestId: '', texts: ['report', 'lookup'] };
    const call = () => assert.fail();
    const job = createJob(requester, { deadlineMs: 1, runMs: 1 }, 0, call, () => undefined);
    held.recordRun(job, ranMs);
    held.hold('long-texts', 0);
    for (const other of [{ user: 'bob' }, { texts: ['lookup'] }]) {
      assert.equal(
        held.holdIfNeeded({ ...job, ...other }, 0, 0),
        false,
        'only the identical request is delayed',
      );
    }
    if (held.holdIfNeeded(job, 0, 0)) {
      for (let now = 50; now < 60_000; now += 50) held.hold('long-texts', now);
    }
    assert.equal(held.holdIfNeeded(job, 0, 60_000), false);
    assert.deepEqual([job.heldMs, job.sinceMs], [expectedMs, expectedMs]);
  }
});

test('above 128 MiB reads are delayed by user as well as by text', () => {
  const policies = [127, 128].map((size) => {
    const { state, poll } = setUp();
    poll(50, size * mib);
    return state.policy;
  });
  assert.deepEqual(policies, ['slow-texts', 'slow-users']);
});

test('a large idle WAL delays reads once, briefly', () => {
  const { state, poll } = setUp();
  assert.equal(poll(50, 40 * mib), true);
  state.slow = false;
  assert.equal(poll(250, 40 * mib), true);
  assert.equal(poll(50, 40 * mib), false);
  state.slow = true;
  assert.equal(poll(60_000, 40 * mib), false);
});

test('the size refers to the current database, and is 0 without a WAL', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-wal-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const writer = openWriter({ dataDirectory: directory, ...systemEffects });
  assert.ok(readWalBytes(directory, systemEffects.files) > 0);
  writer.close();
  assert.equal(readWalBytes(directory, systemEffects.files), 0);
});

test('pages count only once they are committed', (t) => {
  const db = new Replicas(t, 'CREATE TABLE t(a)');
  const size = (): number => readWalBytes(db.directory, systemEffects.files);
  const before = size();
  db.execute([[`INSERT INTO t VALUES (zeroblob(${80 * mib}))`]]);
  assert.equal(size(), before);
  db.leader.commit();
  assert.equal(Math.floor(size() / mib), 80);
});

test('one large transaction does not count against readers, but further growth does', () => {
  const sizes = [2, 502, 510, 810, 1, 40];
  const size = withoutLargestCommit(() => (sizes.shift() ?? 0) * mib);
  assert.deepEqual(
    Array.from({ length: 6 }, () => size() / mib),
    [2, 2, 10, 310, 1, 40],
  );
});
