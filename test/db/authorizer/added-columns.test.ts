// ADD COLUMN makes SQLite check existing rows if the table is STRICT or the column has a CHECK.
// Django, Rails and SQLAlchemy use such checks for JSON, enumerations and booleans.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  authorizeText,
  executeJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const statements = [
  'ALTER TABLE "t" ADD COLUMN "data" text NULL CHECK ((JSON_VALID("data") OR "data" IS NULL))',
  'ALTER TABLE t ADD COLUMN flag BOOLEAN CHECK (flag IN (0, 1))',
  'ALTER TABLE strict ADD COLUMN n INTEGER',
  'ALTER TABLE strict ADD COLUMN twice INTEGER NOT NULL AS (2 * id)',
];

test('ADD COLUMN works with CHECK and STRICT, and fails if a row violates the check', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE t(id INTEGER PRIMARY KEY)',
    'CREATE TABLE strict(id INTEGER PRIMARY KEY) STRICT',
    'INSERT INTO t VALUES(1)',
  ]);
  const reader = readerIn(t, directory);
  for (const text of statements) {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'allowed', JSON.stringify(result));
    assert.equal(executeJson(writer, [text]), '[{}]');
  }
  const violation = executeJson(writer, ['ALTER TABLE t ADD COLUMN c DEFAULT 1 CHECK (c > 1)']);
  assert.match(violation, /CHECK constraint failed/);
});
