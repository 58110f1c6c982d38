// A table rebuild with foreign keys on must not silently lose child rows.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { petsSchema, Replicas, rebuildOwner } from './support.ts';

const createOwner = 'CREATE TABLE owner(id INTEGER PRIMARY KEY, name TEXT)';
const lost = /replacing the table owner would have deleted or changed rows of pet.*foreign_keys/;
const contents =
  'SELECT (SELECT count(*) FROM owner), count(owner), (SELECT count(*) FROM history) FROM pet';

const rebuilds = [
  rebuildOwner,
  ['CREATE TABLE copy AS SELECT * FROM owner', 'DROP TABLE IF EXISTS main."Owner"', createOwner],
  [
    'ALTER TABLE owner RENAME TO old',
    createOwner,
    'INSERT INTO owner SELECT * FROM old',
    'DROP TABLE old',
  ],
];

for (const action of ['CASCADE', 'SET NULL']) {
  test(`a rebuild that ON DELETE ${action} would damage is rolled back as a whole`, (t) => {
    const db = new Replicas(t, petsSchema.replace('CASCADE', action));
    for (const rebuild of rebuilds) {
      const texts = ['INSERT INTO history VALUES (1)', ...rebuild];
      assert.match(db.send(texts, { transaction: true }), lost);
      assert.match(db.send(['BEGIN', ...texts, 'COMMIT']), lost);
      assert.match(db.send([['SAVEPOINT a', ...texts, 'RELEASE a'].join(';')]), lost);
      assert.deepEqual(db.rows(contents), [[1, 2, 0]]);
    }
  });
}

test('a transaction may drop a parent if no child rows are lost by replacing it', (t) => {
  const createPet = 'CREATE TABLE pet(owner REFERENCES owner ON DELETE CASCADE)';
  for (const texts of [
    ['DROP TABLE owner'],
    ['DELETE FROM pet', ...rebuildOwner],
    ['UPDATE pet SET owner = NULL', ...rebuildOwner],
    ['DROP TABLE owner', 'DROP TABLE pet', createOwner, createPet],
    ['SAVEPOINT a', 'DROP TABLE owner', 'ROLLBACK TO a', 'CREATE TABLE other(a)'],
    ['DROP TABLE owner', 'COMMIT', 'BEGIN', createOwner],
  ]) {
    const db = new Replicas(t, petsSchema);
    assert.doesNotMatch(db.send(['BEGIN', ...texts, 'COMMIT']), /error/, texts.join('; '));
  }
});
