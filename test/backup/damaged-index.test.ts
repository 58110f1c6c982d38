// Verification, loads and content checks agree about an index that does not match its table.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import Database from 'better-sqlite3';
import { restoreTarget } from '#backup/restore/replay.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { findDamagedTables } from '#db/reader/damaged-tables.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { flipBit } from '#test/db/flip-bit.ts';
import { fileOf } from '#test/db/load/support.ts';
import { effects, temporaryDirectory } from '#test/db/support.ts';
import { ArchivedDatabase, refusal, startSqlite } from './support.ts';

const schema = [
  'CREATE TABLE t (a)',
  'CREATE UNIQUE INDEX i ON t (a)',
  "INSERT INTO t VALUES ('key 0'), ('key 1'), ('key 4')",
];

/** Returns the rebuilt tables, and the keys in the new index. */
const convert = (t: TestContext, from: string, isOwn = false) => {
  const to = join(temporaryDirectory(t), 'converted.sqlite');
  const { rebuiltTables } = convertFile(from, to, systemFiles, isOwn);
  const database = new Database(to);
  t.after(() => database.close());
  assert.equal(database.pragma('integrity_check', { simple: true }), 'ok');
  return [rebuiltTables, database.prepare('SELECT a FROM t INDEXED BY i').pluck().all()];
};

/** Damages a live database, backs it up, and verifies that backup. */
const verifyDamaged = async (t: TestContext, object: string, text: string) => {
  const database = new ArchivedDatabase(t, schema);
  const { directory, store } = database;
  assert.deepEqual(findDamagedTables(directory, systemFiles), []);
  flipBit(currentDatabaseFiles(directory, systemFiles).database, object, text);
  assert.deepEqual(findDamagedTables(directory, systemFiles), ['t']);
  await database.take();
  const path = join(temporaryDirectory(t), 'restored.sqlite');
  const options = { store, identities: [], path, effects, startSqlite, triesLoad: true };
  const catalog = await readCatalog(store);
  return { path, ...(await restoreTarget(catalog, {}, { ...options, onProgress: () => {} })) };
};

test('a backup with a flipped bit in an index is verified, and loads with a new index', async (t) => {
  const { path, rebuiltTables } = await verifyDamaged(t, 'i', 'key 4');
  assert.deepEqual(rebuiltTables, ['t']);
  assert.deepEqual(convert(t, path), [['t'], ['key 0', 'key 1', 'key 4']]);
});

test('a backup whose index cannot be rebuilt fails verification, as its load would', (t) =>
  assert.rejects(verifyDamaged(t, 't', 'key 1'), refusal('backup_invalid', /would fail.*UNIQUE/)));

test('a load rebuilds an index that lacks entries', (t) => {
  const path = fileOf(t, (database) => {
    database.exec(`CREATE TABLE t (a); INSERT INTO t VALUES (1), (2);
      CREATE INDEX i ON t (a) WHERE a = 1; PRAGMA writable_schema = ON;
      UPDATE sqlite_schema SET sql = 'CREATE INDEX i ON t (a)' WHERE name = 'i'`);
  });
  assert.deepEqual(convert(t, path), [['t'], [1, 2]]);
});

test('a load of SQL text does not replicate the damage of the node that runs it', (t) => {
  const path = fileOf(t, schema.join(';'));
  flipBit(path, 't', 'key 4');
  assert.throws(() => convert(t, path, true), refusal('bad_request', /damaged/));
});

test("an index on the writer's own math functions is not taken for damaged", (t) => {
  const { directory } = new ArchivedDatabase(t, [
    'CREATE TABLE t (a)',
    'CREATE INDEX i ON t (sin(a), exp(a / 100.0), pow(a, 1.7), ln(a))',
    'WITH RECURSIVE n(a) AS (SELECT 1 UNION ALL SELECT a + 1 FROM n LIMIT 2000) INSERT INTO t SELECT a FROM n',
  ]);
  assert.deepEqual(findDamagedTables(directory, systemFiles), []);
});

test('a database with every kind of object is not taken for damaged', (t) => {
  assert.deepEqual(findDamagedTables(new ArchivedDatabase(t).directory, systemFiles), []);
});

test('a backup of a node that has diverged since is succeeded, once', async (t) => {
  const database = new ArchivedDatabase(t, schema);
  const take = async (node: string, name: string, index: number) => {
    database.advanceClock(1000);
    return (await database.take({ node, diverged: [{ name, index }] })).result.kind;
  };
  const { index } = database;
  assert.equal(await take('n1', 'n3', index), 'stored');
  assert.equal(await take('n2', 'n3', index), 'unchanged');
  assert.equal(await take('n2', 'n1', index - 1), 'unchanged');
  assert.equal(await take('n2', 'n1', index), 'stored');
  assert.equal(await take('n2', 'n1', index), 'unchanged');
});
