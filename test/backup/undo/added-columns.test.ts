// Rows that return to a table to which a migration has added columns without a default.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Incident } from './support.ts';

test('a row returns with the values of fills, and without them the columns are named', async (t) => {
  const incident = await Incident.open(
    t,
    "CREATE TABLE post(id INTEGER PRIMARY KEY, title TEXT NOT NULL); INSERT INTO post VALUES (1, 'a'), (2, 'b')",
  );
  const index = incident.writeAs('thief', 'DELETE FROM post WHERE id = 1');
  // As Django adds fields.
  incident.writeAs(
    'app',
    `CREATE TABLE new__post(id INTEGER PRIMARY KEY, title TEXT NOT NULL, hidden bool NOT NULL,
      state TEXT NOT NULL, note TEXT, rank INTEGER NOT NULL DEFAULT 7);
    INSERT INTO new__post SELECT id, title, 0, 'old', NULL, 3 FROM post;
    DROP TABLE post; ALTER TABLE new__post RENAME TO post`,
  );
  const undo = (fills: Record<string, string>) =>
    incident.undo({
      indexes: [index],
      fills: Object.entries(fills).map(([name, value]) => ({ name, value })),
    });
  assert.deepEqual((await undo({})).unfilledColumns, ['post.hidden', 'post.state']);
  await assert.rejects(undo({ 'post.title': "'x'" }), /no column post.title was added/);
  const { script, conflicts } = await undo({ 'post.hidden': 'FALSE', state: "'it''s'" });
  assert.deepEqual(conflicts, []);
  assert.equal(await incident.apply(script), '');
  assert.deepEqual(incident.query('SELECT * FROM post'), [
    [1, 'a', 0, "it's", null, 7],
    [2, 'b', 0, 'old', null, 3],
  ]);
});
