// What a failed statement leaves behind: no rows, and no counter that names a row which is gone.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Replicas } from './support.ts';

const customers = (action: string, trigger: string): string => `
  CREATE TABLE customer(id INTEGER PRIMARY KEY, code UNIQUE);
  CREATE TABLE invoice(code REFERENCES customer(code) ${action}, paid);
  CREATE TABLE log(a);
  CREATE TRIGGER keep ${trigger} ON invoice WHEN old.paid BEGIN SELECT RAISE(IGNORE); END;
  INSERT INTO customer VALUES (1, 'a'); INSERT INTO invoice VALUES ('a', 0), ('a', 1)`;
const cascading = customers('ON DELETE CASCADE', 'BEFORE DELETE');
const remove = 'DELETE FROM customer';
const everything = `SELECT (SELECT group_concat(code) FROM customer),
  (SELECT group_concat(code) FROM invoice), (SELECT group_concat(a) FROM log)`;
const logChanges = 'INSERT INTO log VALUES (changes())';
const violation = /FOREIGN KEY constraint failed/;

for (const [name, schema, write] of [
  ['a cascade that skips a row', cascading, remove],
  ['a cascade that fails', cascading.replace('IGNORE', "FAIL, 'paid'"), remove],
  ['SET NULL that skips a row', customers('ON DELETE SET NULL', 'BEFORE UPDATE'), remove],
  ['RETURNING', cascading, `${remove} RETURNING id`],
  ['REPLACE', cascading, "REPLACE INTO customer VALUES (1, 'b')"],
  ['UPDATE', customers('ON UPDATE CASCADE', 'BEFORE UPDATE'), "UPDATE customer SET code = 'b'"],
] as const) {
  test(`a write that violates a key changes nothing: ${name}`, (t) => {
    const replicas = new Replicas(t, schema);
    assert.match(replicas.send(['INSERT INTO log VALUES (7)', write, logChanges]), violation);
    assert.deepEqual(replicas.rows(everything), [['a', 'a,a', '7,0']]);
  });
}

test("the request's own transaction, and its change of the schema, outlast such a write", (t) => {
  const replicas = new Replicas(t, cascading);
  const insert = 'INSERT INTO log VALUES (7)';
  assert.match(replicas.send(['BEGIN', insert, remove, insert, 'COMMIT']), violation);
  assert.match(replicas.send(['CREATE TABLE other(a)', remove, logChanges]), violation);
  assert.deepEqual(replicas.rows(everything), [['a', 'a,a', '7,7,0']]);
  assert.deepEqual(replicas.rows('SELECT * FROM other'), []);
});

test('an interactive transaction goes on after such a write, also if it has changed the schema', (t) => {
  const replicas = new Replicas(t, cascading);
  replicas.begin();
  replicas.step(['SAVEPOINT s', 'INSERT INTO log VALUES (7)']);
  assert.match(replicas.step([remove]).text, violation);
  replicas.step([logChanges]);
  replicas.finish();
  replicas.begin(2);
  replicas.step(['CREATE TABLE other(a)']);
  replicas.step(['INSERT INTO other VALUES (1)']);
  const { text, rolledBack } = replicas.step([remove]);
  assert.match(text, violation);
  assert.equal(rolledBack, false);
  replicas.step(['INSERT INTO other VALUES (2)']);
  replicas.finish();
  assert.deepEqual(replicas.rows(everything), [['a', 'a,a', '7,0']]);
  assert.deepEqual(replicas.rows('SELECT * FROM other'), [[1], [2]]);
});

const orders = `CREATE TABLE customer(id INTEGER PRIMARY KEY);
  CREATE TABLE purchase(id INTEGER PRIMARY KEY, customer REFERENCES customer, code UNIQUE);
  CREATE TABLE line(purchase);
  INSERT INTO customer VALUES (1); INSERT INTO purchase VALUES (1, 1, 'taken')`;
const order = (customer: number, code: string): string =>
  `INSERT INTO purchase(customer, code) VALUES (${customer}, '${code}')`;
const addLine = 'INSERT INTO line VALUES (last_insert_rowid())';
const refusal = /an earlier statement failed; last_insert_rowid\(\) needs/;

test('last_insert_rowid() is refused after a failure, unless it names a stored row', (t) => {
  const replicas = new Replicas(t, orders);
  for (const before of [
    [order(9, 'a')],
    [order(1, 'taken')],
    ['INSERT INTO missing VALUES (1)'],
    [order(1, 'b'), order(9, 'c')],
    ["INSERT INTO purchase VALUES (8, 1, 'd'), (9, 1, 'taken')"],
    ['BEGIN', order(1, 'e'), order(1, 'taken').replace('INSERT', 'INSERT OR ROLLBACK')],
  ]) {
    assert.match(replicas.send([...before, addLine]), refusal, before.join());
  }
  assert.match(replicas.send([order(9, 'a'), 'SELECT last_insert_rowid()']), refusal);
  assert.deepEqual(replicas.rows('SELECT * FROM line'), []);
  replicas.send([order(1, 'f'), order(1, 'taken'), addLine]);
  replicas.send([order(9, 'g'), order(1, 'h'), addLine]);
  const owners = 'SELECT code FROM line JOIN purchase ON id = purchase ORDER BY 1';
  assert.deepEqual(replicas.rows(owners), [['f'], ['h']]);
});

test('so it is in the steps of a transaction, also after an atomic step was undone', (t) => {
  const replicas = new Replicas(t, orders);
  replicas.begin();
  replicas.step([order(1, 'a'), order(1, 'taken')], { transaction: true });
  assert.match(replicas.step(['SELECT last_insert_rowid()']).text, refusal);
  assert.match(replicas.step([addLine]).text, refusal);
  replicas.step([order(1, 'b'), addLine]);
  replicas.finish();
  assert.deepEqual(replicas.rows('SELECT * FROM line'), [[2]]);
});

test('changes() is refused if the only write before it could not run', (t) => {
  const replicas = new Replicas(t, orders);
  const results = replicas.send(['DELETE FROM missing', 'INSERT INTO line VALUES (changes())']);
  assert.match(results, /an earlier statement failed; changes\(\) needs/);
  assert.deepEqual(replicas.rows('SELECT * FROM line'), []);
});
