// Writes that released versions accept, and a later SQLite refuses. Logs and archives may hold
// them, and must replay as they ran, so a failure here rules out that update of better-sqlite3.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Replicas } from '../fuzz/replicas.ts';

// SQLite 3.55 refuses the rename, and the insert would then fail too.
test('a column that the NATURAL JOIN of a view uses can be renamed, as in 1.7', (t) => {
  const db = new Replicas(t);
  for (const text of [
    'CREATE TABLE a(id, x)',
    'CREATE TABLE b(id, y)',
    'CREATE VIEW v AS SELECT x, y FROM a NATURAL JOIN b',
    'ALTER TABLE a RENAME COLUMN id TO k',
    'INSERT INTO a(k, x) VALUES (1, 2)',
  ])
    assert.doesNotMatch(db.send([text]), /error|refused/, text);
  assert.match(db.dump(), /INSERT INTO "a".*1, ?2\)/);
});
