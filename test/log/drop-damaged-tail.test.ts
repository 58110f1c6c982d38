// Explicit repair of a damaged log.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { seededRandom } from '#io/random.ts';
import { dropDamagedTail } from '#log/drop-damaged-tail.ts';
import { segmentNameOf } from '#log/segment-file.ts';
import { entriesAt, entryAt, plain } from './log-fixtures.ts';
import { PowerCut, SimulatedDisk } from './simulated-disk.ts';
import { contentOf, directory, openOn } from './simulated-log.ts';

const pathOf = (number: number): string => `${directory}/${segmentNameOf(number)}`;

/** A log of several segments, with one entry per append. */
const logOver = (segments: number) => {
  const disk = new SimulatedDisk();
  const opened = openOn(disk);
  let index = 1;
  for (; disk.status(pathOf(segments)) === undefined; index++) {
    opened.append({ entries: [entryAt(index, 1, Buffer.alloc(100, index))] });
  }
  return disk;
};

const flip = (disk: SimulatedDisk, segment: number, at: number): void => {
  const bytes = disk.bytesOf(pathOf(segment));
  bytes[at] = (bytes[at] ?? 0) ^ 1;
};

test('an intact log is not changed', () => {
  const disk = logOver(2);
  const before = Buffer.from(disk.bytesOf(pathOf(2)));
  assert.equal(dropDamagedTail(disk, directory), undefined);
  assert.ok(disk.bytesOf(pathOf(2)).equals(before));
  assert.equal(dropDamagedTail(new SimulatedDisk(), directory), undefined);
});

test('everything after the damage is dropped and never reappears', () => {
  const disk = logOver(3);
  // The second frame of the second segment.
  const first = openOn(disk).log.recovered.lastIndex;
  flip(disk, 2, 4096 + 200);
  assert.throws(() => openOn(disk), /damaged/);
  const damage = dropDamagedTail(disk, directory);
  assert.equal(damage?.code, 'log_damaged');
  const opened = openOn(disk);
  const { lastIndex } = opened.log.recovered;
  assert.ok(lastIndex > 0 && lastIndex < first);
  // Use a frame of the same length, so that stale frames would line up after it.
  opened.append({ entries: [entryAt(lastIndex + 1, 1, Buffer.alloc(100, 'n'))] });
  assert.equal(openOn(disk).log.recovered.lastIndex, lastIndex + 1);
});

test('a log with a corrupt first header is discarded entirely', () => {
  const disk = logOver(2);
  flip(disk, 1, 30);
  assert.equal(dropDamagedTail(disk, directory)?.code, 'log_damaged');
  assert.equal(openOn(disk).log.recovered.lastIndex, 0);
});

test('a missing segment ends the log before it', () => {
  const disk = logOver(3);
  disk.remove(pathOf(2));
  assert.equal(dropDamagedTail(disk, directory)?.code, 'log_damaged');
  const opened = openOn(disk);
  const { lastIndex } = opened.log.recovered;
  assert.deepEqual(
    plain(contentOf(opened)),
    plain(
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
    const disk = logOver(4);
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
  const damage = (disk: SimulatedDisk): void => flip(disk, 2, 4096 + 200);
  const whole = logOver(4);
  damage(whole);
  dropDamagedTail(whole, directory);
  const { lastIndex } = openOn(whole).log.recovered;
  cutAtEachStep(damage, (disk) => {
    dropDamagedTail(disk, directory);
    assert.equal(openOn(disk).log.recovered.lastIndex, lastIndex);
  });
});

test('a power failure while discarding a log never makes it look compacted', () => {
  cutAtEachStep(
    (disk) => flip(disk, 1, 30),
    (disk) => {
      if (disk.list(directory).length > 0) assert.throws(() => openOn(disk), /damaged/);
    },
  );
});
