// Names that could stop writers, make replicas differ or invalidate snapshots.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import {
  authorizeText,
  executeJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const setUp = (t: TestContext, schema: string) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  assert.doesNotMatch(executeJson(writer, [schema]), /error/);
  return { writer, reader: readerIn(t, directory) };
};

test('a trigger named after a table is authorized with the writes that fire it', (t) => {
  const { reader } = setUp(
    t,
    `CREATE TABLE t(a INTEGER PRIMARY KEY AUTOINCREMENT);
    CREATE TRIGGER t AFTER DELETE ON t BEGIN UPDATE sqlite_sequence SET seq = 9; END`,
  );
  assert.equal(authorizeText(reader, 'DELETE FROM t').kind, 'refused');
  assert.equal(authorizeText(reader, 'DROP TRIGGER t').kind, 'allowed');
});

const cases = [
  ['refused', 'ALTER TABLE t ADD "true" DEFAULT 0'],
  ['refused', "ALTER TABLE t RENAME a TO 'FALSE'"],
  ['allowed', 'ALTER TABLE t ADD COLUMN b DEFAULT true'],
  ['refused', 'ALTER TABLE f RENAME TO a'],
  ['refused', 'ALTER TABLE f RENAME TO rank'],
  ['refused', 'ALTER TABLE f RENAME TO "É"'],
  ['allowed', 'ALTER TABLE f RENAME TO "Ö"'],
  ['refused', 'ALTER TABLE f RENAME TO _Stockade'],
  ['refused', 'CREATE VIRTUAL TABLE _stockade USING fts5(a)'],
  ['refused', 'CREATE TABLE u AS SELECT * FROM (SELECT 1 a, 1 a, 1 a, 1 a, 1 a, 1 a)'],
  ['refused', 'CREATE TABLE u AS SELECT g.* FROM t z, (t a, t b, t c, t d, t e, t f, t g)'],
] as const;

for (const [kind, text] of cases) {
  test(`${kind}: ${text}`, (t) => {
    const { reader } = setUp(t, 'CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a, É)');
    assert.equal(authorizeText(reader, text).kind, kind);
    assert.equal(authorizeText(reader, 'SELECT a FROM f').kind, 'allowed');
  });
}

test('a view named like a shadow table does not disable the rowid limit', (t) => {
  const schema =
    'CREATE VIEW f_docsize AS SELECT 1; CREATE VIRTUAL TABLE f USING fts5(a, columnsize=0)';
  const insert = 'INSERT INTO f(rowid) VALUES(9223372036854775807)';
  assert.match(executeJson(setUp(t, schema).writer, [insert]), /rowid_space_exhausted/);
});

test('a snapshot may contain a view whose tables now share a column name', (t) => {
  const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  t.after(() => engine.close());
  engine.execute(`CREATE TABLE t(a); CREATE TABLE u(b); CREATE VIEW v AS SELECT * FROM t, u;
    ALTER TABLE t ADD b`);
  assert.deepEqual(
    checkSchema(engine, (reason) => new CodedError('bad_request', reason), true),
    ['view v'],
  );
});
