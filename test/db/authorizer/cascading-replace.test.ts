// Which statements may run the action of a foreign key by a REPLACE.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Authorizer } from '#db/authorizer/authorizer.ts';

const parent = 'CREATE TABLE p(id INTEGER PRIMARY KEY, name UNIQUE, note)';
const childWith = (action: string) => `CREATE TABLE c(id UNIQUE REFERENCES "P" ${action})`;
const linked = [parent, childWith('ON DELETE CASCADE'), 'CREATE TABLE log(id UNIQUE)'];
const replace = "INSERT OR REPLACE INTO p VALUES (1, 'a', 0)";
const triggerWith = (body: string) => `CREATE TRIGGER g AFTER INSERT ON log BEGIN ${body}; END`;

/** Whether the last of the texts is guarded. */
const isGuarded = (...texts: readonly string[]): boolean => {
  const authorizer = new Authorizer([], { foreignKeys: true });
  const results = authorizer.authorize({ texts, prefix: [] });
  authorizer.close();
  for (const result of results) assert.equal(result.kind, 'allowed', JSON.stringify(result));
  const last = results.at(-1);
  return last?.kind === 'allowed' && last.cascadingReplace !== undefined;
};

test('each form of REPLACE into a parent with an action is found', () => {
  const cases = [
    [replace],
    ["REPLACE INTO p(name) VALUES ('a')"],
    ['WITH n AS (SELECT 1) REPLACE INTO main.p(id) SELECT * FROM n'],
    ["UPDATE OR REPLACE p SET name = 'a' WHERE id = 1"],
    ['UPDATE OR REPLACE p SET id = 2'],
    [`SELECT 1; ${replace}; SELECT 2`],
    [triggerWith(replace), 'INSERT INTO log VALUES (1)'],
    // The outer statement's rule replaces that of the trigger.
    [triggerWith('INSERT INTO p(id) VALUES (1)'), 'REPLACE INTO log VALUES (1)'],
    [`CREATE TRIGGER g AFTER DELETE ON c BEGIN ${replace}; END`, 'DELETE FROM c'],
    ['PRAGMA recursive_triggers = ON', replace],
  ];
  for (const texts of cases) assert.ok(isGuarded(...linked, ...texts), texts.join('; '));
  for (const action of ['SET NULL', 'SET DEFAULT'])
    assert.ok(isGuarded(parent, childWith(`ON DELETE ${action}`), replace), action);
  for (const options of ['', 'WITHOUT ROWID']) {
    const table = `CREATE TABLE p(id PRIMARY KEY ON CONFLICT REPLACE) ${options}`;
    assert.ok(isGuarded(table, childWith('ON DELETE CASCADE'), 'INSERT INTO p VALUES (1)'));
  }
  const tree = 'CREATE TEMP TABLE t(id PRIMARY KEY, up REFERENCES t ON DELETE CASCADE)';
  assert.ok(isGuarded(tree, 'REPLACE INTO t VALUES (1, NULL)'));
});

test('other statements, and those after the pragma, are left alone', () => {
  const cases = [
    ['REPLACE INTO c VALUES (1)'],
    ['REPLACE INTO log SELECT id FROM p'],
    ["UPDATE p SET id = 2, name = replace(name, 'a', 'b')"],
    ["DELETE FROM p WHERE name = 'replace'"],
    ['UPDATE OR REPLACE p SET note = 1'],
    ["INSERT INTO p VALUES (1, 'replace', 0) ON CONFLICT DO UPDATE SET id = 2"],
    [`EXPLAIN ${replace}`],
    [triggerWith('DELETE FROM p'), 'REPLACE INTO log VALUES (1)'],
    ['PRAGMA foreign_keys = ON', replace],
    ['PRAGMA foreign_keys = OFF', replace],
  ];
  for (const texts of cases) assert.ok(!isGuarded(...linked, ...texts), texts.join('; '));
  for (const action of ['', 'ON DELETE RESTRICT', 'ON UPDATE CASCADE'])
    assert.ok(!isGuarded(parent, childWith(action), replace), action);
  const table = 'CREATE TABLE p(id PRIMARY KEY ON CONFLICT REPLACE)';
  assert.ok(
    !isGuarded(table, childWith('ON DELETE CASCADE'), 'INSERT OR IGNORE INTO p VALUES (1)'),
  );
});
