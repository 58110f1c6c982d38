// A user with only the permission execute can write, but cannot learn what a table holds.
import assert from 'node:assert/strict';
import { after, type TestContext, test } from 'node:test';
import { openTestApiServer } from '#test/http/test-api-server.ts';

const server = await openTestApiServer({ after } as unknown as TestContext, { foreignKeys: true });
const post = (user: string, sql: string, path = '/db/execute') =>
  server.send('POST', path, { user, body: JSON.stringify([sql]) });

const created = await post(
  'admin',
  `CREATE TABLE person(id INTEGER PRIMARY KEY AUTOINCREMENT, name UNIQUE, age CHECK (age > 0));
  CREATE TABLE copy(id INTEGER PRIMARY KEY, name UNIQUE, age CHECK (age > 0));
  CREATE TABLE reading(person REFERENCES person ON DELETE CASCADE, value); CREATE TABLE audit(a);
  CREATE VIEW names AS SELECT name FROM person; CREATE VIRTUAL TABLE search USING fts5(a);
  CREATE TRIGGER audit AFTER INSERT ON reading BEGIN INSERT INTO audit SELECT new.value FROM names; END;
  CREATE TRIGGER added INSTEAD OF INSERT ON names BEGIN INSERT INTO person(name) VALUES (new.name); END;
  CREATE TRIGGER removed INSTEAD OF DELETE ON names BEGIN SELECT 1; END;
  INSERT INTO person VALUES (1, 'ada', 36)`,
);
assert.doesNotMatch(created.text, /error/);

test('reading a column or changing the schema needs query', async () => {
  for (const sql of [
    'UPDATE person SET id = id RETURNING *',
    'UPDATE person SET age = 1 RETURNING name',
    'UPDATE person SET age = age + 1',
    'UPDATE person SET age = 1 FROM reading',
    'DELETE FROM person RETURNING rowid',
    "DELETE FROM person WHERE name LIKE 'a%'",
    "DELETE FROM names WHERE name = 'ada'",
    "DELETE FROM search WHERE search MATCH 'a'",
    "INSERT INTO person(name) VALUES ('bob') RETURNING id",
    'INSERT INTO copy SELECT * FROM person',
    'INSERT INTO audit SELECT count(*) FROM names',
    "INSERT INTO audit VALUES ('ada' IN names)",
    "INSERT INTO audit SELECT 1 FROM (SELECT 'ada' AS name) NATURAL JOIN 'person'",
    'INSERT INTO audit SELECT sql FROM sqlite_schema',
    'UPDATE person SET age = (WITH audit AS (SELECT json(name) AS a) SELECT a FROM audit)',
    "INSERT INTO person(id) VALUES (1) ON CONFLICT(id) DO UPDATE SET age = 1 WHERE name < 'b'",
    'INSERT INTO person(id) VALUES (1) ON CONFLICT(id) DO UPDATE SET age = id ON CONFLICT DO NOTHING',
    'INSERT INTO person(id) VALUES (1) ON CONFLICT(id) DO UPDATE SET age = 2 RETURNING name',
    'INSERT INTO audit VALUES (1); SELECT json(name) FROM person',
    'UPDATE person SET age = age; SELECT nothing_of_the_kind',
    'CREATE TABLE stolen AS SELECT 1',
    'CREATE TRIGGER leak AFTER INSERT ON audit BEGIN SELECT json(name) FROM person; END',
    'CREATE INDEX leak ON person(json(name))',
    "CREATE VIRTUAL TABLE leak USING fts5(name, content='person')",
    'ALTER TABLE person ADD leak CHECK (json(name))',
    'DROP TABLE copy',
    'PRAGMA user_version = 1',
  ]) {
    for (const path of ['/db/execute', '/db/execute?queue&wait']) {
      const { status, text } = await post('only-execute', sql, path);
      assert.equal(status, 403, `${sql}: ${text}`);
      assert.match(text, /lacks the permission query/);
    }
  }
  assert.match((await post('reader-writer', 'UPDATE person SET id = id RETURNING *')).text, /ada/);
});

test('a write that reads nothing works, with its triggers and keys', async () => {
  for (const sql of [
    'INSERT INTO reading VALUES (1, 20.5)',
    'WITH n(a) AS (VALUES (1)) INSERT INTO reading SELECT a, a FROM n',
    "INSERT INTO reading SELECT 1, value FROM json_each('[1, 2]') RETURNING 'ok'",
    "INSERT INTO names VALUES ('eve')",
    "INSERT INTO search VALUES ('text')",
    "REPLACE INTO copy VALUES (1, 'a', 1)",
    `INSERT INTO person VALUES (1, 'ada', 37) ON CONFLICT(name) DO NOTHING
      ON CONFLICT(id) DO UPDATE SET age = excluded.age WHERE excluded.age > 0`,
    'UPDATE person SET age = 5',
    'BEGIN; DELETE FROM person; COMMIT',
    'CREATE TABLE IF NOT EXISTS sample(a, b AS (a + 1)); INSERT INTO sample VALUES (1)',
    'SELECT 1',
    '-- nothing',
  ])
    assert.doesNotMatch((await post('only-execute', sql)).text, /"error"/, sql);
  const counts = 'SELECT (SELECT count(*) FROM audit), (SELECT count(*) FROM reading)';
  assert.match((await post('admin', counts, '/db/query')).text, /\[\[4,0\]\]/);
});
