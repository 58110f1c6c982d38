// last_insert_rowid() and changes() in a request whose statements have a transaction each.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { systemClock } from '#io/clock.ts';
import { commandEntry, executed, queried, readerIn, temporaryFolder, writerIn } from './support.ts';

const tables = ['CREATE TABLE parent(id INTEGER PRIMARY KEY)', 'CREATE TABLE seen(id, count)'];
const deferred = 'CREATE TABLE other(a REFERENCES parent DEFERRABLE INITIALLY DEFERRED)';
const look = 'INSERT INTO seen VALUES (last_insert_rowid(), changes())';
const request = [
  look,
  'INSERT INTO parent VALUES (5), (-3), (7)',
  "SELECT 'exchanges'",
  look,
  `UPDATE parent SET id = 1 WHERE 0; ${look}`,
  'INSERT INTO parent VALUES (5)',
  look,
];

const seenIn = (t: TestContext, folder: string): unknown =>
  JSON.parse(queried(readerIn(t, folder), ['SELECT * FROM seen']))[0].values;

const expected = [
  [0, 1],
  [7, 3],
  [2, 0],
  [3, 0],
];

for (const [name, schema] of [
  ['in a batch', tables],
  ['beside a deferred foreign key', [...tables, deferred]],
  [
    'where a full-text index is written besides',
    [
      ...tables,
      'CREATE VIRTUAL TABLE f USING fts5(x)',
      'CREATE TRIGGER r AFTER INSERT ON parent BEGIN INSERT INTO f VALUES (new.id); END',
    ],
  ],
] as const) {
  test(`they are those of the statement before, ${name}`, (t) => {
    const folder = temporaryFolder(t);
    const writer = writerIn(t, folder);
    executed(writer, schema);
    executed(writer, request);
    assert.deepEqual(seenIn(t, folder), expected);
  });
}

test('they are the same wherever the writer is replaced', (t) => {
  const stops = new Set<number>();
  for (let looks = 1; looks < 40; looks += 1) {
    const folder = temporaryFolder(t);
    let left = Number.POSITIVE_INFINITY;
    const monotonicMs = (): number => {
      left -= 1;
      if (left === 0) throw new Error('broken off');
      return 1;
    };
    const first = writerIn(t, folder, { clock: { ...systemClock, monotonicMs } });
    executed(first, [...tables, deferred]);
    const entry = commandEntry(2, request, { schemaIndex: 1, render: 0xff });
    left = looks;
    try {
      first.apply([entry]);
      break;
    } catch {
      first.close();
    }
    const next = writerIn(t, folder);
    stops.add(next.state.statementsDone);
    if (next.state.appliedIndex === 1) next.apply([entry]);
    assert.deepEqual(seenIn(t, folder), expected);
  }
  assert.ok(stops.size >= 7, [...stops].join());
});
