// Unrelated files, newer formats, and reading entries back from segments.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import protobuf from 'protobufjs';
import { CodedError } from '#base/errors.ts';
import { logIndex, term } from '#raft/types.ts';
import { crcSeedOf, encodeFrameHeader } from '#replication/raft-log/frame.ts';
import { segmentNameOf, spareNameOf } from '#replication/raft-log/segment-file.ts';
import { decodeSegmentHeader, encodeSegmentHeader } from '#replication/raft-log/segment-header.ts';
import { entriesAt, entryAt, hardStateOf, plainEntries } from './log-fixtures.ts';
import { SimulatedDisk } from './simulated-disk.ts';
import {
  directory,
  logFilesOn,
  openSimulatedLog,
  readAllEntries,
  segmentBytes,
} from './simulated-log.ts';

const path = `${directory}/${segmentNameOf(1)}`;

const assertOpenFails = (disk: SimulatedDisk, code: string, pattern: RegExp): void => {
  assert.throws(
    () => openSimulatedLog(disk),
    (error) => error instanceof CodedError && error.code === code && pattern.test(error.message),
  );
};

/** A segment with three entries, its bytes, its header, and where the next frame would begin. */
const threeEntries = () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  for (let index = 1; index <= 3; index++) opened.append({ entries: [entryAt(index)] });
  const bytes = Buffer.from(disk.bytesOf(path));
  const header = decodeSegmentHeader(bytes.subarray(0, 4096), path);
  assert.ok(header !== undefined);
  const next = Math.ceil((bytes.findLastIndex((byte) => byte !== 0) + 1) / 8) * 8;
  return { disk, bytes, header, next };
};

test('sealed entries survive in no spare or reused segment', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  const data = Buffer.alloc(500, 'secret');
  for (let index = 1; index <= 100; index++) {
    opened.append({ entries: [{ ...entryAt(index), data }] });
    opened.log.compact(logIndex(index - 1));
  }
  const hasSecret = (name: string) =>
    Buffer.from(disk.bytesOf(`${directory}/${name}`)).includes('secret');
  assert.ok(disk.list(directory).some((name) => name.endsWith('.spare') && hasSecret(name)));
  const sealedIndex = opened.log.seal();
  opened.append({ entries: [entryAt(101)] });
  opened.log.compact(sealedIndex);
  assert.deepEqual(disk.list(directory).filter(hasSecret), []);
  const { compactedIndex, lastIndex } = openSimulatedLog(disk).log.recovered;
  assert.deepEqual([compactedIndex, lastIndex], [100, 101]);
});

test('unrelated files are left alone', () => {
  const { disk } = threeEntries();
  const unrelated = ['notes.txt', '1.log', `${'9'.repeat(20)}.log`, `${'0'.repeat(19)}1.log.old`];
  for (const name of unrelated) disk.replace(`${directory}/${name}`, Buffer.from('not a segment'));
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 3);
  for (const name of unrelated) assert.ok(disk.list(directory).includes(name), name);
});

test('an intact frame with an unknown record kind prevents startup', () => {
  const { disk, bytes, header, next } = threeEntries();
  // A record (field 1) of an unassigned kind (field 15).
  const payload = Buffer.from([10, 2, 122, 0]);
  encodeFrameHeader(header.firstFrame + 3, payload, crcSeedOf(header.salt)).copy(bytes, next);
  payload.copy(bytes, next + 20);
  disk.replace(path, bytes);
  assertOpenFails(disk, 'log_damaged', /a record of an unknown kind/);
});

test('a frame that extends past the end of the file is treated as torn', () => {
  const { disk, bytes, header, next } = threeEntries();
  const large = Buffer.alloc(segmentBytes);
  encodeFrameHeader(header.firstFrame + 3, large, crcSeedOf(header.salt)).copy(bytes, next);
  disk.replace(path, bytes);
  assert.equal(openSimulatedLog(disk).log.recovered.lastIndex, 3);
});

test('unknown header fields are skipped, and omitted ones are zero', () => {
  const writer = new protobuf.Writer().uint32((20 << 3) | 2).string('from the future');
  const page = (message: Buffer, length = message.length): Buffer => {
    const bytes = encodeSegmentHeader({
      number: 1,
      salt: new Uint8Array(16),
      firstFrame: 1,
      hardState: hardStateOf(1),
      previousIndex: logIndex(0),
      previousTerm: term(0),
      bytes: 0,
    });
    bytes.writeUInt32LE(length, 12);
    bytes.writeUInt32LE(crc32(message), 16);
    message.copy(bytes, 20);
    return bytes;
  };
  const zero = { number: 0, firstFrame: 0, previousIndex: 0, previousTerm: 0, bytes: 0 };
  assert.deepEqual(decodeSegmentHeader(page(Buffer.from(writer.finish())), ''), {
    ...zero,
    salt: new Uint8Array(0),
    hardState: hardStateOf(0),
  });
  assert.equal(decodeSegmentHeader(page(Buffer.alloc(0), 4096), ''), undefined, 'too long');
  assert.equal(decodeSegmentHeader(page(Buffer.alloc(0)).subarray(0, 4095), ''), undefined);
  assert.equal(decodeSegmentHeader(Buffer.alloc(4096), ''), undefined, 'zeros are not a header');
});

test('a file in place of the log directory gives a clear error', () => {
  const disk = new SimulatedDisk();
  disk.replace(directory, Buffer.from('a file'));
  assertOpenFails(disk, 'data_directory_foreign', /is not a directory/);
});

test('recent entries do not depend on segment boundaries or index positions', () => {
  const disk = new SimulatedDisk();
  const sizes = { segmentBytes: 256 * 1024 };
  const opened = openSimulatedLog(disk, sizes);
  const data = Buffer.alloc(10_000);
  for (let index = 1; index <= 60; index++) opened.append({ entries: [entryAt(index, 1, data)] });
  const recentIndexes = (recentBytesMax: number): number[] =>
    openSimulatedLog(disk, { ...sizes, recentBytesMax }).log.recovered.recentEntries.map(
      ({ index }) => index,
    );
  const newest = (count: number) => Array.from({ length: count }, (_, at) => 61 - count + at);
  assert.deepEqual(recentIndexes(0), []);
  assert.deepEqual(recentIndexes(10_031), []);
  assert.deepEqual(recentIndexes(10_032), newest(1));
  assert.deepEqual(recentIndexes(30 * 10_032 + 5), newest(30));
  assert.deepEqual(recentIndexes(1 << 20), newest(60));
});

test('small recent entries retain memory in proportion to their size', () => {
  const disk = new SimulatedDisk();
  const sizes = { segmentBytes: 3 * 1024 * 1024 };
  const opened = openSimulatedLog(disk, sizes);
  const data = Buffer.alloc(1000);
  for (let index = 1; index <= 5000; index += 50) {
    const entries = Array.from({ length: 50 }, (_, at) => entryAt(index + at, 1, data));
    opened.append({ entries });
  }
  const { recentEntries } = openSimulatedLog(disk, { ...sizes, recentBytesMax: 1 << 30 }).log
    .recovered;
  assert.equal(recentEntries.length, 5000);
  const buffers = new Set(recentEntries.map((entry) => entry.data.buffer));
  const retainedBytes = [...buffers].reduce((sum, { byteLength }) => sum + byteLength, 0);
  // Retaining a 1 MiB window per 64 KiB of entries would use 16 times as much.
  assert.ok(
    retainedBytes < 3 * 5000 * data.length,
    `${retainedBytes} bytes in ${buffers.size} windows`,
  );
});

test('recent entries start after the snapshot', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  opened.append({ entries: entriesAt(1, 3) });
  opened.append({ snapshot: { index: logIndex(9), term: term(1) }, entries: entriesAt(10, 11) });
  const { recentEntries } = openSimulatedLog(disk).log.recovered;
  assert.deepEqual(plainEntries(recentEntries), plainEntries(entriesAt(10, 11)));
});

test('a read from a damaged segment fails instead of skipping to the next', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk);
  for (let index = 1; index <= 9; index++) {
    opened.append({ entries: [entryAt(index, 1, Buffer.alloc(700, index))] });
  }
  assert.ok(
    disk.status(`${directory}/${segmentNameOf(3)}`) !== undefined,
    'there are several segments',
  );
  // Its frames are lost. Those of the next segment are intact but not consecutive.
  disk.bytesOf(path).fill(0, 4096);
  assert.throws(() => opened.log.read(logIndex(1), 1 << 20), /entry 1 can no longer be read/);
});

test('a closed or failed log stops preallocating', () => {
  const disk = new SimulatedDisk();
  const opened = openSimulatedLog(disk, { segmentBytes: 3 << 20 });
  opened.append({ entries: [entryAt(1, 1, Buffer.alloc(2 << 20))] });
  assert.equal(opened.log.prepare(), true, 'more slices remain');
  opened.log.close();
  const { writes } = disk;
  assert.equal(opened.log.prepare(), false);
  assert.equal(disk.writes, writes);
  const reopened = openSimulatedLog(disk, { segmentBytes: 3 << 20 });
  assert.deepEqual(logFilesOn(disk), [segmentNameOf(1)], 'the partial spare is removed');
  assert.equal(reopened.log.recovered.lastIndex, 1);
});

test('a segment can be reused while another spare is being prepared', () => {
  const disk = new SimulatedDisk();
  const sizes = { segmentBytes: 3 << 20 };
  const opened = openSimulatedLog(disk, sizes);
  const data = Buffer.alloc(2 << 20);
  opened.append({ entries: [entryAt(1, 1, data)] });
  opened.append({ entries: [entryAt(2, 1, data)] });
  assert.equal(opened.log.prepare(), true, 'the spare is partly prepared');
  opened.log.compact(logIndex(1));
  assert.deepEqual(logFilesOn(disk), [spareNameOf(1), segmentNameOf(2), spareNameOf(2)].sort());
  opened.append({ entries: [entryAt(3, 1, data)] });
  assert.deepEqual(plainEntries(readAllEntries(openSimulatedLog(disk, sizes))).length, 2);
});
