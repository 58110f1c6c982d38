// Regression tests for writes that passed the authorizer, then stopped or diverged replicas.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Writer } from '#db/writer/writer.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import {
  authorizeText,
  commandEntry,
  entryTimeMs,
  execute,
  executeJson,
  queryJson,
  readerIn,
  resultsText,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const setUp = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { foreignKeys: true });
  executeJson(writer, ['CREATE TABLE t(a)', 'CREATE VIRTUAL TABLE f USING fts5(a)']);
  return { writer, reader: readerIn(t, directory) };
};

const withParameter = 'CREATE VIRTUAL TABLE r USING rtree(id, a, b ?)';

test('hostile writes are refused', (t) => {
  const { reader } = setUp(t);
  for (const text of [
    withParameter,
    "INSERT INTO f(f, rank) VALUES ('pgsz', 65536)",
    "INSERT INTO f(f, rank) VALUES ('automerge', 0) UNION ALL SELECT 'crisismerge', 1999",
    "INSERT INTO f(a, f, rank) SELECT *, '1999' FROM (SELECT 1, 'crisismerge')",
    "INSERT INTO \vf(f, rank) VALUES ('crisismerge', 1999)",
    'CREATE TABLE d(a DEFAULT (sqlite_version \v()))',
    'INSERT INTO t SELECT f FROM f',
    'CREATE TABLE u AS SELECT f FROM f',
    "INSERT INTO t SELECT highlight(f, 0, f, '') FROM f('x')",
    "INSERT INTO t SELECT bm25(a) FROM f('x')",
    'UPDATE f SET a = f',
    'CREATE INDEX i ON t(a) WHERE 1 OR RAISE(IGNORE)',
    `CREATE VIRTUAL TABLE r USING rtree(id, x, y, +--\n${'a, +'.repeat(20)}"\nb)--")`,
    'CREATE VIRTUAL TABLE r USING rtree_i32(id, x, CONSTRAINT c)',
    'CREATE VIRTUAL TABLE r USING geopoly(a, CHECK(1))',
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'refused', text);
  }
});

test('similar harmless writes are accepted', (t) => {
  const { reader } = setUp(t);
  for (const text of [
    "INSERT INTO f(f, rank) VALUES ('pgsz', 8192)",
    "INSERT INTO f(f, rowid, a) SELECT 'delete', rowid, * FROM t",
    "INSERT INTO t SELECT highlight(f, 0, '[', a) || bm25(f) FROM f WHERE f MATCH 'x' ORDER BY bm25(f)",
    "UPDATE f SET a = 'y' WHERE f MATCH 'x'",
    'UPDATE f SET a = t.a FROM t WHERE t.rowid = f.rowid',
    "DELETE FROM f WHERE f = 'x'",
    "CREATE TABLE u(a UNIQUE, g AS (json_object('a', a))); CREATE INDEX i ON u(a)",
    "CREATE TABLE u(a DEFAULT (json_array()) UNIQUE, g AS (a ->> 'x') UNIQUE)",
    'CREATE VIRTUAL TABLE r USING rtree(id, -- key\n "x 0", [x 1], +name TEXT /* shown */)',
    "CREATE TABLE u(a, json AS (json_array(a))); CREATE INDEX i ON u(json(a)) WHERE a = 'json'",
    "CREATE TABLE u(a, g AS (json_array(a)), b UNIQUE DEFAULT 'g')",
    'CREATE VIRTUAL TABLE r USING geopoly()',
    "CREATE INDEX i ON t(a ->> 'x') WHERE json_extract(a, '$.y')",
    "DELETE FROM t WHERE rowid IN (SELECT rowid FROM f('x') ORDER BY rank)",
  ]) {
    assert.equal(authorizeText(reader, text).kind, 'allowed', text);
  }
});

test('a parameter that SQLite does not count is an error', (t) => {
  assert.match(executeJson(setUp(t).writer, [[withParameter, 1n]]), /Too many parameter values/);
});

test('an error message is bounded in length', (t) => {
  const table = `CREATE TABLE c(a CONSTRAINT ${'x'.repeat(54_000)} CHECK (a > 0))`;
  assert.match(
    executeJson(setUp(t).writer, [table, 'INSERT INTO c VALUES (0)']),
    /: x{900,1000}\.\.\."/,
  );
});

test('an index that fails as it is written fails its statement', (t) => {
  const { writer } = setUp(t);
  executeJson(writer, ["INSERT INTO f(f, rank) VALUES ('pgsz', 65536), ('crisismerge', 2)"]);
  const insert = ['INSERT INTO f VALUES (?)', 'a '.repeat(70_000)] as const;
  assert.match([1, 2, 3, 4].map(() => executeJson(writer, [insert])).join(), /error/);
  assert.doesNotMatch(executeJson(writer, ['INSERT INTO t VALUES (1)']), /error/);
});

const lastRowid = 2n ** 63n - 1n;

test('an indirectly exhausted counter is not mistaken for a full disk', (t) => {
  const { writer } = setUp(t);
  executeJson(writer, ['CREATE TABLE n(id INTEGER PRIMARY KEY AUTOINCREMENT, u NOT NULL)']);
  const draw = `INSERT OR IGNORE INTO n VALUES (iif(random() > 0, ${lastRowid}, 1), NULL)`;
  executeJson(
    writer,
    Array.from({ length: 40 }, () => draw),
  );
  assert.match(executeJson(writer, ['INSERT INTO n(u) VALUES (1)']), /rowid_space_exhausted/);
});

test('a trigger fired by a foreign key action cannot store the maximum rowid', (t) => {
  const schema = `CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(a REFERENCES p ON UPDATE CASCADE);
    CREATE TRIGGER g AFTER UPDATE ON c BEGIN SELECT RAISE(FAIL, 'x'); END;
    INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)`;
  assert.match(
    executeJson(setUp(t).writer, [schema, `UPDATE p SET id = ${lastRowid}`]),
    /rowid_space_exhausted/,
  );
});

test('a plan does not depend on when a replica first prepared the statement', (t) => {
  const copy = 'INSERT INTO t SELECT c FROM s WHERE a > unixepoch() AND b > 100';
  const [cached, fresh] = [copy, `${copy} `].map((later) => {
    const { writer, reader } = setUp(t);
    executeJson(writer, [
      'CREATE TABLE s(a, b, c); CREATE INDEX sa ON s(a); CREATE INDEX sb ON s(b)',
      `WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 200)
        INSERT INTO s SELECT unixepoch() + i, iif(i > 190, 400 - i, i % 120), i FROM n`,
      'ANALYZE',
    ]);
    executeJson(writer, [copy]);
    executeJson(writer, [later], { timeMs: entryTimeMs + 195_000 });
    return reader.contentHash().digest;
  });
  assert.equal(cached, fresh);
});

test('a statement too long to cache returns the current columns', (t) => {
  const insert = `INSERT INTO t(a) VALUES (1) ${' '.repeat(20_000)} RETURNING *`;
  assert.match(
    executeJson(setUp(t).writer, [insert, 'ALTER TABLE t ADD b', insert]),
    /"columns":\["a","b"\]/,
  );
});

test('the outcomes of a batch are bounded together, but not at the cost of short ones', (t) => {
  const entries = [6e6, 6e6, 6e6, 1].map((bytes, at) =>
    commandEntry(2 + at, [`INSERT INTO t VALUES (1) RETURNING hex(zeroblob(${bytes}))`], {
      schemaIndex: 1,
    }),
  );
  assert.deepEqual(
    setUp(t)
      .writer.apply(entries)
      .outcomes.map(({ index }) => index),
    [2, 3, 5],
  );
});

test('a retry of a write that failed with a long error does not report success', (t) => {
  const { writer } = setUp(t);
  const send = () => execute(writer, [`INSERT INTO ${'n'.repeat(200)} VALUES (1)`], { key: 'k' });
  send();
  const retry = send();
  assert.ok(retry.kind === 'repeated' && !retry.lost && retry.error.includes('failed'));
});

test('OR IGNORE does not bypass the rowid limit of an R-tree', (t) => {
  const { writer, reader } = setUp(t);
  executeJson(writer, [
    'CREATE VIRTUAL TABLE r USING rtree(id, x, y)',
    'CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT OR IGNORE INTO r VALUES(new.a, 1, 2); END',
  ]);
  // An ordinary table briefly has the same name and statement text as the R-tree.
  const ordinary = 'CREATE TABLE "r_rowid"(rowid INTEGER PRIMARY KEY,nodeno)';
  executeJson(writer, ['DROP TABLE r', ordinary, 'SELECT json(0, 0)'], { transaction: true });
  const last = '9223372036854775807';
  const texts = [`INSERT OR IGNORE INTO r VALUES(${last}, 1, 2)`, `INSERT INTO t VALUES(${last})`];
  for (const text of texts) {
    for (const transaction of [false, true]) {
      assert.match(executeJson(writer, [text], { transaction }), /rowid_space_exhausted/);
    }
  }
  assert.doesNotMatch(executeJson(writer, ['INSERT INTO t VALUES(7)']), /error/);
  assert.match(queryJson(reader, ['SELECT id FROM r']), /\[\[7\]\]/);
});

/** Applies `DROP TABLE p` as an entry of 1.5, where it could cascade. Returns the results. */
const replayDrop = (writer: Writer, transaction = false): string => {
  const { appliedIndex, schemaIndex } = writer.state;
  const entry = commandEntry(appliedIndex + 1, ['DROP TABLE p'], { schemaIndex, transaction });
  const digest = Buffer.alloc(8);
  const execution = { digest, cpuMs: 0, foreignKeys: true, failures: [], stored: undefined };
  const data = encodeProposal({ ...decodeProposal(entry.data), execution });
  return resultsText(writer.apply([{ ...entry, data }]).outcomes[0]?.outcome ?? assert.fail());
};

test('a DROP whose cascade leaves an R-tree open fails without stopping the writer', (t) => {
  const { writer } = setUp(t);
  executeJson(writer, [
    'CREATE VIRTUAL TABLE r USING rtree(id, x, y)',
    'CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)',
    `CREATE TRIGGER g AFTER DELETE ON c BEGIN
      INSERT INTO r VALUES(NULL, 1, 2); SELECT count(*) FROM r; END`,
    'INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)',
  ]);
  assert.equal(replayDrop(writer), '[{"error":"database table is locked"}]');
  assert.equal(executeJson(writer, ['DELETE FROM c']), '[{"rows_affected":1}]');
});

test('a cascading DROP does not bypass the rowid limit of a full-text index', (t) => {
  const { writer } = setUp(t);
  executeJson(writer, [
    'CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE)',
    `CREATE TRIGGER g AFTER DELETE ON c BEGIN
      INSERT OR IGNORE INTO f(rowid, a) VALUES(9223372036854775807, 'x'); END`,
    'INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)',
  ]);
  for (const transaction of [false, true]) {
    assert.match(replayDrop(writer, transaction), /rowid_space_exhausted/);
  }
  assert.match(executeJson(writer, ["INSERT INTO f VALUES('y')"]), /"last_insert_id":1,/);
  assert.match(executeJson(writer, ['INSERT INTO p VALUES(9223372036854775807)']), /rowid_space/);
});
