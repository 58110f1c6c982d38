// SQLite scans sqlite_schema for each CREATE. These tests count the rows that it would visit, and
// check that the ways around that cost leave the same schema.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { CodedError } from '#base/errors.ts';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import { SchemaDb } from '#db/authorizer/schema-database.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { checkSchema } from '#db/snapshot/check-schema.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { effects, executeJson, queryJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

const tableCount = 600;

const tablesSql = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => [
    `CREATE TABLE "T""${at}"(id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE, b, c AS (b) VIRTUAL)`,
    `CREATE INDEX i${at} ON "t""${at}"(b)`,
  ]).flat();

const engine = openEngine(':memory:', { readonly: false });
engine.execute(`CREATE VIRTUAL TABLE ft USING fts5(a); ${tablesSql(tableCount).join(';')};
  CREATE VIEW v AS SELECT a FROM "t""0";
  CREATE TRIGGER copy AFTER INSERT ON "t""1" BEGIN INSERT INTO ft SELECT a FROM v; END`);
const schema = objectsOf(engine);

/** The most rows that sqlite_schema had at a CREATE of a schema-only database. */
const rowsPerCreate = (t: TestContext, work: () => void): number => {
  const exec = Reflect.get(DatabaseSync.prototype, 'exec');
  let rowsMax = 0;
  const spy = t.mock.method(
    DatabaseSync.prototype,
    'exec',
    function (this: DatabaseSync, text: string) {
      if (/^CREATE (?:TABLE|INDEX)/.test(text)) {
        const rows = this.prepare('SELECT count(*) AS count FROM sqlite_schema').get()?.['count'];
        rowsMax = Math.max(rowsMax, Number(rows));
      }
      exec.call(this, text);
    },
  );
  work();
  spy.mock.restore();
  return rowsMax;
};

const authorize = (authorizer: Authorizer, ...texts: string[]) => authorizer.authorize({ texts });

test('the work for each object does not grow with the schema that is loaded or checked', (t) => {
  assert.ok(rowsPerCreate(t, () => new SchemaDb(schema).close()) < 300);
  const refuse = (reason: string) => new CodedError('bad_request', reason);
  assert.ok(rowsPerCreate(t, () => checkSchema(engine, refuse)) < 300);
});

test('a large schema is complete, also after DDL that was undone', (t) => {
  const schemaDb = new SchemaDb(schema);
  const authorizer = new Authorizer(schema);
  t.after(() => [schemaDb.close(), authorizer.close()]);
  const sqlOf = (objects: readonly { name: string; sql: string }[]) =>
    objects.flatMap(({ name, sql }) => (name.startsWith('sqlite_stat') ? [] : sql)).sort();
  assert.deepEqual(sqlOf(schemaDb.objects()), sqlOf(schema));
  assert.ok(schemaDb.isUnique('t"599', ['id']));
  assert.equal(schemaDb.tableOfIndex('sqlite_autoindex_T"7_1'), 'T"7');
  for (const ddl of ['DROP TABLE "t""0"', 'ALTER TABLE "t""1" RENAME TO u', 'DROP INDEX i599']) {
    assert.equal(authorize(authorizer, ddl)[0]?.kind, 'allowed', ddl);
    const [insert] = authorize(authorizer, 'INSERT INTO "t""1"(a) VALUES (1)');
    assert.ok(insert?.kind === 'allowed');
    assert.ok(insert.writes.includes('ft') && insert.reads.includes('T"0'), ddl);
  }
});

test('the copy of the schema for granted views is reported as a load, and is kept', (t) => {
  let loads = 0;
  const loadSchema = <Result>(work: () => Result): Result => {
    loads += 1;
    return work();
  };
  const authorizer = new Authorizer(schema, { loadSchema });
  t.after(() => authorizer.close());
  for (const text of ['SELECT a FROM v', 'SELECT count(*) FROM v']) {
    const [result] = authorizer.authorize({ texts: [text], views: ['v'] });
    assert.deepEqual([result?.kind === 'allowed' && result.views, loads], [['v'], 1]);
  }
});

test('a long series of CREATEs hides no object from the statements among or after them', (t) => {
  const authorizer = new Authorizer(schema);
  t.after(() => authorizer.close());
  const creates = (prefix: string) =>
    Array.from({ length: 200 }, (_, at) => `CREATE TABLE ${prefix}${at}(a)`);
  const results = authorize(
    authorizer,
    ...creates('x'),
    'CREATE TABLE x0(a)',
    ...creates('y'),
    // This one fails only when it runs, after which SQLite loads the schema again.
    'CREATE VIRTUAL TABLE bad USING fts5(a, nonsense = 1)',
    'CREATE TRIGGER late AFTER INSERT ON x0 BEGIN INSERT INTO "t""1"(a) VALUES (1); END',
    ...creates('z'),
    'ALTER TABLE y0 RENAME TO renamed',
    'INSERT INTO x0 SELECT a FROM renamed',
  );
  const failed = results.flatMap((result, at) => (result.kind === 'allowed' ? [] : at));
  assert.deepEqual(failed, [200, 401]);
  const last = results.at(-1);
  assert.ok(last?.kind === 'allowed' && last.writes.includes('ft'));
});

test('an invalid or repeated object of a large schema is named', () => {
  for (const [name, sql] of [
    ['odd', 'CREATE TABLE odd(a) NONSENSE'],
    ['T"0', 'CREATE TABLE "T""0"(a)'],
  ] as const) {
    const schemaDb = new SchemaDb([...schema, { type: 'table', name, sql }]);
    assert.equal(schemaDb.broken?.name, name);
    assert.equal(schemaDb.errorOf('SELECT * FROM "t""599", "t""0"'), undefined);
    schemaDb.close();
  }
});

test('a writer sets up the checks of many tables at once, and SQL cannot tell', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory);
  executeJson(first, tablesSql(100), { transaction: true });
  first.close();
  const exec = t.mock.method(Database.prototype, 'exec');
  const writer = writerIn(t, directory);
  const tooLarge = 'INSERT INTO "t""99"(id) VALUES (9223372036854775807)';
  assert.match(executeJson(writer, [tooLarge]), /rowid_space_exhausted/);
  const results = executeJson(writer, [
    'INSERT INTO "t""0"(id) VALUES (41), (42)',
    'CREATE TEMP TRIGGER own AFTER INSERT ON "t""1" BEGIN SELECT 1; END',
    'INSERT INTO "t""2"(a, b) VALUES (changes(), last_insert_rowid()) RETURNING a, b',
    'ALTER TABLE "t""98" RENAME TO renamed',
    tooLarge.replace('"t""99"', 'renamed'),
  ]);
  assert.match(results, /\[\[2,42\]\].*rowid_space_exhausted/);
  assert.match(executeJson(writer, [tooLarge]), /rowid_space_exhausted/);
  const statements = exec.mock.calls.map(({ arguments: [text] }) => text).join();
  assert.equal(statements.match(/(?:CREATE TEMP|DROP) TRIGGER/g), null);
});

test('a reader reports when SQLite loads a large schema again, so that no read is charged', (t) => {
  const dataDirectory = temporaryDirectory(t);
  const writer = writerIn(t, dataDirectory);
  executeJson(writer, tablesSql(350), { transaction: true });
  const schemaEvents = { loadingSchema: t.mock.fn(), schemaLoaded: t.mock.fn() };
  const reader = openReader({ dataDirectory, schemaEvents, ...effects });
  t.after(() => reader.close());
  const loadsOfRead = (): number => {
    schemaEvents.schemaLoaded.mock.resetCalls();
    queryJson(reader, ['SELECT 1']);
    return schemaEvents.schemaLoaded.mock.callCount();
  };
  assert.ok(loadsOfRead() > 0);
  assert.equal(loadsOfRead(), 0);
  executeJson(writer, ['CREATE TABLE more(a)']);
  // Once before SQLite's first statement would do it unnoticed, and once for the reader's caches.
  assert.equal(loadsOfRead(), 2);
});
