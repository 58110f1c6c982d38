// Explicit repair of a damaged log.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seededRandom } from '#io/random.ts';
import { dropDamagedTail } from '#log/drop-damaged-tail.ts';
import { segmentNameOf } from '#log/segment-file.ts';
import { entriesAt, entryAt, plainEntries } from './log-fixtures.ts';
import { PowerCut, SimulatedDisk } from './simulated-disk.ts';
import { directory, openSimulatedLog, readAllEntries } from './simulated-log.ts';

const pathOf = (number: number): string => `${directory}/${segmentNameOf(number)}`;

/** A log of several segments, with one entry per append. */
const diskWithSegments = (segments: number) => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  let index = 1;
  for (; disk.status(pathOf(segments)) === undefined; index++) {
    opened.append({ entries: [entryAt(index, 1, Buffer.alloc(100, index))] });
  }
  return disk;
};

const flipBit = (disk: SimulatedDisk, segment: number, at: number): void => {
  const bytes = disk.bytesOf(pathOf(segment));
  bytes[at] = (bytes[at] ?? 0) ^ 1;
};

test('an intact log is not changed', () => {
  const disk = diskWithSegments(2);
  const before = Buffer.from(disk.bytesOf(pathOf(2)));
  assert.equal(dropDamagedTail(disk, directory), undefined);
  assert.ok(disk.bytesOf(pathOf(2)).equals(before));
  assert.equal(dropDamagedTail(new SimulatedDisk(), directory), undefined);
});

test('everything after the damage is dropped and never reappears', () => {
  const disk = diskWithSegments(3);
  // The second frame of the second segment.
  const originalLastIndex = openSimulatedLog(disk).log.recovered.lastIndex;
  flipBit(disk, 2, 4096 + 200);
  assert.throws(() => openSimulatedLog(disk), /damaged/);
  const damage = dropDamagedTail(disk, directory);
  assert.equal(damage?.code, 'log_damaged');
  const opened = openSimulatedLog(disk);
  const { lastIndex } = opened.log.recovered;
  assert.ok(lastIndex > 0 && lastIndex < originalLastIndex);
  // Use a frame of the same length, so that stale frames would line up after it.
  opened.append({ entries: [entryAt(lastIndex + 1, 1, Buffer.alloc(100, 'n'))] });
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, lastIndex + 1);
});

test('a log with a corrupt first header is discarded entirely', () => {
  const disk = diskWithSegments(2);
  flipBit(disk, 1, 30);
  assert.equal(dropDamagedTail(disk, directory)?.code, 'log_damaged');
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 0);
});

test('a missing segment ends the log before it', () => {
  const disk = diskWithSegments(3);
  disk.remove(pathOf(2));
  assert.equal(dropDamagedTail(disk, directory)?.code, 'log_damaged');
  const opened = openSimulatedLog(disk);
  const { lastIndex } = opened.log.recovered;
  assert.deepEqual(
    plainEntries(readAllEntries(opened)),
    plainEntries(
      entriesAt(1, lastIndex).map((entry) => ({ ...entry, data: Buffer.alloc(100, entry.index) })),
    ),
  );
});

/** Cuts the power at each step of the repair, and calls `check` with the result. */
const cutAtEachStep = (
  damage: (disk: SimulatedDisk) => void,
  check: (disk: SimulatedDisk) => void,
) => {
  for (let after = 0; ; after++) {
    const disk = diskWithSegments(4);
    damage(disk);
    disk.operationsLeft = after;
    try {
      dropDamagedTail(disk, directory);
      assert.ok(after > 3);
      return;
    } catch (error) {
      assert.ok(error instanceof PowerCut);
    }
    check(disk.cutPower(seededRandom(after)));
  }
};

test('a repair interrupted by a power failure can be repeated', () => {
  const damage = (disk: SimulatedDisk): void => flipBit(disk, 2, 4096 + 200);
  const uninterrupted = diskWithSegments(4);
  damage(uninterrupted);
  dropDamagedTail(uninterrupted, directory);
  const { lastIndex } = openSimulatedLog(uninterrupted).log.recovered;
  cutAtEachStep(damage, (disk) => {
    dropDamagedTail(disk, directory);
    assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, lastIndex);
  });
});

test('a power failure while discarding a log never makes it look compacted', () => {
  cutAtEachStep(
    (disk) => flipBit(disk, 1, 30),
    (disk) => {
      if (disk.list(directory).length > 0) assert.throws(() => openSimulatedLog(disk), /damaged/);
    },
  );
});
