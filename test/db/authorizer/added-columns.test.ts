// ALTER TABLE ADD COLUMN where SQLite looks through the rows that are there: in a STRICT table, or
// with a CHECK, as Django, Rails and SQLAlchemy write them for JSON, enumerations and booleans.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { executed, readerIn, temporaryDirectory, authorization, writerIn } from '#test/db/support.ts';

const added = [
  'ALTER TABLE "t" ADD COLUMN "data" text NULL CHECK ((JSON_VALID("data") OR "data" IS NULL))',
  'ALTER TABLE t ADD COLUMN flag BOOLEAN CHECK (flag IN (0, 1))',
  'ALTER TABLE strict ADD COLUMN n INTEGER',
  'ALTER TABLE strict ADD COLUMN twice INTEGER NOT NULL AS (2 * id)',
];

test('a column with a CHECK, or of a STRICT table, can be added; a row that breaks it is an error', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executed(writer, [
    'CREATE TABLE t(id INTEGER PRIMARY KEY)',
    'CREATE TABLE strict(id INTEGER PRIMARY KEY) STRICT',
    'INSERT INTO t VALUES(1)',
  ]);
  const reader = readerIn(t, directory);
  for (const text of added) {
    const found = authorization(reader, text);
    assert.ok(found.kind === 'allowed', JSON.stringify(found));
    assert.equal(executed(writer, [text]), '[{}]');
  }
  const broken = executed(writer, ['ALTER TABLE t ADD COLUMN c DEFAULT 1 CHECK (c > 1)']);
  assert.match(broken, /CHECK constraint failed/);
});
