// Statement boundaries in SQL scripts.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { outlineOf, scriptStatementOf, splitScript } from '#db/sql/split-sql.ts';

const textsOf = (sql: string): readonly string[] => splitScript(sql).map(({ text }) => text);

test('a semicolon in a string, quoted name or comment does not end a statement', () => {
  for (const statement of [
    "SELECT 'a;b', 'it''s; ok', ''",
    'SELECT "a;b""c;"',
    'SELECT `a;b``c;`',
    'SELECT [a;b]',
    'SELECT 1 -- one; two\n+ 2',
    'SELECT 1 /* one; two */ + 2',
    "SELECT '--', '/*', \"[\"",
  ]) {
    assert.deepEqual(textsOf(`${statement};SELECT 2;`), [statement, 'SELECT 2'], statement);
  }
});

test('comments, whitespace and empty statements between statements are dropped', () => {
  const sql = '-- head\n;; /* more */ SELECT 1 /* inside */ ;\n\n-- tail\n SELECT 2 -- end';
  assert.deepEqual(textsOf(sql), ['SELECT 1 /* inside */', 'SELECT 2 -- end']);
  assert.deepEqual(textsOf(' -- nothing\n/* at all'), []);
});

test('a trigger ends at its final END, regardless of its body', () => {
  const trigger = `CREATE TEMP TRIGGER x AFTER INSERT ON t BEGIN
    UPDATE t SET a = CASE WHEN b THEN 1 ELSE 2 END;
    SELECT 'END;' /* ;END; */;
  END`;
  assert.deepEqual(textsOf(`${trigger};SELECT 1;`), [trigger, 'SELECT 1']);
  const explained = trigger.replace('CREATE TEMP', 'explain query plan create temporary');
  assert.deepEqual(textsOf(`${explained};SELECT 1`), [explained, 'SELECT 1']);
});

test('a table named trigger is not treated as a trigger', () => {
  assert.equal(
    textsOf('CREATE TABLE trigger_log(a); INSERT INTO trigger_log VALUES(1);').length,
    2,
  );
});

test('Chinook gives the same database whether it is split or run as one text', () => {
  const path = join(import.meta.dirname, '../../data/chinook/Chinook_Sqlite.sql');
  const sql = readFileSync(path, 'utf8');
  const unsplitDb = new Database(':memory:');
  const splitDb = new Database(':memory:');
  try {
    unsplitDb.exec(sql);
    const statements = splitScript(sql);
    assert.ok(statements.length > 50);
    for (const { text } of statements) splitDb.prepare(text).run();
    assert.deepEqual(splitDb.serialize(), unsplitDb.serialize());
    const tables = splitDb
      .prepare<[], { name: string }>("SELECT name FROM sqlite_schema WHERE type = 'table'")
      .all();
    assert.equal(tables.length, 11);
    const rows = tables.map(({ name }) =>
      Number(splitDb.prepare(`SELECT count(*) FROM "${name}"`).pluck().get()),
    );
    assert.equal(
      rows.reduce((sum, count) => sum + count, 0),
      15_607,
    );
  } finally {
    unsplitDb.close();
    splitDb.close();
  }
});

test('the outline of an unfinished statement stays short, so its lines are scanned once', () => {
  for (const [first, line, last] of [
    ['INSERT INTO t VALUES', "(1, 'a;'), -- ;", '(2, 3);'],
    ["SELECT 1; SELECT 'a", "it''s;", "';"],
    ['SELECT 1; /*/', "it's; *", '*/'],
    ['SELECT [', 'a;', '];'],
    ['EXPLAIN QUERY PLAN CREATE TEMPORARY TRIGGER t BEGIN', 'SELECT CASE 1 END;', 'END /* */ ;'],
  ]) {
    let outline = outlineOf(`${first}\n`);
    for (let count = 0; count < 100; count++) {
      outline = outlineOf(`${outline}${line}\n`);
      assert.ok(outline.length > 0 && outline.length < 100, `${first}: ${outline}`);
    }
    assert.equal(outlineOf(`${outline}${last}\n`), '', first);
  }
});

test('a stored definition ends with its first statement', () => {
  const trigger = 'CREATE TRIGGER x DELETE ON t BEGIN /* kept */ SELECT 4\n/ 2; END';
  assert.equal(scriptStatementOf(`${trigger};\n.once file`), `${trigger};\n`);
});
