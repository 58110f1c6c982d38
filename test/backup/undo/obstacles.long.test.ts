// What a thief who may only write rows can do to block an undo, or to misdirect it.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { rowidLimit } from '#db/determinism/rowid-space.ts';
import { recordedError } from '#db/sql/statement-text.ts';
import { stockade } from '#test/harness/command.ts';
import { examplesIn, Incident, shop, withNumbers } from './support.ts';

const damage = "UPDATE orders SET body = 'spam'; DELETE FROM tag";
const search = "CREATE VIRTUAL TABLE search USING fts5(a); INSERT INTO search VALUES ('a')";

const ordinaryRows = (incident: Incident) => {
  const { customer, orders, tag } = incident.state();
  return { customer, orders, tag };
};

test('reads, and writes that fail, find no row or are rolled back, are no obstacle', async (t) => {
  const incident = await Incident.open(t, shop, search);
  const before = incident.state();
  for (const harmless of [
    // The authorizer has replaced `SELECT [into sqlite_x]` with this.
    recordedError('no such column: into sqlite_x'),
    'INSERT INTO sqlite_x VALUES (1)',
    "EXPLAIN INSERT INTO ft(ft) VALUES ('delete-all')",
    "INSERT INTO search(rowid, a) VALUES (2, 'b'), (1, 'taken')",
    "INSERT OR ROLLBACK INTO search(rowid, a) VALUES (2, 'b'), (1, 'taken')",
    'UPDATE sqlite_sequence SET seq = abs(-9223372036854775807 - 1)',
    'DELETE FROM search WHERE 0',
    'DROP TABLE IF EXISTS sqlite_x',
    'SELECT json(x) FROM (SELECT char(123) AS x); DELETE FROM search',
    'SAVEPOINT s; DELETE FROM search; ROLLBACK TO s; RELEASE s',
    'BEGIN; DELETE FROM search',
  ])
    incident.write([damage, harmless], { user: 'thief' });
  incident.write(['DELETE FROM search', 'INSERT INTO customer(id) VALUES (1)'], {
    user: 'thief',
    transaction: true,
  });
  const { script, conflicts, untracked } = await incident.undo();
  assert.deepEqual([conflicts, untracked], [[], []]);
  assert.equal(await incident.apply(script), '');
  assert.deepEqual(incident.state(), before);
});

test('a statement that fails after it has rewritten a large table is no obstacle', async (t) => {
  const incident = await Incident.open(
    t,
    `CREATE TABLE item(id INTEGER PRIMARY KEY, n CHECK (n < 18000), body);
    ${withNumbers(18_000)} INSERT INTO item SELECT i, i - 1, zeroblob(1900) FROM n`,
  );
  const statements = ['UPDATE item SET n = -1 WHERE id = 1', 'UPDATE item SET n = n + 1'];
  incident.write(statements, { user: 'thief' });
  assert.match(incident.lastResults, /CHECK/);
  const { tables } = await incident.undo();
  assert.deepEqual(tables, [{ name: 'item', inserts: 0, updates: 1, deletes: 0 }]);
});

const untrackable: readonly { setup?: string; thief: string; app?: string; reason: RegExp }[] = [
  { thief: 'UPDATE sqlite_sequence SET seq = 99', reason: /entry \d+ writes to sqlite_sequence/ },
  { thief: "INSERT INTO ft(ft) VALUES ('optimize')", reason: /writes to ft/ },
  {
    thief: "INSERT INTO main.'FT'(ft) VALUES ('delete-all')",
    reason: /ft may need a rebuild.*triggers of orders stay off.*writes to ft/,
  },
  {
    setup: search,
    thief: "INSERT OR FAIL INTO search(rowid, a) VALUES (2, 'kept'), (1, 'taken')",
    reason: /writes to search/,
  },
  {
    setup: `${search}; CREATE VIEW v AS SELECT 1 AS a;
      CREATE TRIGGER v INSTEAD OF INSERT ON v BEGIN INSERT INTO search VALUES (new.a); END`,
    thief: 'INSERT INTO v VALUES (1)',
    reason: /writes to v/,
  },
  {
    setup: `${search};
      CREATE TRIGGER i AFTER INSERT ON tag BEGIN INSERT INTO search(rowid, a) VALUES (new.v, new.name); END;
      CREATE TRIGGER d AFTER DELETE ON tag BEGIN DELETE FROM search WHERE rowid = old.v; END`,
    thief: "INSERT INTO search(rowid, a) VALUES (2, 'in the way')",
    reason: /search may need a rebuild.*triggers of tag stay off/,
  },
  {
    setup: `${search}; CREATE TRIGGER mixed AFTER INSERT ON customer BEGIN DELETE FROM search; DELETE FROM tag; END`,
    thief: 'INSERT INTO customer(id) VALUES (3)',
    reason: /search may need a rebuild.*trigger mixed writes both/,
  },
  {
    setup: `${search};
      CREATE TRIGGER i AFTER INSERT ON tag BEGIN INSERT INTO search SELECT name FROM customer; END;
      CREATE TRIGGER d AFTER DELETE ON tag BEGIN DELETE FROM search; END`,
    thief: 'INSERT INTO customer(id) VALUES (3)',
    reason: /trigger i reads customer, which changes too/,
  },
  {
    setup: 'DROP TRIGGER ft_delete',
    thief: "INSERT INTO orders(body) VALUES ('spam')",
    reason: /do not both add and remove/,
  },
  {
    setup: 'DROP TRIGGER ft_update',
    thief: 'SELECT 1',
    app: "INSERT INTO ft(ft) VALUES ('rebuild')",
    reason: /ft may need a rebuild.*differ from its table/,
  },
];

for (const { setup = 'SELECT 1', thief, app = 'SELECT 1', reason } of untrackable) {
  test(`"${thief}" is named, and the rows are undone: ${reason.source}`, async (t) => {
    const incident = await Incident.open(t, shop, setup);
    const before = ordinaryRows(incident);
    incident.write([damage, thief], { user: 'thief' });
    incident.writeAs('app', app);
    const { script, conflicts, untracked } = await incident.undo();
    assert.match(untracked.join(), reason);
    assert.deepEqual(conflicts, []);
    assert.equal(await incident.apply(script), '');
    assert.deepEqual(ordinaryRows(incident), before);
  });
}

test('a later entry that is too large is a conflict, and its values are kept', async (t) => {
  const fill = `${withNumbers(6)} INSERT INTO item SELECT i, 'old', 'old' FROM n`;
  const incident = await Incident.open(t, 'CREATE TABLE item(id INTEGER PRIMARY KEY, a, b)', fill);
  incident.writeAs('thief', "UPDATE item SET a = 'bad'");
  const large = incident.writeAs(
    'thief',
    'INSERT INTO item VALUES (9, 0, zeroblob(68000000))',
    "UPDATE item SET a = 'new' WHERE id <= 3; UPDATE item SET b = 'new' WHERE id = 4",
  );
  // These rows share a page with the large one.
  incident.writeAs('app', "UPDATE item SET b = 'later' WHERE id = 2");
  incident.writeAs('thief', "UPDATE item SET b = 'bad' WHERE id IN (3, 5)");
  await incident.archive();
  const output = join(incident.directory, 'undo.sql');
  const options = ['--store', incident.storeFile, '--output', output, '--user', 'thief'];
  const undo = (...args: string[]) =>
    stockade(['undo', ...options, '--except', `${large}`, ...args]);

  const refused = await undo();
  assert.match(
    refused.stderr,
    new RegExp(`conflict: entry ${large} changes more rows.*--skip-conflicts`, 's'),
  );
  assert.equal(existsSync(output), false);
  const { stdout, stderr } = await undo('--skip-conflicts');
  assert.match(stderr, new RegExp(`warning: entry ${large} changes more rows`));
  assert.deepEqual(stdout.match(/id = \d/g)?.sort(), ['id = 1', 'id = 2', 'id = 3']);
  assert.equal(await incident.apply(readFileSync(output, 'utf8')), '');
  assert.deepEqual(incident.query("SELECT a || ' ' || b FROM item WHERE id < 9").flat(), [
    'new old',
    'new later',
    'new old',
    'old new',
    'old old',
    'old old',
  ]);
});

test('the command writes no file for an untracked write, unless it may skip conflicts', async (t) => {
  const incident = await Incident.open(t, shop);
  const index = incident.writeAs('thief', damage, 'UPDATE sqlite_sequence SET seq = 9');
  await incident.archive();
  const args = ['undo', `${index}`, '--store', incident.storeFile, '--output', '-'];
  const { stdout, stderr } = await stockade(args);
  assert.match(stderr, /conflict: entry \d+ writes to sqlite_sequence.*--skip-conflicts/s);
  assert.equal(stdout, '');
});

test('a long chain of conflicts leaves out only the rows that change like its links', async (t) => {
  const incident = await Incident.open(
    t,
    "CREATE TABLE post(id INTEGER PRIMARY KEY, parent REFERENCES post, body); INSERT INTO post VALUES (0, NULL, 'tea')",
  );
  incident.writeAs(
    'thief',
    "UPDATE post SET body = 'spam'",
    `${withNumbers(150)} INSERT INTO post SELECT i, i - 1, '' FROM n`,
  );
  incident.writeAs('app', "INSERT INTO post VALUES (151, 150, 'reply')");
  const { script, conflicts } = await incident.undo();
  assert.equal(conflicts.length, 150);
  assert.equal(await incident.apply(script), '');
  assert.deepEqual(incident.query('SELECT body FROM post WHERE id = 0'), [['tea']]);
  assert.deepEqual(incident.query('PRAGMA foreign_key_check'), []);
});

test('by the guide, inserts work again after a huge ID was undone', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.writeAs('thief', `INSERT INTO orders(id) VALUES (${rowidLimit} - 1)`);
  assert.equal(await incident.apply((await incident.undo()).script), '');
  const insert = "INSERT INTO orders(body) VALUES ('new')";
  incident.write([insert]);
  assert.match(incident.lastResults, /error/);
  incident.writeAs('app', ...examplesIn('What is not restored'), insert);
  assert.deepEqual(incident.query('SELECT max(id) FROM orders'), [[4]]);
});

/** The parent's key, the child's type, the child's value, and the keys of two parents. */
const keys: readonly (readonly [string, string, string, string, string, isSame: boolean])[] = [
  ['INTEGER PRIMARY KEY', 'TEXT', '7', '7', '7', true],
  ['INT UNIQUE', '', "' 7.0'", '7', '7', true],
  ['INTEGER PRIMARY KEY', 'REAL', '7', '7', '7', true],
  ['REAL UNIQUE', 'INTEGER', '7', '7', '7', true],
  ['TEXT PRIMARY KEY', 'REAL', '1e20', '1e20', '1e20', true],
  ['UNIQUE', '', '7', '7', '7.0', true],
  ['TEXT COLLATE NOCASE PRIMARY KEY', 'TEXT', "'Sam'", "'Sam'", "'sam'", true],
  ['TEXT COLLATE nocase UNIQUE', '', "x'41ff' || ''", "x'41ff' || ''", "x'61ff' || ''", true],
  ['TEXT COLLATE RTRIM UNIQUE', 'TEXT', "'a '", "'a'", "'a  '", true],
  ['TEXT PRIMARY KEY', 'TEXT COLLATE NOCASE', "'Sam'", "'Sam'", "'sam'", false],
  ['TEXT COLLATE NOCASE PRIMARY KEY', 'TEXT', "'É'", "'É'", "'é'", false],
  ['UNIQUE', 'TEXT', '7', "'7'", '7', false],
];

test('a row does not come back to another parent whose key SQLite takes for the same', async (t) => {
  const incident = await Incident.open(
    t,
    ...keys.map(
      ([key, type, value, first], at) => `CREATE TABLE p${at}(k ${key});
        CREATE TABLE c${at}(id INTEGER PRIMARY KEY, k ${type} REFERENCES p${at}(k));
        INSERT INTO p${at} VALUES (${first}); INSERT INTO c${at} VALUES (1, ${value})`,
    ),
  );
  incident.writeAs('thief', ...keys.map((_, at) => `DELETE FROM c${at}`));
  incident.writeAs(
    'app',
    ...keys.map(([, , , , , isSame], at) => `DELETE FROM p${at} WHERE ${isSame}`),
  );
  const index = incident.writeAs(
    'app',
    ...keys.map(([, , , , second], at) => `INSERT INTO p${at} VALUES (${second})`),
  );
  assert.deepEqual(
    (await incident.undo()).conflicts,
    keys.flatMap(([, , , , , isSame], at) =>
      isSame ? `c${at} id = 1: entry ${index} has reused the key of its parent in p${at}` : [],
    ),
  );
});

test('a key that was used again in another case conflicts, and a generated one is named', async (t) => {
  const incident = await Incident.open(
    t,
    `CREATE TABLE login(name TEXT COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID;
    CREATE TABLE p(n, k AS (n * 2) UNIQUE); CREATE TABLE c(k REFERENCES p(k));
    INSERT INTO login VALUES ('Sam'); INSERT INTO p VALUES (1); INSERT INTO c VALUES (2)`,
  );
  incident.writeAs('thief', 'DELETE FROM login; DELETE FROM c');
  const index = incident.writeAs('app', "INSERT INTO login VALUES ('sam'); DELETE FROM p");
  incident.writeAs('app', 'DELETE FROM login; INSERT INTO p VALUES (1)');
  const { conflicts, untracked } = await incident.undo();
  assert.deepEqual(conflicts, [`login name = 'Sam': entry ${index} has reused its key`]);
  assert.match(untracked.join(), /rows of c may get another parent/);
});
