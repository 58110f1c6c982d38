// Crash recovery and corruption detection.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { logIndex, term } from '#raft/types.ts';
import { encodeBatch } from '#replication/raft-log/log-record.ts';
import { segmentNameOf } from '#replication/raft-log/segment-file.ts';
import {
  decodeSegmentHeader,
  encodeSegmentHeader,
  type SegmentHeader,
} from '#replication/raft-log/segment-header.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { entriesAt, entryAt, hardStateOf, plainEntries } from './log-fixtures.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import {
  directory,
  logFilesOn,
  openSimulatedLog,
  readAllEntries,
  segmentBytes,
} from './simulated-log.ts';

const pathOf = (number: number): string => `${directory}/${segmentNameOf(number)}`;

const assertOpenFails = (disk: SimulatedDisk, code: string, pattern: RegExp): void => {
  assert.throws(
    () => openSimulatedLog(disk),
    (error) => {
      assert.ok(error instanceof CodedError, String(error));
      assert.equal(error.code, code);
      assert.match(error.message, pattern);
      if (code === 'log_damaged') assert.match(error.details.hint ?? '', /join again/);
      return true;
    },
  );
};

/** Three appends in the first segment, and where the frames of each begin and end. */
const threeAppends = () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  const ends = [4096];
  for (let index = 1; index <= 3; index++) {
    opened.append({ entries: [entryAt(index)], hardState: hardStateOf(1, index - 1) });
    ends.push(usedBytesOf(disk.bytesOf(pathOf(1))));
  }
  return { disk, ends };
};

/** The offset after the last non-zero byte. */
const usedBytesOf = (bytes: Buffer): number => bytes.findLastIndex((byte) => byte !== 0) + 1;

test('a last frame torn at any byte is dropped and the one before is kept', () => {
  const { disk, ends } = threeAppends();
  const intact = Buffer.from(disk.bytesOf(pathOf(1)));
  const [, , start = 0, end = 0] = ends;
  for (let cut = start; cut < end; cut++) {
    const torn = Buffer.from(intact);
    torn.fill(0, cut);
    // A byte that was zero anyway makes no difference.
    if (torn.equals(intact)) continue;
    disk.replace(pathOf(1), torn);
    const opened = openSimulatedLog(disk);
    assert.equal(opened.log.recovered.lastIndex, 2, `cut at ${cut}`);
    assert.deepEqual(opened.log.recovered.hardState, hardStateOf(1, 1), `cut at ${cut}`);
    opened.append({ entries: [entryAt(3, 2)], hardState: hardStateOf(2, 2) });
    const reopened = openSimulatedLog(disk);
    assert.deepEqual(
      plainEntries(readAllEntries(reopened)),
      plainEntries([...entriesAt(1, 2), entryAt(3, 2)]),
    );
  }
});

test('a truncated last segment prevents startup', () => {
  const { disk, ends } = threeAppends();
  const cut = Buffer.from(disk.bytesOf(pathOf(1)).subarray(0, (ends[1] ?? 0) + 20));
  disk.replace(pathOf(1), cut);
  assertOpenFails(
    disk,
    'log_damaged',
    new RegExp(`${cut.length} bytes but was created with ${segmentBytes}`),
  );
});

test('a last frame with any sector missing is dropped', () => {
  const random = seededRandom(1);
  for (let round = 0; round < 200; round++) {
    const disk = new SimulatedDisk();
    const opened = openSimulatedLog(disk, { segmentBytes: 32 * 1024 });
    opened.append({ entries: [entryAt(1)] });
    // The power fails at the sync, so any of the eight sectors may be lost.
    disk.operationsLeft = 1;
    const data = Buffer.alloc(4096, 'x');
    assert.throws(() => opened.append({ entries: [entryAt(2, 1, data)] }), /PowerCut/);
    const after = openSimulatedLog(disk.cutPower(random), { segmentBytes: 32 * 1024 });
    const { lastIndex } = after.log.recovered;
    assert.ok(lastIndex === 1 || lastIndex === 2);
    const entries = [entryAt(1), entryAt(2, 1, data)].slice(0, lastIndex);
    assert.deepEqual(plainEntries(readAllEntries(after)), plainEntries(entries));
  }
});

test('a flipped bit before the last frame prevents startup', () => {
  const { disk, ends } = threeAppends();
  const intact = Buffer.from(disk.bytesOf(pathOf(1)));
  const [start = 0, , end = 0] = ends;
  for (let at = start; at < end; at++) {
    // Padding is not checksummed.
    if (intact[at] === 0 && ends.some((frameEnd) => at >= frameEnd && at < frameEnd + 8)) continue;
    const broken = Buffer.from(intact);
    broken[at] = (broken[at] ?? 0) ^ 0x10;
    disk.replace(pathOf(1), broken);
    assertOpenFails(disk, 'log_damaged', /the frame is corrupt, but a later frame exists/);
  }
});

test('a lost write in the middle of the log prevents startup', () => {
  const { disk, ends } = threeAppends();
  disk.bytesOf(pathOf(1)).fill(0, ends[1], ends[2]);
  assertOpenFails(disk, 'log_damaged', /the frame is corrupt, but a later frame exists/);
});

test('a flipped bit in the segment header prevents startup', () => {
  const { disk } = threeAppends();
  const page = disk.bytesOf(pathOf(1));
  page[30] = (page[30] ?? 0) ^ 1;
  assertOpenFails(disk, 'log_damaged', /segment header is corrupt/);
});

test('another format version is refused with a clear error', () => {
  const { disk } = threeAppends();
  disk.bytesOf(pathOf(1)).writeUInt32LE(2, 8);
  assertOpenFails(disk, 'format_too_new', /has format version 2, .* only version 1/);
});

/** Appends until the log has this many segments. */
const fillSegments = (disk: SimulatedDisk, segments: number) => {
  const opened = openSimulatedLog(disk);
  let index = 1;
  for (; disk.status(pathOf(segments)) === undefined; index++) {
    opened.append({ entries: [entryAt(index)], hardState: hardStateOf(1, index - 1, 'n1') });
  }
  return { opened, lastIndex: index - 1 };
};

test('a log over several segments is read back whole', () => {
  const disk = new SimulatedDisk();
  const { lastIndex } = fillSegments(disk, 4);
  const opened = openSimulatedLog(disk);
  assert.deepEqual(plainEntries(readAllEntries(opened)), plainEntries(entriesAt(1, lastIndex)));
  assert.deepEqual(opened.log.recovered.hardState, hardStateOf(1, lastIndex - 1, 'n1'));
});

test('a gap between segments prevents startup', () => {
  const disk = new SimulatedDisk();
  fillSegments(disk, 3);
  disk.remove(pathOf(2));
  assertOpenFails(disk, 'log_damaged', /0002\.log is missing/);
});

test('a missing last frame in an older segment prevents startup', () => {
  const disk = new SimulatedDisk();
  fillSegments(disk, 2);
  const bytes = disk.bytesOf(pathOf(1));
  bytes.fill(0, usedBytesOf(bytes) - 8);
  assertOpenFails(disk, 'log_damaged', /the previous segment ends at frame/);
});

test('a header that does not match the previous segment prevents startup', () => {
  const changes: ((header: SegmentHeader) => Partial<SegmentHeader>)[] = [
    ({ firstFrame }) => ({ firstFrame: firstFrame + 1 }),
    ({ previousIndex }) => ({ previousIndex: logIndex(previousIndex - 1) }),
    () => ({ previousTerm: term(2) }),
    ({ hardState: { commitIndex } }) => ({ hardState: hardStateOf(2, commitIndex, 'n1') }),
    ({ hardState: { commitIndex } }) => ({ hardState: hardStateOf(1, commitIndex, 'n2') }),
    ({ hardState: { commitIndex } }) => ({ hardState: hardStateOf(1, commitIndex - 1, 'n1') }),
  ];
  for (const change of changes) {
    const disk = new SimulatedDisk();
    fillSegments(disk, 2);
    const bytes = disk.bytesOf(pathOf(2));
    const header = decodeSegmentHeader(bytes.subarray(0, 4096), pathOf(2));
    assert.ok(header !== undefined);
    encodeSegmentHeader({ ...header, ...change(header) }).copy(bytes);
    assertOpenFails(disk, 'log_damaged', /the previous segment ends at frame/);
  }
});

test('intact frames with inconsistent records prevent startup', () => {
  const cases = [
    [[{ kind: 'hard-state', hardState: hardStateOf(2, 5) }], /commit index 5 is beyond/],
    [[{ kind: 'entry', entry: entryAt(3) }], /entry 3 comes after entry 1/],
    [[{ kind: 'entry', entry: entryAt(2, 0) }], /of term 0 comes after term 1/],
    [[{ kind: 'hard-state', hardState: hardStateOf(1) }], /term 1 comes after term 2/],
    [[{ kind: 'truncate', from: logIndex(1), previousTerm: term(0) }], /entry 1 was committed/],
    [[{ kind: 'truncate', from: logIndex(3), previousTerm: term(1) }], /the last entry is 1/],
  ] as const;
  for (const [records, pattern] of cases) {
    const disk = new SimulatedDisk();
    const opened = openSimulatedLog(disk);
    opened.append({ entries: [entryAt(1)], hardState: hardStateOf(2, 1) });
    // Bypass the caller's check, as a bug would.
    assert.throws(() => opened.log.append(encodeBatch(records)), /broken invariant/);
    assertOpenFails(disk, 'log_damaged', pattern);
  }
});

test('an inconsistent append is refused before it is written', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  const { writes } = disk;
  assert.throws(() => opened.append({ entries: [entryAt(2)] }), /entry 2 comes after entry 0/);
  assert.equal(disk.writes, writes);
});

test('stale frames in a reused file are ignored', () => {
  const disk = new SimulatedDisk();
  const { opened, lastIndex } = fillSegments(disk, 3);
  opened.append({ hardState: hardStateOf(1, lastIndex) });
  opened.log.compact(logIndex(lastIndex));
  const reused = disk.list(directory).filter((name) => name.endsWith('.spare'));
  assert.equal(reused.length, 2);
  // The next segments reuse files that have formerly valid frames at the same offsets.
  let index = lastIndex + 1;
  for (; disk.status(pathOf(4)) === undefined; index++) {
    opened.append({ entries: [entryAt(index)], hardState: hardStateOf(1, index - 1, 'n1') });
  }
  assert.ok(usedBytesOf(disk.bytesOf(pathOf(4))) > segmentBytes - 256, 'old frames fill the file');
  const reopened = openSimulatedLog(disk);
  assert.equal(reopened.log.recovered.lastIndex, index - 1);
  const { compactedIndex } = reopened.log.recovered;
  assert.deepEqual(
    plainEntries(readAllEntries(reopened)),
    plainEntries(entriesAt(compactedIndex + 1, index - 1)),
  );
  // They are also ignored after a torn frame.
  disk.bytesOf(pathOf(4)).fill(0xff, 4096 + 20, 4096 + 28);
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, index - 2);
});

test('entry data that imitates a frame is ignored, even inside a torn frame', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk, { segmentBytes: 32 * 1024 });
  opened.append({ entries: [entryAt(1)] });
  const frame = Buffer.from(disk.bytesOf(pathOf(1)).subarray(4096, 4096 + 64));
  // A client knows the layout but not the salt; this frame even had the right salt, once.
  const data = Buffer.concat(Array.from({ length: 64 }, () => frame));
  opened.append({ entries: [entryAt(2, 1, data)] });
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 2);
  disk.bytesOf(pathOf(1)).fill(0, 4096 + 512, 4096 + 1024);
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 1);
});

test('recovery makes a batch durable if it was only in the page cache', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.append({ entries: [entryAt(1)] });
  // The sync fails, and the kernel marks the pages as clean.
  disk.failNextSync = true;
  assert.throws(() => opened.append({ entries: [entryAt(2)] }), /EIO/);
  const restarted = disk.crash();
  const { lastIndex } = openSimulatedLog(restarted).log.recovered;
  assert.equal(lastIndex, 2);
  const after = openSimulatedLog(restarted.cutPower(seededRandom(7)));
  assert.equal(
    after.log.recovered.lastIndex,
    2,
    'recovered entries survive the next power failure',
  );
});

test('entries that replace truncated ones survive a crash', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.append({ entries: entriesAt(1, 5), hardState: hardStateOf(1, 2) });
  opened.append({
    truncateFrom: logIndex(4),
    entries: entriesAt(4, 4, 3),
    hardState: hardStateOf(3, 3),
  });
  const reopened = openSimulatedLog(disk.cutPower(seededRandom(1)));
  assert.deepEqual(
    plainEntries(readAllEntries(reopened)),
    plainEntries([...entriesAt(1, 3), entryAt(4, 3)]),
  );
  assert.deepEqual(reopened.log.recovered.terms, [
    { from: 1, term: 1 },
    { from: 4, term: 3 },
  ]);
});

test('a truncation after the last entry removes nothing', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.append({ entries: [entryAt(1)] });
  opened.append({ truncateFrom: logIndex(2), entries: [entryAt(2, 2)] });
  assert.deepEqual(
    plainEntries(readAllEntries(openSimulatedLog(disk))),
    plainEntries([entryAt(1), entryAt(2, 2)]),
  );
});

test('a truncation of a committed entry is refused before it reaches the disk', () => {
  const opened = openSimulatedLog(new SimulatedDisk());
  opened.append({ entries: entriesAt(1, 3), hardState: hardStateOf(1, 2) });
  assert.throws(() => opened.append({ truncateFrom: logIndex(2) }), /entry 2 was committed/);
});

test('a truncated configuration entry is no longer reported', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  const retainedEntry = entryAt(1, 1, 'a', 'configuration');
  opened.append({ entries: [retainedEntry, entryAt(2, 1, 'b', 'configuration')] });
  opened.append({ truncateFrom: logIndex(2), entries: [entryAt(2, 2)] });
  const { configurationEntries } = openSimulatedLog(disk).log.recovered;
  assert.deepEqual(plainEntries(configurationEntries), plainEntries([retainedEntry]));
});

test('a hard state alone is kept, with a vote and without', () => {
  const disk = new SimulatedDisk();
  openSimulatedLog(disk).append({ hardState: hardStateOf(7, 0, 'n3') });
  const second = openSimulatedLog(disk);
  assert.deepEqual(second.log.recovered.hardState, hardStateOf(7, 0, 'n3'));
  second.append({ hardState: hardStateOf(8) });
  assert.deepEqual(openSimulatedLog(disk).log.recovered.hardState, hardStateOf(8));
});

test('a snapshot empties the log, keeps the hard state and removes old segments', () => {
  const disk = new SimulatedDisk();
  const { opened, lastIndex } = fillSegments(disk, 3);
  opened.append({ snapshot: { index: logIndex(lastIndex + 100), term: term(5) } });
  assert.deepEqual(
    disk.list(directory).filter((name) => name.endsWith('.log')),
    [segmentNameOf(3)],
  );
  const reopened = openSimulatedLog(disk);
  const { recovered } = reopened.log;
  assert.equal(recovered.lastIndex, lastIndex + 100);
  assert.equal(recovered.compactedIndex, lastIndex + 100);
  assert.equal(recovered.compactedTerm, 5);
  assert.deepEqual(recovered.terms, []);
  assert.deepEqual(recovered.hardState, hardStateOf(1, lastIndex - 1, 'n1'));
  assert.deepEqual(readAllEntries(reopened), []);
  reopened.append({ entries: [entryAt(lastIndex + 101, 5)] });
  assert.deepEqual(
    plainEntries(readAllEntries(openSimulatedLog(disk))),
    plainEntries([entryAt(lastIndex + 101, 5)]),
  );
});

test('compaction removes only whole segments up to the index, and records the new start', () => {
  const disk = new SimulatedDisk();
  const { opened, lastIndex } = fillSegments(disk, 4);
  const before = readAllEntries(opened);
  const compactIndex = lastIndex - 3;
  opened.log.compact(logIndex(compactIndex));
  const reopened = openSimulatedLog(disk);
  const { compactedIndex, compactedTerm } = reopened.log.recovered;
  assert.ok(compactedIndex > 0 && compactedIndex <= compactIndex, `compacted to ${compactedIndex}`);
  assert.equal(compactedTerm, 1);
  assert.deepEqual(
    plainEntries(readAllEntries(reopened)),
    plainEntries(before.slice(compactedIndex)),
  );
  assert.deepEqual(opened.log.read(logIndex(compactedIndex), 100), []);
});

test('compaction after a truncation leaves the correct first index and term', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  let index = 1;
  for (; disk.status(pathOf(2)) === undefined; index++)
    opened.append({ entries: [entryAt(index)] });
  // The header of segment 2 refers to an entry that is now truncated.
  const from = index - 5;
  opened.append({ truncateFrom: logIndex(from), entries: [entryAt(from, 2)] });
  opened.append({ hardState: hardStateOf(2, from) });
  opened.log.compact(logIndex(from - 2));
  assert.equal(
    openSimulatedLog(disk).log.recovered.compactedIndex,
    0,
    'entry from - 1 is in the segment',
  );
  opened.log.compact(logIndex(from - 1));
  assert.deepEqual(
    disk.list(directory).filter((name) => name.endsWith('.log')),
    [segmentNameOf(2)],
  );
  const reopened = openSimulatedLog(disk);
  assert.equal(reopened.log.recovered.compactedIndex, from - 1);
  assert.equal(reopened.log.recovered.compactedTerm, 1);
  assert.deepEqual(plainEntries(readAllEntries(reopened)), plainEntries([entryAt(from, 2)]));
  assert.deepEqual(
    plainEntries(opened.log.read(logIndex(from), 1)),
    plainEntries([entryAt(from, 2)]),
  );
});

test('a directory with only spare files gets a new log', () => {
  const disk = new SimulatedDisk();
  disk.createDirectory(directory);
  disk.replace(`${directory}/00000000000000000001.spare`, Buffer.alloc(segmentBytes, 1));
  disk.replace(`${directory}/00000000000000000002.spare`, Buffer.alloc(100));
  const opened = openSimulatedLog(disk);
  opened.append({ entries: [entryAt(1)] });
  assert.deepEqual(logFilesOn(disk), [segmentNameOf(1)]);
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 1);
});

test('a read near the end of a long segment does not read the segment from its beginning', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk, { segmentBytes: 16 << 20 });
  const data = Buffer.alloc(256 * 1024);
  for (let index = 1; index <= 40; index++) opened.append({ entries: [entryAt(index, 1, data)] });
  for (const { log } of [
    opened,
    openSimulatedLog(disk, { segmentBytes: 16 << 20, recentBytesMax: 0 }),
  ]) {
    const before = disk.bytesRead;
    assert.equal(log.read(logIndex(39), 1 << 30).length, 2);
    assert.ok(disk.bytesRead - before <= 2 << 20, 'a window or two of the ten MiB before it');
  }
});

test('a missing newest segment prevents startup', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  for (let index = 1; disk.status(pathOf(3)) === undefined; index++) {
    opened.append({ entries: [entryAt(index)], hardState: hardStateOf(1, index - 1) });
  }
  disk.remove(pathOf(3));
  assertOpenFails(disk, 'log_damaged', /0003\.log is missing/);
});
