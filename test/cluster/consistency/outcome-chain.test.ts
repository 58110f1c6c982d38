// Comparing outcome chains at different indexes, and encoding their notes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { endMarksMax, noteMarksMax, strideMarksMax } from '#cluster/consistency/limits.ts';
import { decodeNote, encodeNote, OutcomeMarks } from '#cluster/consistency/outcome-chain.ts';
import { outcomeMarkStride } from '#db/storage/outcome-chain.ts';

const chain = (byte: number): string => Buffer.alloc(32, byte).toString('hex');

const marksOf = (...marks: readonly (readonly [number, number])[]): OutcomeMarks => {
  const result = new OutcomeMarks();
  for (const [index, byte] of marks) result.add({ index, chain: chain(byte) });
  return result;
};

test('two nodes are compared at their last common index', () => {
  const leader = marksOf([256, 1], [300, 2], [512, 3], [600, 4]);
  assert.deepEqual(leader.compare(marksOf([256, 1], [512, 3], [590, 9])), {
    kind: 'same',
    index: 512,
  });
  assert.deepEqual(leader.compare(marksOf([256, 1], [512, 7])), { kind: 'different', index: 512 });
  // Chains that match again after differing mean that a snapshot was installed.
  assert.deepEqual(leader.compare(marksOf([256, 9], [600, 4])), { kind: 'same', index: 600 });
  assert.deepEqual(leader.compare(marksOf([255, 1], [601, 4])), { kind: 'unknown' });
  assert.deepEqual(leader.compare(new OutcomeMarks()), { kind: 'unknown' });
});

test('marks at every 256th entry cover a lag of thousands of entries in bounded memory', () => {
  const [leader, follower] = [new OutcomeMarks(), new OutcomeMarks()];
  const last = outcomeMarkStride * 1000;
  for (let index = 1; index <= last; index++) leader.add({ index, chain: chain(index % 251) });
  const retainedCount = Array.from({ length: last }, (_, at) => leader.at(at + 1)).filter(
    Boolean,
  ).length;
  assert.equal(retainedCount, strideMarksMax + endMarksMax);
  const followerIndex = last - outcomeMarkStride * (strideMarksMax - 1);
  follower.add({ index: followerIndex, chain: chain(followerIndex % 251) });
  assert.deepEqual(leader.compare(follower), { kind: 'same', index: followerIndex });
  assert.equal(leader.reported.length, noteMarksMax);
});

test('marks after a lowered applied index are dropped, and a mark replaces one at its index', () => {
  const marks = marksOf([256, 1], [300, 2], [512, 3]);
  marks.truncateAfter(300);
  assert.equal(marks.last?.index, 300);
  assert.equal(marks.at(512), undefined);
  marks.add({ index: 300, chain: chain(8) });
  assert.equal(marks.at(300), chain(8));
  marks.clear();
  assert.equal(marks.last, undefined);
});

test('a note round-trips; another version, a short chain or garbage is rejected', () => {
  const note = {
    appliedIndex: 700,
    marks: [
      { index: 700, chain: chain(5) },
      { index: 512, chain: chain(6) },
    ],
    quarantined: true,
  };
  assert.deepEqual(decodeNote(encodeNote(note)), note);
  const emptyNote = { appliedIndex: 0, marks: [], quarantined: false };
  assert.deepEqual(decodeNote(encodeNote(emptyNote)), emptyNote);
  const newerVersion = encodeNote(emptyNote);
  newerVersion[1] = 2;
  assert.equal(decodeNote(newerVersion), undefined);
  const short = encodeNote({ ...note, marks: [{ index: 1, chain: 'ab' }] });
  assert.equal(decodeNote(short), undefined);
  const many = Array.from({ length: noteMarksMax + 1 }, (_, at) => ({
    index: at,
    chain: chain(at),
  }));
  assert.equal(decodeNote(encodeNote({ ...note, marks: many })), undefined);
  assert.equal(decodeNote(Buffer.from([0xff, 0xff, 0xff])), undefined);
  assert.ok(
    encodeNote({ ...note, marks: many.slice(1) }).length < 400,
    'the note fits in a 1 KiB heartbeat',
  );
});
