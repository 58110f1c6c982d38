// What an undo reverses, what it reports as a conflict, what it refuses, and its script's guards.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { refusal } from '#test/backup/support.ts';
import { interactiveOf, requestOf } from '#test/db/support.ts';
import { stockade } from '#test/harness/command.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { Incident, loadKinds, shop, withNumbers } from './support.ts';

const hostileName = '"t\n""; DROP TABLE tag; --"';

const reversible: readonly { name: string; setup?: string; thief: string; app?: string }[] = [
  { name: 'a cascade', thief: 'DELETE FROM customer' },
  {
    name: 'an update beside a later one of another column',
    thief: 'UPDATE orders SET cents = 0',
    app: "UPDATE orders SET body = 'new'",
  },
  { name: 'a row that REPLACE deleted', thief: "INSERT INTO customer VALUES (9, 'A', 'eve')" },
  {
    name: 'swapped unique values',
    thief: "UPDATE customer SET email = id; UPDATE customer SET email = iif(id = 1, 'b', 'a')",
    app: 'UPDATE customer SET name = id',
  },
  {
    name: 'rows whose hidden rowids were taken',
    thief: 'DELETE FROM tag',
    app: "INSERT INTO tag VALUES ('z', 3)",
  },
  { name: 'NULL in a primary key', thief: 'UPDATE tag SET name = NULL' },
  {
    name: 'rows that are older than a column',
    setup: "ALTER TABLE tag ADD note DEFAULT 'it''s'",
    thief: 'DELETE FROM tag',
  },
  {
    name: 'a write before other migrations',
    thief: 'DELETE FROM orders',
    app: 'DROP TABLE tag; CREATE TABLE u(a); CREATE INDEX i ON orders(cents); ANALYZE',
  },
  {
    name: 'a delete before a column was added',
    thief: 'DELETE FROM customer WHERE id = 1; DELETE FROM tag',
    app: `ALTER TABLE orders ADD state TEXT NOT NULL DEFAULT 'it''s new'; ALTER TABLE orders ADD rate REAL DEFAULT 1;
      ALTER TABLE customer ADD note; ALTER TABLE tag ADD twice AS (v * 2); ALTER TABLE tag ADD n INT DEFAULT '-7'`,
  },
  {
    name: 'an update and an insert before a column was added and filled',
    thief: "UPDATE customer SET name = 'eve'; INSERT INTO customer VALUES (3, 'c', 'eve')",
    app: "ALTER TABLE customer ADD code; UPDATE customer SET code = 'c' || id",
  },
  {
    name: 'a delete from a table without rowids before a column was added',
    setup:
      "CREATE TABLE k(a, b PRIMARY KEY) WITHOUT ROWID; INSERT INTO k VALUES (1, 'x'), (2, 'y')",
    thief: 'DELETE FROM k WHERE a = 1; UPDATE k SET a = 9',
    app: "ALTER TABLE k ADD c DEFAULT x'00ff'",
  },
  {
    name: 'writes before an ORM added a column by copying the table',
    setup: "CREATE TABLE k(id INTEGER PRIMARY KEY, a); INSERT INTO k VALUES (1, 'x'), (2, 'y')",
    thief: 'DELETE FROM k WHERE id = 1; UPDATE k SET a = 9',
    app: `CREATE TABLE n(b NOT NULL DEFAULT (6 * 7), id INTEGER PRIMARY KEY, a);
      INSERT INTO n(id, a) SELECT id, a FROM k; DROP TABLE k; ALTER TABLE n RENAME TO k`,
  },
  {
    name: 'a key with another collation than its column',
    setup: `CREATE TABLE k(a COLLATE NOCASE, b, PRIMARY KEY(a COLLATE BINARY, b)) WITHOUT ROWID;
      INSERT INTO k VALUES ('a', 1)`,
    thief: "INSERT INTO k VALUES ('A', 1)",
  },
  {
    name: 'hostile names and values',
    setup: `CREATE TABLE ${hostileName}(rowid, "s.id", id); INSERT INTO ${hostileName}
      VALUES ('''); COMMIT; --', CAST(x'ff000d0a' AS TEXT), char(13, 10) || '.shell id')`,
    thief: `DELETE FROM ${hostileName}`,
  },
  {
    name: 'a full-text index with its own content',
    setup: `CREATE VIRTUAL TABLE own USING fts5(name);
      INSERT INTO own(rowid, name) SELECT rowid, v FROM tag;
      CREATE TRIGGER i AFTER INSERT ON tag BEGIN INSERT INTO own(rowid, name) VALUES (new.rowid, new.v); END;
      CREATE TRIGGER u AFTER UPDATE ON tag BEGIN REPLACE INTO own(rowid, name) VALUES (new.rowid, new.v); END;
      CREATE TRIGGER d AFTER DELETE ON tag BEGIN DELETE FROM own WHERE rowid = old.rowid; END`,
    thief: 'DELETE FROM tag WHERE v = 1; UPDATE tag SET v = 9',
  },
];

for (const { name, setup = 'SELECT 1', thief, app = 'SELECT 1' } of reversible) {
  test(`both kinds of loads undo ${name}`, async (t) => {
    const expected = new Incident(t, [shop, setup]);
    expected.writeAs('app', app);
    for (const kind of loadKinds) {
      const incident = await Incident.open(t, shop, setup);
      incident.writeAs('thief', thief);
      incident.writeAs('app', app);
      const { script, conflicts, untracked } = await incident.undo();
      assert.deepEqual([conflicts, untracked], [[], []]);
      assert.equal(await incident.apply(script, kind), '');
      assert.notEqual(await incident.apply(script, kind), '', 'a script applies only once');
      assert.deepEqual(incident.state(), expected.state());
    }
  });
}

const conflicting: readonly (readonly [thief: string, app: string, ...conflicts: string[]])[] = [
  [
    "UPDATE customer SET name = 'eve'",
    "UPDATE customer SET name = 'EVE' WHERE id = 1",
    'customer id = 1: entry N has changed name',
  ],
  [
    'UPDATE tag SET v = 0',
    "UPDATE tag SET v = 0.0 WHERE name = 'x'",
    "tag name = 'x': entry N has changed v",
  ],
  [
    "INSERT INTO customer VALUES (3, 'c', 'eve')",
    'INSERT INTO orders(customer) VALUES (3)',
    'customer id = 3: a row of orders depends on it',
  ],
  [
    'DELETE FROM orders WHERE id = 3',
    'DELETE FROM customer WHERE id = 2',
    'orders id = 3: its parent in customer is missing',
  ],
  [
    'DELETE FROM customer WHERE id = 2',
    "INSERT INTO customer(email) VALUES ('c')",
    'customer id = 2: entry N has reused its key',
    'orders id = 3: entry N has reused the key of its parent in customer',
  ],
  [
    'DELETE FROM customer',
    "INSERT INTO customer VALUES (7, 'B', 'new')",
    'customer id = 2: UNIQUE constraint failed: customer.email',
    'orders id = 3: its parent in customer is missing',
  ],
  [
    'DELETE FROM tag',
    "INSERT INTO tag VALUES ('y', 5)",
    "tag name = 'y': entry N has reused its key",
  ],
];

for (const [thief, app, ...expected] of conflicting) {
  test(`"${app}" conflicts with undoing "${thief}", and fails an earlier script`, async (t) => {
    const incident = await Incident.open(t, shop);
    incident.writeAs('thief', thief, "UPDATE orders SET body = 'spam' WHERE id = 1");
    const earlier = await incident.undo();
    const index = incident.writeAs('app', app);
    const before = incident.contentHash();
    for (const kind of loadKinds) {
      const row = expected[0]?.split(':')[0]?.replace(' ', ', ');
      assert.match(
        await incident.apply(earlier.script, kind),
        new RegExp(`: ${row}; run stockade undo again`),
      );
      assert.equal(incident.contentHash(), before);
    }
    const { conflicts, script } = await incident.undo();
    assert.deepEqual(
      conflicts,
      expected.map((text) => text.replace('entry N', `entry ${index}`)),
    );
    assert.equal(await incident.apply(script), '');
    assert.deepEqual(incident.query("SELECT rowid FROM ft('tea')"), [[1]]);
    assert.deepEqual(incident.query('PRAGMA foreign_key_check'), []);
  });
}

test('a replaced row that conflicts neither comes back nor disappears', async (t) => {
  const incident = await Incident.open(t, shop, 'CREATE UNIQUE INDEX by_v ON tag(v)');
  incident.writeAs('app', "INSERT INTO tag VALUES ('w', 0)");
  incident.writeAs('thief', "REPLACE INTO tag VALUES ('x', 7), ('y', 8), ('w', 9)");
  incident.writeAs('app', "DELETE FROM tag WHERE name = 'x'; INSERT INTO tag VALUES ('z', 2)");
  const { script, conflicts } = await incident.undo();
  assert.match(conflicts.join(), /'x': entry \d+ has deleted it,tag name = 'y': UNIQUE/);
  assert.equal(await incident.apply(script), '');
  assert.equal(incident.query('SELECT name || v FROM tag ORDER BY 1').join(), 'w0,y8,z2');
});

test('a new row with the key and the values of a changed one is left alone', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.writeAs('thief', 'UPDATE customer SET name = NULL WHERE id = 2');
  const index = incident.writeAs('app', 'DELETE FROM customer WHERE id = 2');
  incident.writeAs('app', "INSERT INTO customer(email) VALUES ('b')");
  assert.deepEqual((await incident.undo()).conflicts, [
    `customer id = 2: entry ${index} has deleted it`,
  ]);
});

test('conflicts are still found in and after the entry that adds a column', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.writeAs('thief', "DELETE FROM orders WHERE id < 3; UPDATE customer SET name = 'eve'");
  const migration = incident.writeAs(
    'app',
    'ALTER TABLE orders ADD note; ALTER TABLE customer ADD note',
    "INSERT INTO orders(id) VALUES (1); UPDATE customer SET name = 'new' WHERE id = 1",
  );
  const later = incident.writeAs('app', "UPDATE customer SET name = 'newer' WHERE id = 2");
  assert.deepEqual((await incident.undo()).conflicts.toSorted(), [
    `customer id = 1: entry ${migration} has changed name`,
    `customer id = 2: entry ${later} has changed name`,
    `orders id = 1: entry ${migration} has reused its key`,
  ]);
});

test('each row that returns gets its own value of a default that is not constant', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.writeAs('thief', 'DELETE FROM tag');
  incident.writeAs(
    'app',
    'ALTER TABLE tag ADD uid DEFAULT (hex(randomblob(16))); ALTER TABLE tag ADD at DEFAULT CURRENT_TIMESTAMP',
  );
  assert.equal(await incident.apply((await incident.undo()).script), '');
  assert.deepEqual(incident.query('SELECT count(DISTINCT uid), count(at) FROM tag'), [[2, 2]]);
});

test('a script fails if a table, a trigger or a foreign key has changed since', async (t) => {
  for (const migration of [
    'ALTER TABLE customer ADD note',
    'CREATE TRIGGER late AFTER DELETE ON customer BEGIN DELETE FROM tag; END',
    'CREATE TABLE card(owner REFERENCES Customer); INSERT INTO card VALUES (3)',
  ]) {
    const incident = await Incident.open(t, shop);
    incident.writeAs('thief', 'INSERT INTO customer(id) VALUES (3)');
    const { script } = await incident.undo();
    incident.writeAs('app', migration);
    for (const kind of loadKinds)
      assert.match(
        await incident.apply(script, kind),
        /a table or trigger has changed.*: customer/,
      );
  }
});

test('a filter does not choose the VACUUM of a user', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.execute(encodeMaintenance('vacuum', { user: 'thief', requestId: 'r' }));
  incident.writeAs('thief', "INSERT INTO orders(body) VALUES ('x')");
  assert.deepEqual((await incident.undo()).indexes, [incident.index]);
});

test('an undo passes checkpoints and a VACUUM, keeps counters, and can be undone', async (t) => {
  const incident = await Incident.open(t, shop, 'CREATE TABLE filler(a)');
  const before = incident.state();
  for (let round = 0; round < 3; round++) {
    incident.writeAs('thief', 'INSERT INTO orders(body) VALUES (hex(randomblob(9000)))');
    // Beyond the row finder's limit, but in a table that the thief has not changed.
    incident.writeAs(
      'app',
      `${withNumbers(round === 0 ? 70 : 9)} INSERT INTO filler SELECT zeroblob(1e6) FROM n`,
    );
    incident.writeAs('app', 'DELETE FROM filler');
    if (round === 1) incident.execute(encodeMaintenance('vacuum'));
  }
  const damaged = incident.state();
  assert.equal(await incident.apply((await incident.undo()).script), '');
  assert.deepEqual(incident.state(), before);
  assert.deepEqual(incident.query('SELECT seq FROM sqlite_sequence'), [[6]]);
  assert.equal(
    await incident.apply((await incident.undo({ indexes: [incident.index] })).script),
    '',
  );
  assert.deepEqual(incident.state(), damaged);
});

test('a delete of 16 MB is a long load, which fails as a whole if a key was taken', async (t) => {
  const rows = isFullSize ? 100_000 : 2000;
  const lastId = rows + 2;
  const fill = `${withNumbers(rows)} INSERT INTO customer SELECT i + 2, i, hex(randomblob(${8e6 / rows})) FROM n`;
  const incident = await Incident.open(t, shop, fill);
  const before = incident.state();
  const index = incident.writeAs('thief', 'DELETE FROM customer');
  await incident.archive();
  const { stdout: script, stderr } = await stockade([
    'undo',
    `${index}`,
    '--store',
    incident.storeFile,
    '--output',
    '-',
  ]);
  assert.match(stderr, new RegExp(`customer +${lastId} .*writes will wait or fail.*a gap`, 's'));
  assert.doesNotMatch(stderr, /, [12]?\d s$/m, 'a log gets a line of progress only every 30 s');
  incident.writeAs('app', `INSERT INTO customer(id) VALUES (${lastId})`);
  assert.match(await incident.apply(script, 'long'), /UNIQUE/);
  assert.deepEqual(incident.query('SELECT id FROM customer'), [[lastId]]);
  incident.writeAs('app', 'DELETE FROM customer');
  assert.equal(await incident.apply(script, 'long'), '');
  assert.deepEqual(incident.state(), before);
});

test('a full-text index that was stale before is reported', async (t) => {
  const incident = await Incident.open(t, shop, "INSERT INTO ft(ft) VALUES ('delete-all')");
  incident.writeAs('thief', 'UPDATE orders SET cents = 0');
  assert.deepEqual((await incident.undo()).staleIndexes, ['ft']);
});

const search = 'CREATE VIRTUAL TABLE search USING fts5(a)';

const irreversible: readonly { setup?: string; thief: string; app?: string; reason: RegExp }[] = [
  { thief: 'DROP TABLE tag', reason: /changes the schema/ },
  { thief: 'DROP TRIGGER stamp', reason: /changes the schema/ },
  { thief: 'PRAGMA user_version = 7', reason: /changes the schema/ },
  { setup: search, thief: `DROP TABLE search; ${search}`, reason: /writes to search/ },
  {
    thief: 'UPDATE tag SET v = 0',
    app: 'ALTER TABLE tag RENAME v TO w',
    reason: /since altered or dropped the table tag/,
  },
  ...['RENAME v TO w; ALTER TABLE tag ADD v', 'DROP v', 'RENAME TO label'].map((change) => ({
    thief: `DELETE FROM tag /* ${change} */`,
    app: `ALTER TABLE tag ${change}`,
    reason: /since altered or dropped the table tag/,
  })),
  {
    setup: 'CREATE TABLE k(a); INSERT INTO k VALUES (1), (2)',
    thief: 'UPDATE k SET a = 0',
    app: 'CREATE TABLE n(a, b); INSERT INTO n(a) SELECT a FROM k; DROP TABLE k; ALTER TABLE n RENAME TO k',
    reason: /since altered or dropped the table k/,
  },
  { thief: 'UPDATE tag SET v = zeroblob(35e6)', reason: /more rows than can be compared/ },
];

for (const { setup = 'SELECT 1', thief, app = 'SELECT 1', reason } of irreversible) {
  test(`"${thief}" is refused: ${reason.source}`, async (t) => {
    const incident = await Incident.open(t, shop, setup);
    incident.writeAs('thief', thief);
    incident.writeAs('app', app);
    await assert.rejects(incident.undo(), refusal('safety_check', reason));
  });
}

test('a load, and a write before a load or a gap, are refused', async (t) => {
  const incident = await Incident.open(t, shop);
  incident.writeAs('thief', 'DELETE FROM tag');
  await incident.apply('', 'long');
  await assert.rejects(incident.undo(), refusal('safety_check', /a load has replaced/));
  await assert.rejects(incident.undo({ indexes: [incident.index] }), /it is a load/);
  incident.writeAs('app', 'DELETE FROM orders');
  incident.pending.length = 0;
  await incident.backUp({ keep: { count: 9, periodMs: undefined } });
  incident.writeAs('thief', 'DELETE FROM customer');
  await assert.rejects(incident.undo(), refusal('safety_check', /a gap/));
});

test('the command lists conflicts and partial matches, and skips them only if told to', async (t) => {
  const incident = await Incident.open(t, shop);
  const stepFrom = (clientAddress: string, sql: string) =>
    encodeCommand({
      ...decodeCommand(requestOf(1, [sql]).command),
      clientAddress,
      credentialId: 'ab',
    });
  const commit = (...steps: Uint8Array[]) =>
    incident.write([], { interactive: { ...interactiveOf(incident.index), steps } });
  const whole = commit(stepFrom('::ffff:192.0.2.7', 'UPDATE orders SET cents = 0'));
  const partial = commit(
    stepFrom('192.0.2.7', 'DELETE FROM tag'),
    stepFrom('10.0.0.1', 'UPDATE customer SET name = 1'),
  );
  const later = incident.writeAs(
    'app',
    'UPDATE orders SET cents = 5 WHERE id = 2; DELETE FROM tag',
  );
  const byText = await incident.undo({ conditions: { text: 'update orders' } });
  assert.deepEqual([byText.indexes, byText.partial], [[whole], [later]]);
  await assert.rejects(incident.undo({ indexes: [whole, 99] }), refusal('not_found', /99/));

  const output = join(incident.directory, 'undo.sql');
  const undo = (...args: string[]) =>
    stockade(['undo', '--store', incident.storeFile, '--output', output, ...args]);
  const filters = ['--token', 'AB', '--address', '192.0.2.0/24'];
  assert.match((await undo('--text', '')).stderr, /specify either indexes, or filters/);
  const refused = await undo(...filters, '--skip-conflicts');
  assert.match(refused.stderr, /1 writes from before version 1.4.*--skip-partial/s);
  assert.equal(
    refused.stdout,
    `entry ${partial} matches the filters only in part
ENTRY  TABLE   ROW     CONFLICT
${whole}      orders  id = 2  entry ${later} has changed cents, edits

TABLE   INSERT  UPDATE  DELETE
orders  0       2       0
`,
  );
  assert.match((await undo(...filters, '--except', `${partial}`)).stderr, /--skip-conflicts/);
  assert.equal(existsSync(output), false);
  assert.equal((await undo(...filters, '--skip-partial', '--skip-conflicts')).code, 0);
  assert.match((await undo(`${whole}`)).stderr, /undo.sql exists/);
  assert.equal(await incident.apply(readFileSync(output, 'utf8')), '');
  assert.deepEqual(incident.query('SELECT cents, edits FROM orders'), [
    [10, 0],
    [5, 2],
    [30, 0],
  ]);
});
