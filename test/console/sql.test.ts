// The console's SQL and its text forms of values, checked against real SQLite.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { addressFrom, linkTo } from '#console/pages/tables/address.ts';
import { childrenOf, parentsOf } from '#console/pages/tables/relations.ts';
import { readDeleteEffects } from '#console/sql/delete-effects.ts';
import { conditionsOf, type Filter, keyFiltersOf, operators } from '#console/sql/filters.ts';
import { readForeignKeys } from '#console/sql/foreign-keys.ts';
import { fullScansOf, mayHidePosition } from '#console/sql/plan.ts';
import { failSchemaSql, reachesFailClause } from '#console/sql/script.ts';
import {
  deleteSql,
  guessTable,
  insertSql,
  isEditable,
  listTables,
  readTable,
  rowsConditionOf,
  selectSql,
  updateSql,
} from '#console/sql/table.ts';
import {
  editedText,
  literalOf,
  previewOf,
  storageClassOf,
  textOf,
  toCsv,
  toJson,
  type Value,
  valueFrom,
  withLineFeeds,
} from '#console/sql/values.ts';
import { tokensOf } from '#db/sql/tokenizer.ts';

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

test('every value survives a form and a statement', async () => {
  const { all } = open();
  await fc.assert(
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
    assert.equal(changes(deleteSql(table, [first])), 1);
    assert.equal(changes(deleteSql(table, [first])), 0);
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
  const guessed = await guessTable(() => Promise.resolve({ columns: ['a'], types: [''] }), 't');
  assert.throws(() => changes(updateSql(guessed, second, new Map([['a', 1n]]))), /UNIQUE/);
  assert.equal(changes(deleteSql(table, [second])), 1);
  assert.equal(changes(insertSql(table, new Map())), 1);
  assert.equal(changes(deleteSql(table, [second])), 0);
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
    all(
      selectSql(table, conditionsOf(table, [{ column, operator, text }], []), {
        column: 'n',
        isDescending: true,
      }),
    ).map(([n]) => n);
  assert.deepEqual(find('n', '>=', '9'), [10n, 9n]);
  assert.deepEqual(find('s', '=', '007'), [9n]);
  assert.deepEqual(find('s', 'contains', "IT'S 5%"), [null]);
  assert.deepEqual(find('s', 'contains', '_'), []);
  assert.deepEqual(find('n', 'IS NULL'), [null]);
});

test('a filter finds each value as the grid shows it, whatever the type of its column', async () => {
  const { all, query } = open(`CREATE TABLE t(none, text TEXT, int INT, real REAL, blob BLOB);
    INSERT INTO t SELECT column1, column1, column1, column1, column1
      FROM (VALUES (7), ('7'), ('007'), (-1.5), (1e21), (1e-7), (9e999), ('x'), (''), (X'07'));
    CREATE VIEW v AS SELECT none, +text AS text, none || '' AS joined FROM t`);
  for (const name of ['t', 'v']) {
    const table = await readTable(query, name);
    for (const [at, { name: column }] of table.columns.entries()) {
      const shownWith = (...filters: Filter[]) =>
        all(selectSql(table, conditionsOf(table, filters, []), undefined)).map((row) =>
          previewOf(row[at] ?? null),
        );
      const shown = shownWith();
      for (const text of shown) {
        assert.deepEqual(
          shownWith({ column, operator: '=', text }),
          shown.filter((each) => each === text),
        );
        assert.deepEqual(
          shownWith({ column, operator: '<>', text }),
          shown.filter((each) => each !== text),
        );
      }
    }
  }
});

test('exports keep all digits, tell NULL from empty text, and keep columns of one name', () => {
  const rows = [[2n ** 63n - 1n, 1, null, '', 'a,"b"\n', Uint8Array.of(0, 255)]];
  const columns = ['id', 'id', 'n', 'e', 'x,y', 'b'];
  assert.equal(
    toCsv(columns, rows),
    '\ufeffid,id,n,e,"x,y",b\r\n9223372036854775807,1.0,,"","a,""b""\n",00ff\r\n',
  );
  assert.equal(
    toJson(columns, rows),
    '[\n{"id":9223372036854775807,"id:1":1.0,"n":null,"e":"","x,y":"a,\\"b\\"\\n","b":"00ff"}\n]\n',
  );
});

const addressOf = (href = '') => addressFrom(href.split('?')[1] ?? '');

/** In each, the rows of `p` and `c` that belong together have the same `tag`. */
const awkwardKeys = {
  'is implicit, composite and in another order than the columns': `
    CREATE TABLE p(tag, a, b, PRIMARY KEY (b, a)) WITHOUT ROWID;
    CREATE TABLE c(tag, x, y, FOREIGN KEY (X, Y) REFERENCES P);
    INSERT INTO p VALUES (1, 1, 2), (2, 2, 1); INSERT INTO c VALUES (1, 2, 1), (2, 1, 2)`,
  'has values that look alike': `
    CREATE TABLE p(tag INTEGER PRIMARY KEY, k UNIQUE); CREATE TABLE c(tag, k REFERENCES p(K));
    INSERT INTO p(k) VALUES (1), ('1'), (X'31'), ('X''31'''), (''), (X''), (1e300), ('a&b=%+#?'),
      (9223372036854775807), (9223372036854775806), (-9223372036854775808);
    INSERT INTO c SELECT * FROM p`,
  'ignores case in the parent': `
    CREATE TABLE p(tag, k TEXT COLLATE NOCASE PRIMARY KEY); CREATE TABLE c(tag, k REFERENCES p);
    INSERT INTO p VALUES (1, 'A'), (2, 'B'); INSERT INTO c VALUES (1, 'a'), (1, 'A'), (2, 'b')`,
  'ignores case in the child': `
    CREATE TABLE p(tag, k TEXT PRIMARY KEY); CREATE TABLE c(tag, k TEXT COLLATE NOCASE REFERENCES p);
    CREATE INDEX i ON c(k); INSERT INTO p VALUES (1, 'A'), (2, 'a'); INSERT INTO c SELECT * FROM p`,
  'is stored as text in the child': `
    CREATE TABLE p(tag, k INTEGER PRIMARY KEY); CREATE TABLE c(tag, k REFERENCES p);
    INSERT INTO p VALUES (1, 1), (2, 2); INSERT INTO c VALUES (1, '1'), (1, 1), (2, '02')`,
};

for (const [name, script] of Object.entries(awkwardKeys)) {
  test(`links lead in both directions along a foreign key that ${name}`, async () => {
    const { all, query } = open(script);
    const keys = await readForeignKeys(query, ['c', 'p']);
    const [parent, child] = [await readTable(query, 'p'), await readTable(query, 'c')];
    for (const [from, to, follow] of [
      [child, parent, parentsOf],
      [parent, child, childrenOf],
    ] as const) {
      for (const row of all(selectSql(from, [], undefined))) {
        const { filters } = addressOf(follow(from, row, keys)[0]?.href);
        assert.deepEqual(
          all(selectSql(to, conditionsOf(to, filters, keys), undefined)),
          all(selectSql(to, [], undefined)).filter(([tag]) => tag === row[0]),
        );
      }
    }
  });
}

test('a key with a NULL, or without its parent table, leads nowhere', async () => {
  const { query } = open(`CREATE TABLE p(a, b, PRIMARY KEY (a, b));
    CREATE TABLE c(a REFERENCES gone, b, FOREIGN KEY (a, b) REFERENCES p)`);
  const keys = await readForeignKeys(query, ['c', 'p']);
  assert.equal(keys.length, 2);
  assert.deepEqual(parentsOf(await readTable(query, 'c'), [1n, null], keys), []);
});

test('every key survives an address', async () => {
  const table = await readTable(open('CREATE TABLE t("a.b=&")').query, 't');
  await fc.assert(
    fc.property(
      anyValue.filter((value) => value !== null),
      (value) => {
        const { filters } = addressOf(
          linkTo('t', { filters: keyFiltersOf(['a.b=&'], 'is', [value]) }),
        );
        assert.deepEqual(conditionsOf(table, filters, []), [`"a.b=&" = ${literalOf(value)}`]);
      },
    ),
    { numRuns: 500, seed: 1 },
  );
});

test('the text of a filter is one literal or is refused, whatever its operator', async () => {
  const { query } = open('CREATE TABLE t(a UNIQUE REFERENCES t(a))');
  const table = await readTable(query, 't');
  const keys = await readForeignKeys(query, ['t']);
  const attacks = [
    '1 OR 1',
    '1\nOR 1',
    "'' OR ''",
    "x'' OR x''",
    "'; DELETE FROM t; --'",
    '(SELECT 1)',
  ];
  for (const operator of [...operators, 'is', 'refers to'] as const) {
    const tokensFor = (text: string) =>
      tokensOf(conditionsOf(table, [{ column: 'a', operator, text }], keys).join()).length;
    for (const text of attacks) {
      if ((operator === 'is' || operator === 'refers to') && !text.startsWith("'"))
        assert.throws(() => tokensFor(text), /invalid key/);
      else assert.equal(tokensFor(text), tokensFor('1'), `${operator} ${text}`);
    }
  }
});

test('the predicted effects of a delete are those that SQLite has, through cycles and diamonds', async () => {
  const { all, query, changes } = open(`
    CREATE TABLE parent(id INTEGER PRIMARY KEY, up REFERENCES parent ON DELETE CASCADE);
    CREATE TABLE child(k, n, a REFERENCES parent ON DELETE CASCADE, b REFERENCES parent ON DELETE CASCADE,
      c REFERENCES parent, PRIMARY KEY (k, n)) WITHOUT ROWID;
    CREATE TABLE found(k, n, FOREIGN KEY (k, n) REFERENCES child ON DELETE SET NULL);
    CREATE TRIGGER noted AFTER UPDATE ON FOUND BEGIN SELECT 1; END;
    INSERT INTO parent VALUES (1, 3), (2, 1), (3, 2), (4, NULL), (5, NULL);
    INSERT INTO child VALUES ('1', 1, 2, 3, 1), (1, 1, 3, 4, NULL), (X'31', 1, 4, 4, 5);
    INSERT INTO found SELECT k, n FROM child`);
  const table = await readTable(query, 'parent');
  const rows = all(selectSql(table, [], undefined));
  const predict = (selected: Value[][]) =>
    readDeleteEffects(query, 'parent', rowsConditionOf(table, selected));

  assert.deepEqual((await predict(rows.slice(4))).effects, [
    { table: 'child', action: 'NO ACTION', rows: 1 },
  ]);
  assert.throws(() => changes(deleteSql(table, rows.slice(4))), /FOREIGN KEY/);

  const { stillHolds, ...prediction } = await predict(rows.slice(0, 2));
  assert.deepEqual(all(`SELECT ${stillHolds}`), [[1n]]);
  assert.deepEqual(prediction, {
    effects: [
      { table: 'child', action: 'CASCADE', rows: 2 },
      { table: 'parent', action: 'CASCADE', rows: 1 },
      { table: 'found', action: 'SET NULL', rows: 2 },
    ],
    isComplete: true,
    triggers: ['noted'],
  });
  changes(deleteSql(table, rows.slice(0, 2)));
  assert.deepEqual(
    all('SELECT (SELECT count(*) FROM parent), (SELECT count(*) FROM child), count(k) FROM found'),
    [[2n, 1n, 1n]],
  );
});

test('the children of a composite key are found by their index', async () => {
  const { all, query } = open(`CREATE TABLE p(a INT, b TEXT, PRIMARY KEY (a, b));
    CREATE TABLE c(a INT, b TEXT, v, FOREIGN KEY (a, b) REFERENCES p); CREATE INDEX i ON c(a, b)`);
  const keys = await readForeignKeys(query, ['c', 'p']);
  const table = await readTable(query, 'c');
  const filters = keyFiltersOf(['a', 'b'], 'refers to', [1n, 'x']);
  const select = selectSql(table, conditionsOf(table, filters, keys), undefined);
  assert.doesNotMatch(all(`EXPLAIN QUERY PLAN ${select}`).join(), /SCAN/);
});

test('a row of any values is found as it was read, also in a table of 1,500 columns', async () => {
  const types = ['', 'TEXT COLLATE NOCASE', 'INTEGER', 'REAL', 'NUMERIC'];
  for (const [width, numRuns] of [
    [5, 300],
    [1500, 1],
  ] as const) {
    const columns = Array.from({ length: width }, (_, at) => `c${at} ${types[at % types.length]}`);
    const { all, query, changes } = open(`CREATE TABLE t(${columns.join()})`);
    const table = await readTable(query, 't');
    await fc.assert(
      fc.property(fc.array(anyValue, { minLength: width, maxLength: width }), (values) => {
        changes(`INSERT INTO t VALUES (${values.map(literalOf).join()})`);
        assert.equal(changes(deleteSql(table, all(selectSql(table, [], undefined)))), 1);
      }),
      { numRuns, seed: 1 },
    );
  }
});

test('typing a character anywhere in a text changes none of its line ends', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom('a', '\r', '\n') }), fc.nat(), (text, place) => {
      const shown = withLineFeeds(text);
      const at = place % (shown.length + 1);
      const typed = `${shown.slice(0, at)}!${shown.slice(at)}`;
      const edited = editedText(text, typed);
      assert.deepEqual([withLineFeeds(edited), edited.replace('!', '')], [typed, text]);
    }),
    { numRuns: 500, seed: 1 },
  );
});

test('a scan is full unless it ends at a LIMIT', () => {
  const { all } = open('CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE INDEX i ON t(a)');
  for (const [sql, scans] of [
    ['SELECT * FROM t ORDER BY a DESC LIMIT 3', 0],
    ['SELECT (SELECT b FROM t ORDER BY id LIMIT 1)', 0],
    ['SELECT x.b FROM t x JOIN t y ON y.id = x.a ORDER BY x.id LIMIT 3', 0],
    ["SELECT * FROM json_each('[]')", 0],
    ['SELECT * FROM t ORDER BY id', 1],
    ['SELECT * FROM t ORDER BY b LIMIT 3', 1],
    ['SELECT * FROM t WHERE b = 1 ORDER BY id LIMIT 3', 1],
    ['SELECT sum(b) FROM t LIMIT 1', 1],
  ] as const)
    assert.equal(fullScansOf(sql, all(`EXPLAIN QUERY PLAN ${sql}`)).length, scans, sql);
});

test('a value that may have been the number of a column is told from others', () => {
  for (const [clause, expected] of [
    ['GROUP BY ?', true],
    ['ORDER BY a, ? DESC LIMIT ?', true],
    ['WHERE a IN (SELECT b FROM u ORDER BY ?)', true],
    ['ORDER BY a LIMIT ?, ?', false],
    ['GROUP BY substr(a, ?) HAVING b > ?', false],
  ] as const)
    assert.equal(mayHidePosition(`SELECT a FROM t ${clause}`), expected, clause);
});

test('only a FAIL that a statement can reach may keep its rows', () => {
  const { all } = open(`
    CREATE TABLE u(v UNIQUE);
    CREATE TABLE Own(v UNIQUE ON CONFLICT FAIL REFERENCES other);
    CREATE TABLE parent(id INTEGER PRIMARY KEY);
    CREATE TABLE child(id REFERENCES "Parent" ON DELETE CASCADE);
    CREATE TABLE log(v);
    CREATE TABLE plain(id REFERENCES own(v));
    CREATE TRIGGER note AFTER DELETE ON child BEGIN INSERT INTO [LOG] VALUES (1); END;
    CREATE TRIGGER stop BEFORE INSERT ON log BEGIN SELECT RAISE(FAIL, 'no'); END;`);
  for (const [sql, expected] of [
    ['INSERT INTO u VALUES (1), (1)', false],
    ['INSERT INTO plain VALUES (1)', false],
    ['INSERT INTO main."OWN" VALUES (1), (1)', true],
    ['INSERT INTO log VALUES (1)', true],
    ['DELETE FROM parent', true],
  ] as const)
    assert.equal(reachesFailClause(sql, all(failSchemaSql)), expected, sql);
});
