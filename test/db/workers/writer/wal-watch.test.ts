// Delaying and killing reads to bound the size of the WAL.
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemEffects } from '#base/io/effects.ts';
import { readWalBytes, WalWatch, withoutLargestCommit } from '#db/workers/writer/wal-watch.ts';
import { openWriter } from '#db/writer/open-writer.ts';
import { Replicas } from '#test/db/writer/support.ts';

const mib = 2 ** 20;

/** A watch and the calls that it made to its readers. */
const setUp = () => {
  const state = { oldestMs: 0 as number | undefined, isHolding: false, kills: 0 };
  let bytes: number | Error = 0;
  let nowMs = 0;
  const size = (): number => {
    if (bytes instanceof Error) throw bytes;
    return bytes;
  };
  const readers = {
    oldestSlowMs: () => state.oldestMs,
    hold: (isHolding: boolean) => {
      state.isHolding = isHolding;
    },
    endOlderThan: () => {
      state.kills += 1;
    },
  };
  const watch = new WalWatch(size, readers, () => nowMs);
  /** Advances the clock, polls at this WAL size, and returns whether slow reads are delayed. */
  const poll = (laterMs: number, walBytes: number | Error): boolean => {
    nowMs += laterMs;
    bytes = walBytes;
    watch.poll();
    return state.isHolding;
  };
  return { state, poll };
};

test('old reads are ended only while the WAL has 256 MiB or more', () => {
  const { state, poll } = setUp();
  const sizes = [0, 255 * mib, 256 * mib, 300 * mib, new Error('it is being replaced'), 32 * mib];
  const kills = sizes.map((walBytes) => {
    poll(1000, walBytes);
    return state.kills;
  });
  assert.deepEqual(kills, [0, 0, 1, 2, 2, 2]);
});

test('each time the WAL reaches 128 MiB, slow reads are delayed until it is reset', () => {
  const { poll } = setUp();
  for (let round = 0; round < 3; round++) {
    const held = [127, 128, 140, 4].map((size) => poll(50, size * mib));
    assert.deepEqual(held, [false, true, true, false]);
  }
});

test('an unsuccessful gap delays reads for one second, and not again until the WAL has grown', () => {
  const { poll } = setUp();
  assert.equal(poll(50, 128 * mib), true);
  assert.equal(poll(999, 140 * mib), true);
  assert.equal(poll(1, 140 * mib), false);
  assert.equal(poll(60_000, 159 * mib), false);
  assert.equal(poll(50, 160 * mib), true);
});

test('no read is delayed without slow ones, or beside a long one that may continue', () => {
  const { state, poll } = setUp();
  const held = [[140], [140, 5000], [140, 10], [4, 10], [256, 5000]].map(([size = 0, oldestMs]) => {
    state.oldestMs = oldestMs;
    return poll(50, size * mib);
  });
  assert.deepEqual(held, [false, false, true, false, true]);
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
