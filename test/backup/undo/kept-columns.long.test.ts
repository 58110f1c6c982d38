// The columns that an undo keeps: what it counts, refuses and suggests.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { refusal } from '#test/backup/support.ts';
import { Incident, loadKinds, withNumbers } from './support.ts';

const blog = `CREATE TABLE author(id INTEGER PRIMARY KEY, login UNIQUE);
  CREATE TABLE migration(version PRIMARY KEY);
  CREATE TABLE post(id INTEGER PRIMARY KEY, author REFERENCES author, slug UNIQUE, title DEFAULT 'old',
    status DEFAULT 'public', Updated_At DEFAULT 0, version DEFAULT 0, loud AS (upper(title)));
  ${withNumbers(6)} INSERT INTO post(id, slug) SELECT i, i FROM n`;

const keeping = (...keptColumns: string[]) => ({ conditions: { user: 'thief' }, keptColumns });

for (const kind of loadKinds) {
  test(`an update keeps columns, a deleted row gets them back, and a ${kind} load ignores them`, async (t) => {
    const incident = await Incident.open(t, blog);
    incident.writeAs(
      'thief',
      "UPDATE post SET status = 'draft', slug = -slug WHERE id <= 4",
      'UPDATE post SET updated_at = 1, version = version + 1',
    );
    incident.writeAs('app', "UPDATE post SET title = 'new', updated_at = 2 WHERE id IN (1, 4)");
    incident.writeAs('app', 'DELETE FROM post WHERE id = 6');
    incident.writeAs('thief', 'DELETE FROM post WHERE id = 4');
    const { script, conflicts, tables, kept } = await incident.undo(
      keeping('updated_at', 'VERSION'),
    );
    assert.deepEqual(conflicts, []);
    assert.deepEqual(tables, [{ name: 'post', inserts: 1, updates: 3, deletes: 0 }]);
    assert.deepEqual(kept, [
      { table: 'post', column: 'Updated_At', rows: 3 },
      { table: 'post', column: 'version', rows: 4 },
    ]);
    incident.writeAs('app', "UPDATE post SET title = 'late', updated_at = 3 WHERE id = 2");
    assert.equal(await incident.apply(script, kind), '');
    assert.deepEqual(
      incident.query('SELECT slug, title, status, updated_at, version FROM post ORDER BY id'),
      [
        [1, 'new', 'public', 2, 1],
        [2, 'late', 'public', 3, 1],
        [3, 'old', 'public', 1, 1],
        [4, 'new', 'public', 2, 0],
        [5, 'old', 'public', 1, 1],
      ],
    );
  });
}

test('an inserted row that was edited in a kept column is not deleted', async (t) => {
  const incident = await Incident.open(t, blog);
  incident.writeAs('thief', 'INSERT INTO post(id) VALUES (7)');
  const index = incident.writeAs('app', 'UPDATE post SET updated_at = 1');
  const { conflicts, suggestedColumns } = await incident.undo(keeping('updated_at'));
  assert.deepEqual(conflicts, [`post id = 7: entry ${index} has changed Updated_At`]);
  assert.deepEqual(suggestedColumns, []);
});

test('keys, foreign keys and unknown names cannot be kept', async (t) => {
  const incident = await Incident.open(t, blog);
  incident.writeAs('thief', 'UPDATE post SET version = 1; INSERT INTO migration VALUES (1)');
  for (const name of ['id', 'slug', 'post.author', 'version'])
    await assert.rejects(incident.undo(keeping(name)), refusal('safety_check', /part of a key/));
  for (const name of ['updated', 'loud', 'author.version'])
    await assert.rejects(incident.undo(keeping(name)), refusal('not_found', new RegExp(name)));
  assert.equal((await incident.undo(keeping('post.version'))).kept[0]?.rows, 6);
});

const suggestions: readonly (readonly [thief: string, app: string, ...suggested: string[]])[] = [
  ['status = 1, updated_at = 1', 'title = 2, updated_at = 2', 'updated_at'],
  [
    'status = 1, updated_at = 1, version = 1',
    'status = iif(id = 1, 2, 1), updated_at = 2, version = 2',
    'updated_at',
    'version',
  ],
  ['status = 1, updated_at = 1', 'status = 2, updated_at = 2'],
  ['status = 1, slug = -id', 'slug = 10 + id'],
  [
    'status = 1, title = 1, version = 1',
    'status = 1 + (id <= 2), title = 1 + (id IN (3, 4)), version = 1 + (id > 4)',
  ],
];

for (const [thief, app, ...suggested] of suggestions) {
  test(`"${app}" after "${thief}" suggests ${suggested.join() || 'nothing'}`, async (t) => {
    const incident = await Incident.open(t, blog);
    incident.writeAs('thief', `UPDATE post SET ${thief}`);
    incident.writeAs('app', `UPDATE post SET ${app}`);
    const { conflictCount, suggestedColumns } = await incident.undo();
    assert.deepEqual([conflictCount, suggestedColumns], [6, suggested]);
  });
}
