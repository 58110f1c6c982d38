// Interactive transactions hold the leader's writer and commit as one entry.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { idempotencyRetentionMs, payloadBytesMax } from '#base/limits.ts';
import { contentIn } from '../invariance/database-content.ts';
import { interactiveOf, ManualClock } from '../support.ts';
import { petsSchema, Replicas, rebuildOwner } from './support.ts';

const table = 'CREATE TABLE t(a UNIQUE)';
const insert = (value: number | string): string => `INSERT INTO t VALUES (${value})`;
const atomic = { transaction: true };

test('followers store what the client saw, although its reads are not replicated', (t) => {
  const db = new Replicas(t, table);
  const before = contentIn(db.directory);
  db.begin();
  for (const value of [
    'random() % 1000000',
    'hex(randomblob(4))',
    "datetime('now')",
    'changes() + last_insert_rowid()',
  ]) {
    db.step(['SELECT random()', 'EXPLAIN DELETE FROM t', "SELECT json('x')"]);
    assert.equal(db.step([insert(value)]).failed, false);
  }
  const { values } = JSON.parse(db.step(['SELECT a FROM t ORDER BY rowid']).text);
  assert.deepEqual(values.slice(2), [['2026-01-02 03:04:05'], [4]]);
  assert.match(
    db.step(["SELECT name FROM sqlite_schema WHERE type = 'table'"]).text,
    /\[\["t"\]\]/,
  );
  assert.equal(contentIn(db.directory), before);
  assert.equal(db.finish(), '[]');
  assert.deepEqual(db.rows('SELECT a FROM t ORDER BY rowid'), values);
});

test('a failed atomic step is undone with its savepoint statements, and the rest commits', (t) => {
  const db = new Replicas(t, table);
  db.begin();
  db.step([insert(1), 'SAVEPOINT a', insert(2)], atomic);
  const failed = db.step(['RELEASE a', 'CREATE TABLE u(a)', insert(3), "SELECT json('x')"], atomic);
  assert.deepEqual([failed.failed, failed.schemaPrefix], [true, []]);
  assert.deepEqual(db.step(['ROLLBACK TO a', insert(4), insert(1)], atomic).schemaPrefix, []);
  db.step([insert(5), insert(1), insert(6)]);
  for (const text of ['COMMIT', 'ROLLBACK', 'BEGIN']) assert.ok(db.step([text]).failed, text);
  db.finish();
  assert.equal(db.leader.state.schemaIndex, 1);
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1], [5], [6]]);
});

test('a migration turns foreign keys off after other steps, and changes the schema', (t) => {
  const db = new Replicas(t, petsSchema);
  db.begin();
  for (const text of [
    'INSERT INTO history VALUES (1)',
    'PRAGMA foreign_keys=OFF',
    ...rebuildOwner,
  ]) {
    assert.equal(db.step([text], atomic).failed, false);
  }
  db.finish();
  assert.equal(db.leader.state.schemaIndex, 2);
  assert.deepEqual(db.rows('SELECT count(*) FROM pet, history'), [[2]]);
  db.begin(2);
  db.step(['DELETE FROM owner', 'PRAGMA foreign_keys=OFF']);
  assert.equal(db.tryStep(['DROP TABLE owner']).kind, 'refused');
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
});

test('OR ROLLBACK ends the transaction, and no later step runs by itself', (t) => {
  const db = new Replicas(t, table);
  db.begin();
  const { rolledBack, text } = db.step([
    insert(1),
    'INSERT OR ROLLBACK INTO t VALUES (1)',
    insert(2),
  ]);
  assert.ok(rolledBack);
  assert.match(text, /UNIQUE constraint failed: t.a"\}$/);
  assert.equal(db.tryStep([insert(3)]).kind, 'refused');
  assert.deepEqual(db.rows('SELECT a FROM t'), []);
});

test('a violated deferred key fails the commit, which changes nothing', (t) => {
  const db = new Replicas(t, petsSchema);
  db.begin();
  assert.equal(
    db.step(['PRAGMA defer_foreign_keys=ON', 'INSERT INTO pet VALUES (3, 9)']).failed,
    false,
  );
  assert.equal(db.finish(), '[] error: FOREIGN KEY constraint failed');
  assert.deepEqual(db.rows('SELECT count(*) FROM pet'), [[2]]);
});

test('a stale step is not run, and a transaction beyond one entry is rolled back', (t) => {
  const db = new Replicas(t, table);
  db.begin();
  assert.deepEqual(db.tryStep([insert(1)], { schemaIndex: 0 }), { kind: 'stale', schemaIndex: 1 });
  const large = [insert('length(?)'), Buffer.alloc(payloadBytesMax / 2)] as const;
  db.step([large]);
  assert.equal(db.tryStep([large]).kind, 'refused');
  assert.deepEqual(db.rows('SELECT a FROM t'), []);
});

test('a commit with a used idempotency key changes nothing', (t) => {
  const db = new Replicas(t, table);
  const idempotency = { key: 'k', digest: Buffer.alloc(32), render: 1 };
  const outcomes = [1, 2].map((number) => {
    db.begin(number);
    db.step([insert(number)]);
    return db.finish({ idempotency });
  });
  assert.deepEqual(outcomes, ['[]', 'repeated']);
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1]]);
});

test('the commit status of a transaction is available to its user for an hour', (t) => {
  const clock = new ManualClock();
  const db = new Replicas(t, table, true, { clock });
  // The ID of transaction N says that it began after entry N.
  const statusOf = (number: number, user = 'ada'): string =>
    db.send([], { interactive: interactiveOf(number), user, schemaIndex: 0 });
  db.begin(1);
  db.finish();
  assert.deepEqual(
    [statusOf(1), statusOf(1, 'eve'), statusOf(2), statusOf(2)],
    ['repeated', 'conflict', 'conflict', 'conflict'],
  );
  clock.advance(idempotencyRetentionMs + 1);
  db.begin(3);
  db.finish();
  assert.throws(() => statusOf(1), /too old to tell/);
  assert.deepEqual([statusOf(2), statusOf(3)], ['conflict', 'repeated']);
});
