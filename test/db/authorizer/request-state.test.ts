// The authorizer follows what earlier statements of a request have done to its connection.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Authorizer } from '#db/authorizer/authorizer.ts';
import type { AuthorizationOptions } from '#protocol/authorization.ts';

const schema = [
  'CREATE TABLE parent (id INTEGER PRIMARY KEY)',
  'CREATE TABLE child (id INTEGER PRIMARY KEY REFERENCES parent ON DELETE CASCADE)',
  'CREATE TABLE sink (a)',
  // Any statement that fires it must be refused.
  'CREATE TRIGGER trap AFTER DELETE ON child BEGIN INSERT INTO sink SELECT rootpage FROM sqlite_schema; END',
].map((sql) => {
  const [, type = '', name = ''] = sql.toLowerCase().split(' ');
  return { type, name, sql };
});

const authorizer = new Authorizer(schema);
after(() => authorizer.close());

const lastResult = (texts: readonly string[], options: AuthorizationOptions = {}) =>
  authorizer.authorize({ texts, ...options }).at(-1) ?? assert.fail();

const drop = 'DROP TRIGGER trap';
const fire = 'DELETE FROM child';
const rename = ['ALTER TABLE parent RENAME TO old', 'PRAGMA foreign_keys = 1', 'DELETE FROM old'];

for (const [kind, ...texts] of [
  ['allowed', drop, fire],
  ['refused', fire],
  ['refused', 'BEGIN', drop, 'ROLLBACK', fire],
  ['refused', 'SAVEPOINT "A"', drop, 'SAVEPOINT b', 'ROLLBACK TRANSACTION TO SAVEPOINT a', fire],
  ['allowed', 'SAVEPOINT a', drop, 'SAVEPOINT a', 'ROLLBACK TO a', fire],
  ['refused', 'SAVEPOINT a', drop, 'SAVEPOINT a', 'RELEASE a', 'ROLLBACK TO a', fire],
  ['refused', 'SAVEPOINT a', 'ROLLBACK TO a', drop, 'ROLLBACK TO a', fire],
  ['error', 'BEGIN', drop, 'COMMIT', 'ROLLBACK'],
  ['refused', `SELECT nope; ${drop}`, fire],
  ['allowed', 'DELETE FROM parent'],
  ['refused', 'PRAGMA foreign_keys = ON', 'DELETE FROM parent'],
  ['refused', 'BEGIN', 'PRAGMA foreign_keys = ON', 'ROLLBACK', 'DELETE FROM parent'],
  ['allowed', 'REPLACE INTO child VALUES(1)'],
  ['refused', 'PRAGMA recursive_triggers = ON', 'REPLACE INTO child VALUES(1)'],
  ['refused', ...rename],
  ['allowed', 'PRAGMA legacy_alter_table = ON', ...rename],
]) {
  test(`${texts.join('; ')}: ${kind}`, () => {
    assert.equal(lastResult(texts).kind, kind);
  });
}

test('a step of a held transaction can roll back DDL of an earlier step', () => {
  const prefix = ['SAVEPOINT s', drop];
  assert.equal(lastResult([fire], { prefix }).kind, 'allowed');
  assert.equal(lastResult(['ROLLBACK TO s', fire], { prefix }).kind, 'refused');
  assert.equal(lastResult([fire], { prefix: [...prefix, 'ROLLBACK TO s'] }).kind, 'refused');
});

test('foreign_keys=OFF is refused where it would be ignored', () => {
  const off = 'PRAGMA foreign_keys = OFF';
  const alone = lastResult([off, 'PRAGMA foreign_keys'], { foreignKeys: true });
  assert.match(alone.kind === 'refused' ? alone.hint : '', /in one request/);
  assert.equal(lastResult([off, 'DELETE FROM parent'], { foreignKeys: true }).kind, 'allowed');
  assert.equal(lastResult([off]).kind, 'allowed');
});

test("overriding the cluster's foreign_keys is subject to table rules", () => {
  const result = lastResult(['PRAGMA foreign_keys = ON']);
  assert.deepEqual(result.kind === 'allowed' && result.writes, ['pragma_foreign_keys']);
});

test('discarding deferred violations is subject to table rules, and deferring is not', () => {
  const writes = ['ON', 'OFF'].map((value) => {
    const result = lastResult([`PRAGMA defer_foreign_keys = ${value}`]);
    return result.kind === 'allowed' && result.writes;
  });
  assert.deepEqual(writes, [[], ['pragma_foreign_keys']]);
});
