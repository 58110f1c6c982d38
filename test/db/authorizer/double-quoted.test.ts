// The doubleQuotedStrings option: which tokens become strings and which remain identifiers.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { singleQuotedSchema } from '#db/authorizer/double-quoted.ts';
import type { Reader } from '#db/reader/sqlite-reader.ts';
import type { Writer } from '#db/writer/writer.ts';
import type { AuthorizationResult, DoubleQuotedStrings } from '#protocol/authorization.ts';
import { executeJson, readerIn, temporaryDirectory, writerIn } from '#test/db/support.ts';

const setUp = (t: TestContext): { readonly reader: Reader; readonly writer: Writer } => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a, b)', 'CREATE TABLE u(x)', 'CREATE TABLE _mine(a)']);
  return { writer, reader: readerIn(t, directory) };
};

const authorize = (
  reader: Reader,
  text: string,
  doubleQuotedStrings: DoubleQuotedStrings = true,
): AuthorizationResult => {
  const [authorization] = reader.authorize({ texts: [text], doubleQuotedStrings }).authorizations;
  assert.ok(authorization);
  return authorization;
};

const strings: readonly (readonly [text: string, instead: string])[] = [
  ['INSERT INTO t VALUES("hello", 1)', "INSERT INTO t VALUES('hello', 1)"],
  ['INSERT INTO t("a") VALUES("it\'s")', "INSERT INTO t(\"a\") VALUES('it''s')"],
  ['SELECT * FROM t WHERE a = "te""xt"', "SELECT * FROM t WHERE a = 'te\"xt'"],
  ['UPDATE t SET a = "x" WHERE "b" = "y"', "UPDATE t SET a = 'x' WHERE \"b\" = 'y'"],
  ['SELECT "zz", "zz" FROM t', "SELECT 'zz', 'zz' FROM t"],
  ['SELECT a, "x" AS "x" FROM t', 'SELECT a, \'x\' AS "x" FROM t'],
  // The same word is a string in one place and a column in another.
  ['SELECT "x", (SELECT "x" FROM u) FROM t', 'SELECT \'x\', (SELECT "x" FROM u) FROM t'],
  ['DELETE FROM t WHERE a = ""', "DELETE FROM t WHERE a = ''"],
  ['INSERT INTO t VALUES(?, "é;--")', "INSERT INTO t VALUES(?, 'é;--')"],
  ['SELECT 1; SELECT "q"; SELECT "a" FROM t', 'SELECT 1; SELECT \'q\'; SELECT "a" FROM t'],
  ['INSERT INTO t VALUES("a", 1) RETURNING "zz"', "INSERT INTO t VALUES('a', 1) RETURNING 'zz'"],
  [
    'SELECT name FROM sqlite_master WHERE type="table"',
    "SELECT name FROM sqlite_master WHERE type='table'",
  ],
  ['SELECT a FROM t WHERE a LIKE "%x%"', "SELECT a FROM t WHERE a LIKE '%x%'"],
  ['CREATE TABLE n("a" CHECK ("a" <> "y"))', `CREATE TABLE n("a" CHECK ("a" <> 'y'))`],
  ['CREATE INDEX i ON t("a") WHERE b = "y"', `CREATE INDEX i ON t("a") WHERE b = 'y'`],
  [
    `INSERT INTO u VALUES ${'("x"), '.repeat(3)}("y") RETURNING "x"`,
    `INSERT INTO u VALUES ${"('x'), ".repeat(3)}('y') RETURNING "x"`,
  ],
];

for (const [text, instead] of strings) {
  test(`${text} is rewritten to ${instead}`, (t) => {
    const { reader } = setUp(t);
    const result = authorize(reader, text);
    assert.ok(result.kind === 'allowed', JSON.stringify(result));
    assert.equal(result.instead, instead);
    // The logged text does not depend on the option.
    assert.equal(authorize(reader, instead, false).kind, 'allowed');
    assert.equal(authorize(reader, text, false).kind, 'error');
  });
}

const errors = [
  'SELECT t."zz" FROM t',
  'SELECT [zz] FROM t',
  'SELECT `zz` FROM t',
  'SELECT zz FROM t',
  'UPDATE t SET "zz" = 1',
  'SELECT * FROM "zz"',
  'SELECT "zz"(1)',
];

for (const text of errors) {
  test(`the option does not change the error for: ${text.slice(0, 80)}`, (t) => {
    const { reader } = setUp(t);
    const result = authorize(reader, text);
    assert.deepEqual(result, authorize(reader, text, false));
    assert.equal(result.kind, 'error');
  });
}

test('valid texts are not rewritten', (t) => {
  const { reader } = setUp(t);
  for (const text of ['SELECT "a" FROM t', "SELECT 'x'", 'SELECT a AS "zz" FROM t ORDER BY "zz"']) {
    const result = authorize(reader, text);
    assert.ok(result.kind === 'allowed');
    assert.equal(result.instead, undefined);
  }
});

test('rewriting does not bypass authorization', (t) => {
  const { reader } = setUp(t);
  for (const text of [
    'SELECT "x" FROM _stockade_meta',
    'SELECT "x", load_extension("y")',
    'INSERT INTO t VALUES("x", sqlite_version())',
    'SELECT "_stockade_meta"',
  ]) {
    assert.notEqual(authorize(reader, text).kind, 'allowed', text);
  }
});

test('strings in views, triggers and added columns are stored with single quotes', (t) => {
  const { reader } = setUp(t);
  for (const text of [
    'CREATE VIEW IF NOT EXISTS v AS SELECT "a", "text" FROM "t" WHERE "b" = "text"',
    'CREATE TEMP VIEW v AS SELECT "a" FROM t WHERE b = "text"',
    'CREATE TRIGGER g AFTER INSERT ON t BEGIN UPDATE u SET "x" = "x" || "text"; END',
    'ALTER TABLE t ADD COLUMN "c" CHECK ("c" IN ("text", "a"))',
  ]) {
    const result = authorize(reader, text);
    assert.ok(result.kind === 'allowed', JSON.stringify(result));
    assert.equal(result.instead, text.replaceAll('"text"', "'text'"));
  }
});

test('an unrelated error is reported instead of the double-quoted string', (t) => {
  const result = authorize(setUp(t).reader, 'SELECT "x" FROM t WHERE nope = 1');
  assert.equal(result.kind === 'error' && result.message, 'no such column: nope');
});

test('a stored schema gets single quotes, even beside an invalid view', () => {
  const schema = [
    { type: 'table', name: 't', sql: 'CREATE TABLE t("a" CHECK ("a" <> "text"))' },
    { type: 'view', name: 'v', sql: 'CREATE VIEW v AS SELECT "a", "text" FROM t' },
  ];
  const invalid = { type: 'view', name: 'w', sql: 'CREATE VIEW w AS SELECT "a" FROM gone' };
  assert.deepEqual(
    singleQuotedSchema([invalid, ...schema]),
    schema.map((object) => ({ ...object, sql: object.sql.replace('"text"', "'text'") })),
  );
});

test('by default only the rows of an INSERT have strings', (t) => {
  const { reader } = setUp(t);
  // Each "s" is a string, and each "zz" an error.
  for (const text of [
    'INSERT INTO "t"("a", "b") VALUES ("s", upper("s") || "s"), ((SELECT "x" FROM u), "s")',
    'WITH c(x) AS (VALUES (1)) REPLACE INTO t VALUES ("s" IN "c", "s" IN ("s")) RETURNING "a"',
    'CREATE TRIGGER g AFTER DELETE ON t BEGIN INSERT INTO u VALUES ("s"); SELECT "x" FROM u; END',
  ]) {
    const result = authorize(reader, text, 'in-rows');
    assert.equal(result.kind === 'allowed' && result.instead, text.replaceAll('"s"', "'s'"));
  }
  for (const text of [
    'INSERT INTO t VALUES ("s", (SELECT max("zz") FROM u))',
    'INSERT INTO t VALUES ("s", 1) RETURNING ("zz")',
    'INSERT INTO t(rowid, a) VALUES (1, "s") ON CONFLICT DO UPDATE SET (a, b) = ("zz", 1)',
    'INSERT INTO t VALUES ("s", 1) UNION SELECT ("zz"), 1 FROM u',
    'INSERT INTO t SELECT "zz", 1 FROM u',
    'UPDATE t SET a = "zz"',
    'CREATE INDEX i ON t("zz")',
    'CREATE TABLE n(a CHECK ("zz" > 0))',
  ]) {
    const result = authorize(reader, text, 'in-rows');
    assert.match(result.kind === 'error' ? result.message : '', /no such column: "zz"/, text);
  }
});
