// Batches that share a transaction: when it stays open, what commits it, what readers see.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { decodeOutcome } from '#command/outcome-codec.ts';
import type { WriterOptions } from '#db/open-writer.ts';
import type { Writer } from '#db/writer.ts';
import { groupEntriesMax, groupWorkMsMax } from '#limits.ts';
import { appliedIn, lookInto } from './counted-log.ts';
import {
  capturing,
  commandEntry,
  executed,
  resultsText,
  temporaryFolder,
  writerIn,
} from './support.ts';

const insert = (index: number, small = true) =>
  commandEntry(index, ['INSERT INTO t VALUES(1)'], { schemaIndex: 1, transaction: true, small });

const opened = (t: TestContext, options: Partial<WriterOptions> = {}) => {
  const folder = temporaryFolder(t);
  const told: number[] = [];
  const clock = { monotonicMs: () => 1, wallMs: () => 0, processorMs: () => 0 };
  const onCommitted = (index: number) => told.push(index);
  const writer = writerIn(t, folder, { clock, onCommitted, ...options });
  executed(writer, ['CREATE TABLE t(a)']);
  const database = lookInto(folder);
  t.after(() => database.close());
  return { writer, clock, told, visible: () => appliedIn(database) };
};

const ends: Readonly<Record<string, (writer: Writer) => unknown>> = {
  commit: (writer) => writer.commit(),
  'a rehearsal': (writer) => writer.rehearse([insert(4).data]),
  'a trial': (writer) => writer.tryTransaction({ data: insert(4).data, steps: [] }),
  'the durable index': (writer) => writer.durableIndex(),
  reap: (writer) => writer.reap(),
  close: (writer) => writer.close(),
};

for (const [name, end] of Object.entries(ends)) {
  test(`small writes stay in one open transaction until ${name}`, (t) => {
    const { writer, told, visible } = opened(t);
    for (const index of [2, 3]) assert.ok(writer.apply([insert(index)], true).grouped);
    assert.equal(visible(), 1);
    end(writer);
    assert.deepEqual([visible(), told], [3, [3]]);
  });
}

test('a group is committed, and that is told, before a write that may take long', (t) => {
  const { writer, told, visible } = opened(t);
  writer.apply([insert(2)], true);
  assert.equal(writer.apply([insert(3), insert(4, false), insert(5)], true).grouped, false);
  assert.deepEqual([visible(), told], [5, [3]]);
});

test('a group is bounded in entries and in work', (t) => {
  const { writer, clock, visible } = opened(t);
  const entries = Array.from({ length: groupEntriesMax }, (_, at) => insert(at + 2));
  assert.ok(writer.apply(entries, true).grouped);
  writer.apply([insert(groupEntriesMax + 2)], true);
  assert.equal(visible(), groupEntriesMax + 2);
  let reads = 0;
  clock.monotonicMs = () => groupWorkMsMax * reads++;
  assert.equal(writer.apply([insert(groupEntriesMax + 3)], true).grouped, false);
});

test('a group does not wait for the end of a batch that takes long', (t) => {
  const { writer, clock, told } = opened(t);
  writer.apply([insert(2)], true);
  let reads = 0;
  clock.monotonicMs = () => groupWorkMsMax * reads++;
  writer.apply([insert(3), insert(4), insert(5)], true);
  assert.deepEqual(told, [3]);
});

test('nothing is grouped without leave, nor where changes are captured', (t) => {
  assert.equal(opened(t).writer.apply([insert(2)]).grouped, false);
  assert.equal(opened(t, { changes: capturing }).writer.apply([insert(2)], true).grouped, false);
});

test('a group in which a batch broke off is not committed when the writer closes', (t) => {
  const { writer, told, visible } = opened(t);
  writer.apply([insert(2)], true);
  assert.throws(() => writer.apply([insert(3), insert(5)], true), /in order/);
  writer.close();
  assert.deepEqual([visible(), told], [1, []]);
});

const counters = 'last_insert_rowid() || "Changes"()';
for (const [schema, statement] of [
  ['CREATE TABLE u(a)', `INSERT INTO u VALUES(${counters})`],
  ['CREATE TABLE u(a)', 'EXPLAIN INSERT INTO u VALUES(1)'],
  ['CREATE TABLE u(a)', 'WITH replace AS (SELECT 1) UPDATE t SET a = 5'],
  ['CREATE TABLE u(a)', 'WITH replace AS (SELECT 1) SELECT 1'],
  ['CREATE TABLE u(a)', 'INSERT INTO u SELECT * FROM t'],
  ['CREATE TABLE u(a)', 'DELETE FROM u RETURNING a'],
  [`CREATE TABLE u(a DEFAULT (${counters}))`, 'INSERT INTO u DEFAULT VALUES'],
  ['CREATE TABLE u(a PRIMARY KEY) WITHOUT ROWID', 'INSERT INTO u VALUES(1)'],
  ['CREATE TABLE u(a UNIQUE); INSERT INTO u VALUES(1)', 'INSERT OR IGNORE INTO u VALUES(1)'],
  [
    'CREATE TABLE u(a UNIQUE); INSERT INTO u VALUES(1)',
    'INSERT INTO u VALUES(1) ON CONFLICT DO UPDATE SET a = 2',
  ],
  ['CREATE VIRTUAL TABLE u USING fts5(a)', "INSERT INTO u(u) VALUES('optimize')"],
] as const) {
  test(`what ran before it in its transaction does not show in: ${statement}`, (t) => {
    const [together, apart] = [true, false].map((mayGroup) => {
      const { writer } = opened(t);
      assert.doesNotMatch(executed(writer, [schema]), /error/);
      const options = { schemaIndex: 2, small: true };
      writer.apply([commandEntry(3, ['INSERT INTO t(rowid) VALUES(7), (8)'], options)], mayGroup);
      const { outcomes, outcomeChain } = writer.apply([commandEntry(4, [statement], options)]);
      const results = outcomes.map(({ outcome }) => resultsText(decodeOutcome(outcome)));
      return [results, outcomeChain, executed(writer, ['SELECT * FROM u'], { render: 17 })];
    });
    assert.deepEqual(together, apart);
  });
}
