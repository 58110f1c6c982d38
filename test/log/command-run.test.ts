// The fast batch scanner must agree with the full decoder on any input.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#errors.ts';
import { type ScannedRecord, scanBatch } from '#log/command-run.ts';
import { decodeBatch, encodeBatch, type LogRecord } from '#log/log-record.ts';
import { logIndex, term } from '#raft/types.ts';
import { fc } from '#test/seeded-fast-check.ts';
import { entryAt, hardStateOf } from './log-fixtures.ts';

/** The parts of records that recovery needs, without command data. */
const summarize = (records: readonly ScannedRecord[]): readonly unknown[] =>
  records.flatMap((record): readonly unknown[] => {
    if (record.kind === 'commands') {
      return Array.from({ length: record.count }, (_, at) => [record.from + at, record.term]);
    }
    if (record.kind !== 'entry') return [record];
    const { index, term: entryTerm, kind, data } = record.entry;
    return [kind === 'command' ? [index, entryTerm] : [index, entryTerm, kind, [...data]]];
  });

const summaryOrError = (read: () => readonly ScannedRecord[]): unknown => {
  try {
    return summarize(read());
  } catch (error) {
    assert.ok(error instanceof CodedError, String(error));
    return error.message;
  }
};

/** Runs of one to five entries of varying kind and size, separated by other records. */
const batch: fc.Arbitrary<readonly LogRecord[]> = fc
  .array(
    fc.oneof(
      fc
        .record({
          from: fc.oneof(fc.integer({ min: 1, max: 300 }), fc.maxSafeNat()),
          term: fc.oneof(fc.integer({ min: 1, max: 3 }), fc.maxSafeNat()),
          data: fc.array(fc.uint8Array({ maxLength: 200 }), { minLength: 1, maxLength: 5 }),
          kind: fc.constantFrom('command' as const, 'command' as const, 'barrier' as const),
        })
        .map(({ from, term: runTerm, data, kind }): readonly LogRecord[] =>
          data.map((bytes, at) => ({
            kind: 'entry',
            entry: entryAt(Math.min(from + at, Number.MAX_SAFE_INTEGER), runTerm, bytes, kind),
          })),
        ),
      fc.constant<readonly LogRecord[]>([
        { kind: 'hard-state', hardState: hardStateOf(2, 1, 'n1') },
      ]),
      fc.constant<readonly LogRecord[]>([
        { kind: 'truncate', from: logIndex(7), previousTerm: term(1) },
      ]),
    ),
    { minLength: 1, maxLength: 6 },
  )
  .map((runs) => runs.flat());

test('a run is one record, however many commands it has', () => {
  const commands = Array.from(
    { length: 500 },
    (_, at): LogRecord => ({ kind: 'entry', entry: entryAt(100 + at, 3, 'x') }),
  );
  const state: LogRecord = { kind: 'hard-state', hardState: hardStateOf(3, 99, 'n1') };
  assert.deepEqual(scanBatch(encodeBatch([...commands, state, ...commands.slice(0, 1)])), [
    { kind: 'commands', from: 100, term: 3, count: 500 },
    state,
    { kind: 'commands', from: 100, term: 3, count: 1 },
  ]);
});

test('scanning a batch agrees with decoding it', () => {
  fc.assert(
    fc.property(batch, (records) => {
      assert.deepEqual(summarize(scanBatch(encodeBatch(records))), summarize(records));
    }),
  );
});

test('scanner and decoder agree on corrupted input', () => {
  fc.assert(
    fc.property(batch, fc.nat(), fc.nat(255), fc.nat(40), (records, at, byte, cut) => {
      const encoded = encodeBatch(records);
      encoded[at % encoded.length] = byte;
      const bytes =
        cut < 30 ? encoded : encoded.subarray(0, Math.max(0, encoded.length - (cut - 30)));
      assert.deepEqual(
        summaryOrError(() => scanBatch(bytes)),
        summaryOrError(() => decodeBatch(bytes)),
      );
    }),
    { numRuns: 3000 },
  );
});
