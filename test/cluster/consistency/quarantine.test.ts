// Persistence of the quarantine, and the rate of repair snapshots.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { systemClock } from '#base/io/clock.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { cryptoRandom } from '#base/io/random.ts';
import { Alarms } from '#base/telemetry/alarms.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { isCheckDue } from '#cluster/consistency/content-check.ts';
import { repairIntervalMs, snapshotRetryMs } from '#cluster/consistency/limits.ts';
import { Quarantine } from '#cluster/consistency/quarantine.ts';
import { keepDiverged } from '#db/storage/generations.ts';
import { openWriter } from '#db/writer/open-writer.ts';

process.umask(0o077);

const effects = { files: systemFiles, random: cryptoRandom };

const setUp = (t: TestContext) => {
  const directory = mkdtempSync(join(tmpdir(), 'stockade-quarantine-'));
  t.after(() => rmSync(directory, { recursive: true }));
  openWriter({ dataDirectory: directory, ...effects, clock: systemClock }).close();
  let nowMs = 1_800_000_000_000;
  const log = createLogger('silent', 'json', { node: 'n1', part: 'test' });
  const alarms = new Alarms(log, () => nowMs);
  const start = (files = systemFiles) =>
    new Quarantine({ directory, ...effects, files, wallMs: () => nowMs, alarms, log });
  return {
    directory,
    alarms,
    start,
    advanceClock: (ms: number) => {
      nowMs += ms;
    },
  };
};

test('a quarantine survives a restart and ends when a snapshot replaces the database', (t) => {
  const { directory, alarms, start } = setUp(t);
  const quarantine = start();
  assert.equal(quarantine.maySnapshot, false);
  quarantine.begin('its content differs', 7);
  quarantine.begin('a second reason', 8);
  assert.deepEqual(
    alarms.active.map(({ name }) => name),
    ['quarantined'],
  );
  const restarted = start();
  assert.deepEqual(restarted.mark, quarantine.mark);
  assert.equal(restarted.mark?.index, 7);
  // Another generation is in use, as after a snapshot.
  mkdirSync(join(directory, 'db', 'i9t1'));
  writeFileSync(join(directory, 'db', 'i9t1', 'state.sqlite'), '');
  writeFileSync(join(directory, 'db', 'CURRENT'), 'i9t1\n');
  restarted.onSnapshotAccepted(9);
  assert.equal(restarted.suspectIndex, 0, 'the snapshot is not in use yet');
  restarted.onWriterStarted();
  assert.deepEqual([restarted.suspectIndex, start().suspectIndex], [9, 9]);
  assert.equal(restarted.mark, undefined);
  assert.deepEqual(alarms.active, []);
  assert.ok(existsSync(join(directory, 'db', '00000001', 'quarantine.json')));
});

test('on a full disk a quarantine holds in memory and is saved later', (t) => {
  const { start } = setUp(t);
  let isFull = true;
  const quarantine = start({
    ...systemFiles,
    create: (path, mode) => {
      if (isFull) throw Object.assign(new Error('ENOSPC: no space left'), { code: 'ENOSPC' });
      return systemFiles.create(path, mode);
    },
  });
  quarantine.recordCheck();
  assert.ok(quarantine.checkedMs > 0);
  quarantine.begin('its content differs', 7);
  // A writer restart does not end the quarantine.
  quarantine.onWriterStarted();
  assert.equal(quarantine.mark?.index, 7);
  assert.equal(start().mark, undefined);
  isFull = false;
  quarantine.saveMark();
  assert.deepEqual(start().mark, quarantine.mark);
});

test('an unreadable mark still means quarantine', (t) => {
  const { directory, start } = setUp(t);
  writeFileSync(join(directory, 'db', '00000001', 'quarantine.json'), 'half a senten');
  assert.equal(start().mark?.reason, 'the quarantine file cannot be read');
});

test('a snapshot is requested every few seconds but installed once an hour, also across restarts', (t) => {
  const { start, advanceClock } = setUp(t);
  const quarantine = start();
  quarantine.begin('its content differs', 7);
  assert.equal(quarantine.shouldRequestSnapshot(0, 50), true);
  assert.equal(quarantine.shouldRequestSnapshot(snapshotRetryMs - 1, 60), false);
  assert.equal(quarantine.shouldRequestSnapshot(snapshotRetryMs, 60), true);
  assert.equal(quarantine.heldIndex, 50, 'the log is retained from the first request');
  quarantine.onSnapshotAccepted(60);
  assert.deepEqual([quarantine.maySnapshot, start().maySnapshot], [false, true], 'not in use yet');
  // The mark stays, as if the new data differed again.
  quarantine.onWriterStarted();
  assert.equal(quarantine.maySnapshot, false);
  advanceClock(repairIntervalMs - 1);
  assert.equal(start().maySnapshot, false);
  advanceClock(1);
  assert.equal(start().maySnapshot, true);
  // A clock that was set back must not block the repair.
  advanceClock(-10 * repairIntervalMs);
  assert.equal(start().maySnapshot, true);
});

test('a content check is due after its interval, and never if that is 0', () => {
  const hour = 3_600_000;
  assert.equal(isCheckDue(1000, 1000 + 168 * hour - 1, 168), false);
  assert.equal(isCheckDue(1000, 1000 + 168 * hour, 168), true);
  assert.equal(isCheckDue(10_000 * hour, 1000, 168), true, 'the clock was set back');
  assert.equal(isCheckDue(0, Number.MAX_SAFE_INTEGER, 0), false);
});

test('IPC-09 only a database that the node has quarantined is kept after a snapshot', (t) => {
  for (const isQuarantined of [true, false]) {
    const { directory, start } = setUp(t);
    const quarantine = start();
    if (isQuarantined) quarantine.begin('its content differs', 7);
    quarantine.onSnapshotAccepted(9);
    mkdirSync(join(directory, 'db', 'i9t1'));
    writeFileSync(join(directory, 'db', 'CURRENT'), 'i9t1\n');
    keepDiverged(directory, { ...systemFiles, space: () => ({ freeBytes: 1, totalBytes: 1 }) });
    assert.equal(existsSync(join(directory, 'diverged', 'state.sqlite')), isQuarantined);
    assert.equal(existsSync(join(directory, 'diverged.next')), false);
  }
});
