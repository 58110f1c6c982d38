// libSQL's vector SQL and sqlite-vec's tables. test/orms compares the former with libSQL itself.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import { verifyBackupFile } from '#db/backup/backup-state.ts';
import { parameterize } from '#db/sql/parameterize.ts';
import { parseText } from '#db/sql/statement-text.ts';
import { TableRules } from '#security/auth/table-rules.ts';
import { authorizeText, queryJson, temporaryDirectory } from '#test/db/support.ts';
import { openDatabase } from './support.ts';

const withAxes = (t: TestContext) => {
  const database = openDatabase(t);
  database.succeeds(
    'CREATE TABLE t(id INTEGER PRIMARY KEY, v F32_BLOB(3))',
    'CREATE INDEX i ON t(libsql_vector_idx(v))',
    "INSERT INTO t(v) VALUES (vector32('[1,0,0]')), (vector32('[0,1,0]')), (vector('[0,0,1]'))",
  );
  return database;
};

const near = "'[0.1,0.9,0]'";

test('rows are ordered by their distance from a vector', (t) => {
  const { run } = withAxes(t);
  for (const name of ['vector_distance_cos', 'vector_distance_l2']) {
    const query = `SELECT id, vector_extract(v) FROM t ORDER BY ${name}(v, vector32(${near})) LIMIT 1`;
    assert.deepEqual(run(query), [[2, '[0,1,0]']]);
  }
});

test('blobs and text have the formats of libSQL', (t) => {
  const { run } = openDatabase(t);
  const text = '[0.1,0.123456789,1234567,1e10,1e-5,0.0001,-0,100000.5,1e-40,1.015625]';
  assert.deepEqual(run("SELECT hex(vector32(' [ 1e2 , -2. , .5,+1] ')), vector_extract(?)", text), [
    [
      '0000C842000000C00000003F0000803F',
      '[0.1,0.123457,1.23457e+06,1e+10,1e-05,0.0001,0,100001,9.99995e-41,1.01563]',
    ],
  ]);
});

test('a distance is computed by sqlite-vec unless that would rename a column, with one result', (t) => {
  const { reader, run } = withAxes(t);
  const call = 'vector_distance_cos(v, ?)';
  const [aliased, bare] = [`SELECT ${call} AS d FROM t`, `SELECT ${call} FROM t`];
  const textOf = (text: string): string => {
    const result = authorizeText(reader, text);
    return result.kind === 'allowed' ? (result.instead ?? text) : assert.fail(text);
  };
  assert.match(textOf(aliased), /vec_distance_cosine\(v, vector32\(\?\)\)/);
  assert.deepEqual(JSON.parse(queryJson(reader, [[textOf(bare), '[1,2,3]']]))[0].columns, [call]);
  assert.deepEqual(run(aliased, '[1,2,3]'), run(bare, '[1,2,3]'));
});

test('vector_top_k gives the exact neighbours, in every place where a table can stand', (t) => {
  const { run, succeeds } = withAxes(t);
  succeeds("INSERT INTO t VALUES (4, NULL), (5, vector('[0,0,0]'))");
  const top = `vector_top_k('i', ${near}, 2)`;
  for (const query of [
    `SELECT * FROM ${top}`,
    `SELECT rowid FROM ${top}`,
    `SELECT vector_top_k.id FROM ${top} JOIN t ON t.rowid = vector_top_k.id`,
    `SELECT t.id FROM ${top} AS k JOIN t ON k.rowid = t.rowid`,
    `SELECT k.id FROM ${top}k`,
    `WITH t AS (SELECT id FROM ${top} WHERE id > 0) SELECT * FROM t`,
    "SELECT id FROM VECTOR_TOP_K('main.I', (SELECT v FROM t WHERE id = 2), 2.0)",
    `SELECT id FROM vector_top_k('i', (SELECT v FROM t JOIN ${top} USING (id) ORDER BY id DESC), 2)`,
  ]) {
    assert.deepEqual(run(query), [[2], [1]], query);
  }
  assert.deepEqual(
    run("SELECT ?, id FROM vector_top_k('i', ?, ?) WHERE id <> ?", 'a', '[0,0,1]', 9, 1),
    [
      ['a', 3],
      ['a', 2],
      ['a', 5],
    ],
  );
  succeeds(`CREATE VIEW nearest AS SELECT id FROM ${top}`, 'DELETE FROM t WHERE id IN nearest');
  assert.deepEqual(run('SELECT id FROM t'), [[3], [4], [5]]);
  const { text } = parameterize(`SELECT id FROM ${top}`, new Set()) ?? {};
  assert.equal(text, "SELECT id FROM vector_top_k('i', ?, ?)");
});

test('an index has its metric, its WHERE clause, and the key of a WITHOUT ROWID table', (t) => {
  const { run, succeeds, assertCopiesMatch } = openDatabase(t);
  succeeds(
    `CREATE TABLE w(name TEXT PRIMARY KEY, v FLOAT32(2), shown) WITHOUT ROWID;
     CREATE INDEX cosine ON w(libsql_vector_idx(v, 'compress_neighbors=float8'));
     CREATE INDEX l2 ON w(libsql_vector_idx("v", 'metric=l2')) WHERE w.shown`,
    "INSERT INTO w VALUES ('far', '[9,0]', 1), ('near', '[1,1]', 1), ('hidden', '[1,0.1]', 0)",
  );
  assert.deepEqual(run("SELECT * FROM vector_top_k('cosine', '[1,0]', 1)"), [['far']]);
  assert.deepEqual(run("SELECT * FROM vector_top_k('l2', '[1,0]', 9)"), [['near'], ['far']]);
  succeeds('ALTER TABLE w RENAME v TO embedding', 'ALTER TABLE w RENAME TO renamed');
  assert.deepEqual(run("SELECT * FROM vector_top_k('cosine', '[1,1]', 1)"), [['near']]);
  assertCopiesMatch();
});

test('a bad vector or index gives a clear error and changes nothing', (t) => {
  const { fails, run, succeeds } = withAxes(t);
  succeeds("CREATE TABLE u(v F32_BLOB(3), wide F64_BLOB(3)); INSERT INTO u(v) VALUES ('[1]')");
  for (const [text, error] of [
    ["INSERT INTO t(v) VALUES ('[1,2,3]'), (vector('[1,2]'))", /dimensions are different: 2 != 3/],
    ["UPDATE t SET v = x'0000c07f0000000000000000'", /invalid float at position 0: 'NaN'/],
    ['UPDATE t SET v = substr(v, 1, 11)', /11 bytes is truncated/],
    ["SELECT vector32('[1,NaN]')", /invalid float at position 1: 'NaN'/],
    ["SELECT vector32('[1e40]')", /invalid float at position 0: 'Infinity'/],
    ["SELECT vector32('[1,]')", /invalid float at position 1/],
    ["SELECT vector32('[1,2')", /end with '\]'/],
    ['SELECT vector_extract(NULL)', /expected TEXT or BLOB, got NULL/],
    ["SELECT vector64('[1]')", /only 32-bit floats/],
    ["SELECT 1 FROM t ORDER BY vector_distance_cos(v, '[1,2]')", /has 3 dimensions.* has 2/],
    ["SELECT 1 FROM t ORDER BY vector_distance_l2(v, '[1,2,nan]')", /invalid float/],
    ["SELECT vector_distance_l2(v, x'000000') FROM t", /3 bytes is truncated/],
    ["SELECT * FROM vector_top_k('i', '[1,2]', 1)", /has 3 dimensions.* has 2/],
    [`SELECT * FROM vector_top_k('i', ${near}, -1)`, /k must be a non-negative integer/],
    [`SELECT * FROM vector_top_k('j', ${near}, 1)`, /no such vector index: j/],
    [`SELECT * FROM vector_top_k(?, ${near}, 1)`, /with a literal as the index/],
    ['CREATE INDEX j ON u(libsql_vector_idx(v))', /dimensions are different: 1 != 3/],
    ['CREATE INDEX j ON u(libsql_vector_idx(wide))', /'F64_BLOB\(3\)', and only F32_BLOB/],
    ["CREATE INDEX j ON t(libsql_vector_idx(v, 'metric=dot'))", /must be 'cosine' or 'l2'/],
    ['CREATE INDEX j ON t(libsql_vector_idx(v), id)', /write it as libsql_vector_idx/],
    ['CREATE INDEX j ON t(libsql_vector_idx(missing))', /no such column: missing/],
  ] as const) {
    fails(text, error);
  }
  assert.deepEqual(run('SELECT vector_extract(v) FROM t'), [['[1,0,0]'], ['[0,1,0]'], ['[0,0,1]']]);
});

const withVec0 = (t: TestContext) => {
  const database = withAxes(t);
  database.succeeds(
    'CREATE VIRTUAL TABLE plain USING vec0(e float[2])',
    `CREATE VIRTUAL TABLE rich USING vec0(id TEXT PRIMARY KEY, owner INTEGER PARTITION KEY,
       e FLOAT[2] distance_metric=cosine, small int8[2], bits bit[8], score FLOAT, kind TEXT,
       +body TEXT, chunk_size=8)`,
    "INSERT INTO plain(rowid, e) VALUES (7, '[1,0]'), (9, '[0,1]'), (11, '[5,5]')",
    `WITH n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < 30)
     INSERT INTO rich SELECT 'r' || i, i % 2, json_array(i, 30 - i), vec_int8(json_array(i, -i)),
       vec_bit(x'a5'), i * 1.0, 'a rather long kind ' || (i % 3), 'body ' || i FROM n`,
  );
  return database;
};

test('vec0 tables are written, searched, replicated, dumped and dropped', (t) => {
  const { run, succeeds, fails, assertCopiesMatch } = withVec0(t);
  succeeds("UPDATE plain SET e = '[0,3]' WHERE rowid = 9", "DELETE FROM rich WHERE id = 'r30'");
  fails("INSERT INTO plain(e) VALUES ('[2,2]'), ('[1]')", /Expected 2 dimensions but received 1/);
  fails(
    "INSERT INTO rich(id, e, small, bits) VALUES ('x', '[1,1]', vec_int8('[1,1]'), vec_bit(x'00'))",
    /Expected float/,
  );
  assert.deepEqual(run("SELECT rowid, distance FROM plain WHERE e MATCH '[0,0]' AND k = 2"), [
    [7, 1],
    [9, 3],
  ]);
  const search = "SELECT id, body FROM rich WHERE e MATCH '[1,0]' AND owner = 0 AND k = 1";
  assert.deepEqual(run(search), [['r28', 'body 28']]);
  succeeds(`INSERT INTO log SELECT id FROM (${search})`, 'ANALYZE');
  assert.deepEqual(run('SELECT sum(value) FROM plain, vec_each(plain.e)'), [[14]]);
  succeeds('DROP TABLE sqlite_stat1; DROP TABLE sqlite_stat4');
  assertCopiesMatch();
  succeeds('DROP TABLE rich; DROP TABLE plain');
  assert.deepEqual(run("SELECT name FROM sqlite_schema WHERE name GLOB '[pr]*'"), []);
});

test('a row that a vec0 table rejects leaves nothing behind, also in a transaction', (t) => {
  const { replicas, run, succeeds, fails, assertCopiesMatch } = openDatabase(t);
  succeeds('CREATE VIRTUAL TABLE v USING vec0(e float[2], kind text, +body text)');
  const inserts = ["'[1,1]', 'a', 5", "'[1,1]', 5, 'a'", "x'000000', 'a', 'a'"].map(
    (values) => `INSERT INTO v(e, kind, body) VALUES (${values})`,
  );
  for (const insert of inserts) fails(insert, /type mismatch|Expected text|BLOB length/);
  replicas.send(['BEGIN', ...inserts, 'COMMIT']);
  replicas.begin();
  for (const insert of inserts) assert.match(replicas.step([insert]).text, /"error"/);
  replicas.step(["INSERT INTO v(e, kind, body) VALUES ('[2,2]', 'a', 'kept')"]);
  replicas.finish();
  assert.deepEqual(run('SELECT rowid, body FROM v'), [[1, 'kept']]);
  assertCopiesMatch();
});

const oddValues = [
  ...['NULL', '0', '1', '-5', '4294967296', '1.5', '-0.0', '9e999', "''", "'5'", "x''", "x'00ff'"],
  ...["'longer than twelve bytes'", "'a' || char(0) || 'b'", "CAST(x'61ff' AS TEXT)"],
];

for (const key of ['id integer primary key', 'id text primary key']) {
  test(`EXT-04 the dump of a vec0 table loads, whatever was written to it (${key})`, (t) => {
    const { replicas, run, succeeds, assertCopiesMatch } = openDatabase(t);
    const columns = [
      ['owner', 'owner text partition key', "'o'"],
      ['label', 'label text', "'a'"],
      ['amount', 'amount integer', '1'],
      ['score', 'score float', '1.5'],
      ['shown', 'shown boolean', '1'],
      ['Note', '+Note TEXT', "'n'"],
      ['whole', '+whole int', '1'],
      ['part', '+part double', '1.5'],
      ['bytes', '+ bytes b', "x'01'"],
    ] as const;
    const definitions = columns.map(([, definition]) => definition).join();
    succeeds(`CREATE VIRTUAL TABLE v USING vec0(${key}, e int8[2], ${definitions}, chunk_size=8)`);
    const insert = (id: string, column = '', value = ''): string => {
      const values = columns.map(([name, , usual]) => (name === column ? value : usual));
      return `INSERT INTO v VALUES (${id}, vec_int8('[1,2]'), ${values.join()})`;
    };
    let count = 100;
    const nextId = (): string => (key.includes('text') ? `'r${count++}'` : String(count++));
    // Many of these fail, and the others continue.
    const writes = oddValues.flatMap((value) => [
      insert(value),
      ...columns.flatMap(([column]) => {
        const id = nextId();
        const update = `UPDATE v SET ${column} = ${value} WHERE id = ${id}`;
        return [insert(nextId(), column, value), insert(id), update];
      }),
    ]);
    replicas.send(writes);
    assert.deepEqual(run('SELECT count(DISTINCT typeof(note)) FROM v'), [[5]]);
    assertCopiesMatch();
  });
}

test('SQL cannot damage the storage of a vec0 table, or reach a file', (t) => {
  const { fails, succeeds, assertCopiesMatch } = withVec0(t);
  for (const text of [
    "UPDATE plain_vector_chunks00 SET vectors = x''",
    'DROP TABLE plain_vector_chunks00',
    'CREATE TABLE plain_vector_chunks01(a)',
    'ALTER TABLE log RENAME TO plain_vector_chunks01',
    'CREATE TRIGGER x AFTER INSERT ON plain_vector_chunks00 BEGIN SELECT 1; END',
  ]) {
    fails(text, /^refused: .* belongs to a virtual table/);
  }
  fails('DELETE FROM plain_rowids', /may not be modified/);
  fails('ALTER TABLE main.plain RENAME TO other', /^refused: sqlite-vec cannot rename/);
  fails('INSERT INTO log SELECT value FROM plain_info', /^refused: a write cannot read/);
  fails('INSERT INTO log VALUES (vec_version())', /^refused/);
  fails('CREATE VIRTUAL TABLE x USING vec0(e float[2], a t)', /^refused/);
  fails('CREATE TABLE x_auxiliary(a); CREATE VIRTUAL TABLE x USING vec0(e float[2])', /^refused/);
  fails("SELECT vec_npy_file('/etc/passwd')", /no such function/);
  fails("SELECT * FROM vec_npy_each(x'00')", /no such table/);
  fails("INSERT INTO plain(rowid, e) VALUES (9223372036854775807, '[1,1]')", /rowids end at/);
  succeeds("UPDATE sqlite_sequence SET seq = 9223372036854775807 WHERE name = 'rich_chunks'");
  fails(
    "INSERT INTO rich VALUES ('x', 5, '[1,1]', vec_int8('[1,1]'), vec_bit(x'00'), 1.0, '', '')",
    /rowids end at/,
  );
  assertCopiesMatch();
});

test('table rules apply to vector searches', (t) => {
  const { reader } = withVec0(t);
  const deniedAction = (tables: readonly string[], text: string): string | undefined => {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'allowed', text);
    return new TableRules(tables, tables).deniedAction(result);
  };
  for (const [table, text] of [
    ['t', `SELECT count(*) FROM vector_top_k('i', ${near}, 1)`],
    ['plain', "SELECT value FROM plain, vec_each(e) WHERE e MATCH '[1,1]' AND k = 1"],
    ['plain', "INSERT INTO plain(e) VALUES ('[1,1]')"],
  ] as const) {
    assert.equal(deniedAction([table], text), undefined);
    assert.match(String(deniedAction(['log'], text)), new RegExp(`the table ${table}$`));
  }
  const storage = 'SELECT vectors FROM plain_vector_chunks00';
  assert.equal(deniedAction(['plain_vector_chunks00'], storage), 'read the table plain');
});

test('a SQLite without the extensions reads a backup, and writes once the index is dropped', (t) => {
  const path = join(temporaryDirectory(t), 'backup.sqlite');
  using engine = withVec0(t).open();
  engine.execute(`VACUUM INTO '${path}'`);
  assert.ok(verifyBackupFile(path).rows > 30);
  using plain = new DatabaseSync(path);
  assert.equal(plain.prepare('SELECT length(v) FROM t').all().length, 3);
  const insert = 'INSERT INTO t(v) VALUES (NULL)';
  assert.throws(() => plain.exec(insert), /unknown function: libsql_vector_idx/);
  plain.exec(`DROP INDEX i; ${insert}`);
  assert.equal(plain.prepare('PRAGMA integrity_check').get()?.['integrity_check'], 'ok');
});

test("the guide's examples run", (t) => {
  const { run, fails } = openDatabase(t);
  const guide = readFileSync(
    new URL('../../../docs/guides/vector-search.md', import.meta.url),
    'utf8',
  );
  const [hybrid, vec0, replaced, quantized, guarded] = [
    ...guide.matchAll(/```sql\n(.*?)```/gs),
  ].map(([, script = '']) =>
    parseText(script)
      .statements.map(({ text }) => {
        const result = run(text);
        assert.ok(Array.isArray(result), `${text}: ${JSON.stringify(result)}`);
        return result;
      })
      .at(-1),
  );
  assert.deepEqual(hybrid, [
    ['Tuning a bicycle wheel'],
    ['Fixing a flat tyre'],
    ['The wheel of the year'],
  ]);
  assert.match(JSON.stringify(vec0), /^\[\[1,0\.006\d+\]\]$/);
  assert.deepEqual(replaced, [[1, '[0,1,0]', 'fr']]);
  assert.deepEqual(quantized, [[1, '[4,5,6]', 'first']]);
  assert.deepEqual(guarded, [[1]]);
  // What the guide says does not work.
  const insert = "INTO passage (rowid, embedding, language) VALUES (1, '[1,1,1]', 'en')";
  for (const verb of ['INSERT OR REPLACE', 'REPLACE', 'INSERT OR IGNORE'])
    fails(`${verb} ${insert}`, /UNIQUE constraint failed/);
  fails(`INSERT ${insert} ON CONFLICT DO NOTHING`, /UPSERT not implemented/);
  fails("UPDATE small SET embedding = vec_int8('[7,8,9]') WHERE rowid = 1", /Updated vector/);
  fails("UPDATE small SET title = 'second'", /Updated vector/);
  assert.deepEqual(run("UPDATE small SET title = 'second' WHERE rowid = 1"), []);
});
