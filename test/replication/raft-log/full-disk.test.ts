// The log loses nothing on a full disk, and resumes when space is freed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { frameBytesOf } from '#replication/raft-log/frame.ts';
import { encodeBatch, type LogRecord } from '#replication/raft-log/log-record.ts';
import { segmentNameOf } from '#replication/raft-log/segment-file.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { entriesAt, entryAt, plainEntries } from './log-fixtures.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import { directory, logFilesOn, openSimulatedLog, readAllEntries } from './simulated-log.ts';

const isFull = (error: unknown): boolean =>
  error instanceof CodedError && error.code === 'disk_full';

const batchOf = (index: number, bytes: number): Buffer => {
  const record: LogRecord = { kind: 'entry', entry: entryAt(index, 1, Buffer.alloc(bytes, 'x')) };
  return encodeBatch([record]);
};

test('a batch refused on a full disk is not stored and can be retried', () => {
  for (const availableBytes of [0, 10, 20, 100, 700]) {
    const disk = new SimulatedDisk();
    const { log } = openSimulatedLog(disk);
    log.append(batchOf(1, 50));
    disk.availableBytes = availableBytes;
    assert.throws(() => log.append(batchOf(2, 800)), isFull);
    assert.equal(openSimulatedLog(disk.crash()).log.recovered.lastIndex, 1);
    disk.availableBytes = Number.POSITIVE_INFINITY;
    log.append(batchOf(2, 800));
    log.append(batchOf(3, 50));
    const reopened = openSimulatedLog(disk);
    assert.deepEqual(
      readAllEntries(reopened).map((entry) => entry.data.length),
      [50, 800, 50],
    );
  }
});

test('a refused batch does not reappear after a shorter one', () => {
  const disk = new SimulatedDisk();
  const { log } = openSimulatedLog(disk);
  disk.availableBytes = 900;
  assert.throws(() => log.append(batchOf(1, 1000)), isFull);
  disk.availableBytes = Number.POSITIVE_INFINITY;
  log.append(batchOf(1, 10));
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 1);
});

test('a segment that does not fit is refused and leaves no file', () => {
  for (const availableBytes of [0, 1000, 4000, 6143, 6144, 8000]) {
    const disk = new SimulatedDisk();
    const { log } = openSimulatedLog(disk);
    log.append(batchOf(1, 1000));
    const before = disk.list(directory);
    disk.availableBytes = availableBytes;
    assert.throws(() => log.append(batchOf(2, 1500)), isFull, `${availableBytes}`);
    assert.throws(() => log.append(batchOf(2, 9000)), isFull, `${availableBytes}`);
    assert.deepEqual(disk.list(directory), before, `${availableBytes}`);
    disk.availableBytes = Number.POSITIVE_INFINITY;
    log.append(batchOf(2, 9000));
    log.append(batchOf(3, 1500));
    assert.deepEqual(
      readAllEntries(openSimulatedLog(disk)).map((entry) => entry.data.length),
      [1000, 9000, 1500],
    );
  }
});

test('a new segment survives a power failure, even if its marker did not fit', (t) => {
  const disk = new SimulatedDisk();
  const { log } = openSimulatedLog(disk);
  log.append(batchOf(1, 1000));
  // Moving the marker syncs the directory too, which would hide a missing sync of the segment.
  const rename = disk.rename.bind(disk);
  t.mock.method(disk, 'rename', (from: string, to: string) => {
    if (to.endsWith('.newest')) throw Object.assign(new Error('no space'), { code: 'ENOSPC' });
    rename(from, to);
  });
  log.append(batchOf(2, 1500));
  assert.ok(disk.list(directory).includes(segmentNameOf(2)));
  for (let seed = 1; seed <= 20; seed++) {
    assert.equal(openSimulatedLog(disk.cutPower(seededRandom(seed))).log.recovered.lastIndex, 2);
  }
});

test('an oversized batch gets a larger, preallocated segment', () => {
  const disk = new SimulatedDisk();
  const { log } = openSimulatedLog(disk);
  const large = batchOf(1, 9001);
  log.append(large);
  // Without preallocation, the file would end exactly where the frame ends.
  const bytes = disk.status(`${directory}/${segmentNameOf(2)}`)?.bytes;
  assert.equal(bytes, 4096 + frameBytesOf(large.length));
  assert.notEqual(bytes, 4096 + 20 + large.length);
});

test('preallocation is safely abandoned on a full disk', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.log.append(batchOf(1, 1200));
  disk.availableBytes = 100;
  assert.equal(opened.log.prepare(), false);
  assert.deepEqual(logFilesOn(disk).length, 1);
  disk.availableBytes = Number.POSITIVE_INFINITY;
  opened.log.append(batchOf(2, 200));
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 2);
});

test('nothing is written after a disk error', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.append({ entries: entriesAt(1, 3) });
  disk.failNextSync = true;
  assert.throws(() => opened.append({ entries: [entryAt(4)] }), /EIO/);
  const { writes } = disk;
  assert.throws(() => opened.append({ entries: [entryAt(5)] }), /a log that has failed/);
  assert.equal(disk.writes, writes);
  assert.deepEqual(plainEntries(opened.log.read(entryAt(1).index, 1)), plainEntries([entryAt(1)]));
});
