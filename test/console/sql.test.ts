// The console's SQL and its text forms of values, checked against real SQLite.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import fc from 'fast-check';
import {
  deleteSql,
  type Filter,
  insertSql,
  isEditable,
  listTables,
  readTable,
  selectSql,
  updateSql,
} from '#console/sql/table.ts';
import {
  literalOf,
  storageClassOf,
  textOf,
  toCsv,
  toJson,
  type Value,
  valueFrom,
} from '#console/sql/values.ts';

const open = (script = '') => {
  const database = new DatabaseSync(':memory:', { readBigInts: true, returnArrays: true });
  database.exec(script);
  const all = (sql: string) => database.prepare(sql).all() as unknown as Value[][];
  const query = (sql: string) => Promise.resolve(all(sql));
  const changes = (sql: string) => Number(database.prepare(sql).run().changes);
  return { all, query, changes };
};

const anyValue: fc.Arbitrary<Value> = fc.oneof(
  fc.constant(null),
  fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
  fc.double({ noNaN: true }).filter((value) => !Object.is(value, -0)),
  fc.string({ unit: 'binary' }),
  fc.string({ unit: fc.constantFrom("'", '"', '\0', '\r', '\n', '1', ' ') }),
  fc.uint8Array(),
);

test('every value survives a form and a statement', () => {
  const { all } = open();
  fc.assert(
    fc.property(anyValue, (value) => {
      const entered = valueFrom(storageClassOf(value), textOf(value));
      assert.deepEqual(all(`SELECT ${literalOf(entered)}`), [[value]]);
    }),
    { numRuns: 2000, seed: 1 },
  );
});

test('a form refuses what would not be stored as entered', () => {
  for (const [kind, text] of [
    ['integer', '9223372036854775808'],
    ['integer', '1.5'],
    ['integer', ''],
    ['real', '0x10'],
    ['real', ''],
    ['blob', 'abc'],
    ['blob', "00'"],
  ] as const) {
    assert.throws(() => valueFrom(kind, text), RangeError, text);
  }
});

const awkwardTables = {
  'an integer key':
    "CREATE TABLE t(a INTEGER PRIMARY KEY, v); INSERT INTO t VALUES (9223372036854775806, 'old'), (9223372036854775807, 'old')",
  'equal rows': "CREATE TABLE t(a, v); INSERT INTO t VALUES (1, 'old'), (1, 'old')",
  'NULL keys':
    "CREATE TABLE t(a TEXT PRIMARY KEY, v); INSERT INTO t VALUES (NULL, 'old'), (NULL, 'old')",
  'a column named rowid': "CREATE TABLE t(RowId, v); INSERT INTO t VALUES (1, 'old'), (1, 'old')",
  'a key of blobs and reals':
    "CREATE TABLE t(a, v, b, PRIMARY KEY (b, a)) WITHOUT ROWID; INSERT INTO t VALUES (X'00', 'old', 0.1), (X'00', 'old', 0.2)",
  'a key with its own collation':
    "CREATE TABLE t(a COLLATE NOCASE, v, PRIMARY KEY (a COLLATE BINARY)) WITHOUT ROWID; INSERT INTO t VALUES ('x', 'old'), ('X', 'old')",
  'quotes and a generated column': `CREATE TABLE t("a""; --" PRIMARY KEY, v, g AS (v || 1)); INSERT INTO t VALUES ('''', 'old'), ('''''', 'old')`,
};

for (const [name, script] of Object.entries(awkwardTables)) {
  test(`an edit changes exactly one row or none, in a table with ${name}`, async () => {
    const { all, query, changes } = open(script);
    const table = await readTable(query, 't');
    const select = selectSql(table, [], undefined);
    const [first = [], second = []] = all(select);
    const update = updateSql(table, second, new Map([['v', 'new']]));
    assert.equal(changes(update), 1);
    assert.deepEqual(
      all(select).map((row) => row[1]),
      ['old', 'new'],
    );
    assert.equal(changes(update), 0, 'the row has changed since it was read');
    assert.equal(changes(deleteSql(table, first)), 1);
    assert.equal(changes(deleteSql(table, first)), 0);
    assert.deepEqual(all('SELECT v FROM t'), [['new']]);
  });
}

test('an edit never replaces another row, and misses one that took over the rowid', async () => {
  const { all, query, changes } = open(
    'CREATE TABLE t(a UNIQUE ON CONFLICT REPLACE DEFAULT 3); INSERT INTO t VALUES (1), (2)',
  );
  const table = await readTable(query, 't');
  const [, second = []] = all(selectSql(table, [], undefined));
  assert.throws(() => changes(updateSql(table, second, new Map([['a', 1n]]))), /UNIQUE/);
  assert.throws(() => changes(insertSql(table, new Map([['a', 1n]]))), /UNIQUE/);
  assert.equal(changes(deleteSql(table, second)), 1);
  assert.equal(changes(insertSql(table, new Map())), 1);
  assert.equal(changes(deleteSql(table, second)), 0);
  assert.deepEqual(all('SELECT rowid, a FROM t'), [
    [1n, 1n],
    [2n, 3n],
  ]);
});

test('views, virtual tables and tables without a usable key can only be read', async () => {
  const { all, query } = open(
    'CREATE TABLE t(rowid, _rowid_, oid); CREATE VIEW v AS SELECT 1; CREATE VIRTUAL TABLE f USING fts5(x)',
  );
  const tables = await listTables(query);
  assert.deepEqual(
    tables.map(({ name }) => name),
    ['f', 't', 'v'],
  );
  for (const { name } of tables) {
    const table = await readTable(query, name);
    assert.equal(isEditable(table), false, name);
    all(selectSql(table, [], undefined));
  }
});

test('filters compare numbers as numbers and text as text', async () => {
  const { all, query } = open(
    "CREATE TABLE t(n, s TEXT); INSERT INTO t VALUES (9, '007'), (10, '7'), (NULL, 'It''s 5%')",
  );
  const table = await readTable(query, 't');
  const find = (column: string, operator: Filter['operator'], text = '') =>
    all(selectSql(table, [{ column, operator, text }], { column: 'n', isDescending: true })).map(
      ([n]) => n,
    );
  assert.deepEqual(find('n', '>=', '9'), [10n, 9n]);
  assert.deepEqual(find('s', '=', '007'), [9n]);
  assert.deepEqual(find('s', 'contains', "IT'S 5%"), [null]);
  assert.deepEqual(find('s', 'contains', '_'), []);
  assert.deepEqual(find('n', 'IS NULL'), [null]);
});

test('exports keep all digits, tell NULL from empty text, and keep columns of one name', () => {
  const rows = [[2n ** 63n - 1n, 1, null, '', 'a,"b"\n', Uint8Array.of(0, 255)]];
  const columns = ['id', 'id', 'n', 'e', 'x,y', 'b'];
  assert.equal(
    toCsv(columns, rows),
    'id,id,n,e,"x,y",b\r\n9223372036854775807,1.0,,"","a,""b""\n",00ff\r\n',
  );
  assert.equal(
    toJson(columns, rows),
    '[\n{"id":9223372036854775807,"id:1":1.0,"n":null,"e":"","x,y":"a,\\"b\\"\\n","b":"00ff"}\n]\n',
  );
});
