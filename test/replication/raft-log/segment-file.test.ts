// The scan for later frames must never skip a valid header.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { crcSeedOf, encodeFrameHeader } from '#replication/raft-log/frame.ts';
import { readWindowBytes } from '#replication/raft-log/limits.ts';
import { SegmentReader, withOpenFile } from '#replication/raft-log/segment-file.ts';
import { seededRandom } from '#test/base/io/seeded-random.ts';
import { temporaryDirectory } from './log-fixtures.ts';

const salt = Buffer.from('a salt of a life');
const seed = crcSeedOf(salt);
const firstFrameOffset = 4096;
const fileBytes = readWindowBytes + 3 * 4096;

/** Scans a zero-filled file that contains one frame header. */
const scanWithFrameAt = (path: string, at: number, scratch?: Buffer): number | undefined => {
  const bytes = Buffer.alloc(fileBytes);
  encodeFrameHeader(9, Buffer.from('payload'), seed).copy(bytes, at);
  writeFileSync(path, bytes);
  return withOpenFile(systemFiles, path, (file) =>
    new SegmentReader(file, { salt }, scratch).findLaterFrame(firstFrameOffset, 5),
  );
};

test('a later frame is found among zeros, across page and window boundaries and at the end', (t) => {
  const path = temporaryDirectory(t);
  const scratch = Buffer.alloc(readWindowBytes);
  const searchFrom = firstFrameOffset + 8;
  const edges = [searchFrom, searchFrom + 4096, 8192, searchFrom + readWindowBytes, fileBytes - 24];
  for (const edge of edges) {
    for (let at = edge - 32; at <= edge + 32; at += 8) {
      if (at < searchFrom || at + 20 > fileBytes) continue;
      assert.equal(scanWithFrameAt(path, at), at);
      assert.equal(scanWithFrameAt(path, at, scratch), at);
    }
  }
});

test('earlier frames and zeros are ignored', (t) => {
  const path = temporaryDirectory(t);
  assert.equal(scanWithFrameAt(path, 64), undefined);
});

test('a later frame is found among other data, whichever bytes of its number differ', (t) => {
  const path = temporaryDirectory(t);
  const random = seededRandom(1);
  for (const missing of [5, 2 ** 24 - 2, 2 ** 32 - 2, 2 ** 48 - 2]) {
    for (const edge of [
      firstFrameOffset + 40,
      firstFrameOffset + 8 + readWindowBytes,
      fileBytes - 56,
    ]) {
      for (let at = edge - 32; at <= edge + 32; at += 8) {
        const bytes = Buffer.alloc(fileBytes, 0xff);
        for (let run = 0; run < 4; run++) {
          const from = at - 60 + random.below(60);
          bytes.fill(0, from, from + random.below(9));
        }
        encodeFrameHeader(missing + random.below(4), Buffer.from('x'), seed).copy(bytes, at);
        writeFileSync(path, bytes);
        const later = withOpenFile(systemFiles, path, (file) =>
          new SegmentReader(file, { salt }).findLaterFrame(firstFrameOffset, missing),
        );
        assert.equal(later, at);
      }
    }
  }
});
