// Query results of a reader, and each layer of its sandbox in isolation.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { openReader, type Reader } from '#db/reader/sqlite-reader.ts';
import { currentDatabaseFiles, prepareDatabaseFiles } from '#db/storage/database-files.ts';
import { openQueryConnection, type QueryConnection } from '#db/storage/query-connection.ts';
import type { Writer } from '#db/writer/writer.ts';
import { renderBits } from '#protocol/outcome.ts';
import {
  authorizeText,
  effects,
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const setUp = (t: TestContext): { readonly writer: Writer; readonly reader: Reader } => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE t(a INTEGER, b TEXT)',
    "INSERT INTO t VALUES(1, 'x'), (2, 'y')",
  ]);
  return { writer, reader: readerIn(t, directory) };
};

test('a directory without a database, and a file without our tables, are refused', (t) => {
  const dataDirectory = join(temporaryDirectory(t), 'data');
  const refused = (error: unknown): boolean =>
    error instanceof CodedError && error.code === 'data_directory_foreign';
  mkdirSync(dataDirectory, { mode: 0o700 });
  assert.throws(() => openReader({ dataDirectory, ...effects }), refused);
  prepareDatabaseFiles(dataDirectory, effects);
  assert.throws(() => openReader({ dataDirectory, ...effects }), refused);
});

test('each statement has its own result or SQLite error', (t) => {
  const { reader } = setUp(t);
  assert.equal(
    queryJson(reader, [
      'SELECT a FROM t WHERE a = 1',
      'SELECT nope',
      'SELECT abs(a - 9223372036854775807 - 2) FROM t',
    ]),
    '[{"columns":["a"],"types":["integer"],"values":[[1]]},{"error":"no such column: nope"},{"error":"integer overflow"}]',
  );
  assert.equal(queryJson(reader, ['']), '[]');
  assert.equal(queryJson(reader, ['-- nothing', ';']), '[{},{}]');
});

test('associative errors include empty rows; on the unified endpoint only run-time errors do', (t) => {
  const { reader } = setUp(t);
  const statements = ['SELECT * FROM nope', 'SELECT abs(a - 9223372036854775807 - 2) FROM t'];
  const render = renderBits.wanted | renderBits.associative;
  assert.equal(
    queryJson(reader, statements, { render }),
    '[{"rows":[],"error":"no such table: nope"},{"rows":[],"error":"integer overflow"}]',
  );
  assert.equal(
    queryJson(reader, statements, { render: render | renderBits.rows }),
    '[{"error":"no such table: nope"},{"rows":[],"error":"integer overflow"}]',
  );
});

test('named values count towards the position of a positional value', (t) => {
  const { reader } = setUp(t);
  const values = (text: string, places: readonly number[], ...positional: bigint[]): string => {
    const statement = { text: 0, positional, named: [['a', 1n] as const], places };
    const request = { texts: [text], statements: [statement], transaction: false, render: 1 };
    const { json } = reader.read({ ...request, rowsMax: 10, bytesMax: 1000 });
    return json.toString('utf8');
  };
  assert.match(values('SELECT :a, ?', [2], 2n), /"values":\[\[1,2\]\]/);
  assert.match(values('SELECT ?, :a, ?', [1, 3], 7n, 8n), /"values":\[\[7,1,8\]\]/);
  // The second statement skips the values that the first one consumed.
  assert.match(values('SELECT :a; SELECT ?', [2], 2n), /\[\[2\]\]/);
  assert.match(
    values('SELECT :a, ?, ?', [2], 2n),
    /not enough args to execute query: want 3 got 2/,
  );
});

test('missing parameters are an error, extra ones are ignored, and a name binds every occurrence', (t) => {
  const { reader } = setUp(t);
  assert.equal(
    queryJson(reader, [
      ['SELECT ?, ?', 1n],
      ['SELECT ?5', 1n],
      ['SELECT ?', 1n, 2n],
    ]),
    '[{"error":"not enough args to execute query: want 2 got 1"},{"error":"not enough args to execute query: want 5 got 1"},{"columns":["?"],"types":["integer"],"values":[[1]]}]',
  );
  const named = (text: string, ...values: readonly (readonly [string, bigint])[]): string => {
    const statement = { text: 0, positional: [7n], named: values };
    const request = { texts: [text], statements: [statement], transaction: false, render: 1 };
    return reader.read({ ...request, rowsMax: 10, bytesMax: 1000 }).json.toString('utf8');
  };
  const values = (json: string): string => /"values":(.*)\}$/.exec(json)?.[1] ?? json;
  assert.equal(
    values(named('SELECT ?, :a, @a, $b', ['a', 1n], ['b', 2n], ['c', 3n])),
    '[[7,1,1,2]]',
  );
  assert.equal(values(named('SELECT :a, ?1, ?3', ['x', 5n], ['y', 6n])), '[[7,7,null]]');
  assert.equal(values(named('SELECT :a, :b', ['x', 5n])), '[[7,null]]');
  assert.equal(
    named('SELECT :a', [':a', 5n]),
    '{"error":"name \\":a\\" does not begin with a letter"}',
  );
});

test('writes are refused and change nothing', (t) => {
  const { reader, writer } = setUp(t);
  const refused = '[{"error":"attempt to change database via query operation"}]';
  for (const text of [
    'INSERT INTO t VALUES(3, 4)',
    'INSERT INTO t VALUES(3, 4) RETURNING a',
    'UPDATE t SET a = 1',
    'DELETE FROM t',
    'CREATE TABLE u(a)',
    'DROP TABLE t',
    'ANALYZE',
    'WITH x AS (SELECT 1) INSERT INTO t SELECT 1, 2',
    'DELETE FROM t; SELECT 1',
    'SELECT 1; DELETE FROM t',
  ]) {
    assert.equal(queryJson(reader, [text]), refused, text);
  }
  assert.equal(reader.isIntact(), true);
  assert.match(executeJson(writer, ['SELECT count(*) FROM t'], { render: 17 }), /\[\[2\]\]/);
});

test('a text with several queries returns the result of the last', (t) => {
  const { reader } = setUp(t);
  assert.equal(
    queryJson(reader, [['SELECT ?; SELECT ? AS n; -- done', 1n, 2n], 'SELECT nope; SELECT 1']),
    '[{"columns":["n"],"types":["integer"],"values":[[2]]},{"error":"no such column: nope"}]',
  );
});

test('exceeding the row or byte limit is an error, not a truncated result', (t) => {
  const { reader } = setUp(t);
  assert.equal(
    queryJson(reader, ['SELECT a FROM t', 'SELECT 1 AS one'], { rowsMax: 1 }),
    '[{"error":"result too large: more than 1 rows; select less, or raise db.maxRows"},{"columns":["one"],"types":["integer"],"values":[[1]]}]',
  );
  assert.match(queryJson(reader, ['SELECT a FROM t'], { rowsMax: 2 }), /\[\[1\],\[2\]\]/);
  // The limit counts UTF-8 bytes, three for each of these characters.
  const text = "SELECT '漢漢漢漢漢漢漢漢漢漢' AS s";
  const fullResult = queryJson(reader, [text]);
  const bytes = Buffer.byteLength(fullResult) - 2;
  assert.equal(queryJson(reader, [text], { bytesMax: bytes }), fullResult);
  assert.match(
    queryJson(reader, [text], { bytesMax: bytes - 1 }),
    /^\[\{"error":"result too large/,
  );
});

test('a read reports its applied index, and the next read sees later writes', (t) => {
  const { reader, writer } = setUp(t);
  const request = {
    texts: ['SELECT count(*) AS n FROM t'],
    statements: [{ text: 0, positional: [], named: [] }],
    transaction: true,
    render: 1,
    rowsMax: 10,
    bytesMax: 1000,
  };
  assert.equal(reader.read(request).appliedIndex, 1);
  executeJson(writer, ["INSERT INTO t VALUES(3, 'z')"]);
  const second = reader.read(request);
  assert.equal(second.appliedIndex, 2);
  assert.match(second.json.toString('utf8'), /\[\[3\]\]/);
});

test('a schema change updates the columns and types of a cached query', (t) => {
  const { reader, writer } = setUp(t);
  assert.match(queryJson(reader, ['SELECT * FROM t']), /"columns":\["a","b"\]/);
  executeJson(writer, ['ALTER TABLE t ADD COLUMN c REAL DEFAULT 2.5']);
  assert.match(
    queryJson(reader, ['SELECT * FROM t']),
    /"columns":\["a","b","c"\],"types":\["integer","text","real"\],"values":\[\[1,"x",2.5\]/,
  );
});

test('integers beyond 2^53 are exact however often a text has run before', (t) => {
  const { reader, writer } = setUp(t);
  executeJson(writer, [['INSERT INTO t VALUES(?, ?)', 9007199254740993n, 'big']]);
  for (let run = 0; run < 4; run++) {
    assert.match(queryJson(reader, ['SELECT a, b FROM t']), /\[9007199254740993,"big"\]/);
  }
});

test('schema queries hide internal tables', (t) => {
  const { reader } = setUp(t);
  const names = '[{"columns":["name"],"types":["text"],"values":[["t"]]}]';
  for (const text of [
    'SELECT name FROM sqlite_schema',
    "SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name",
    'SELECT main.sqlite_master.name FROM main.sqlite_master',
    'SELECT s.name FROM "sqlite_schema" AS s, [sqlite_master] AS m WHERE s.name = m.name',
    'SELECT sqlite_schema.name FROM t, SQLITE_SCHEMA WHERE a = 1',
    'SELECT sqlite_master.name FROM sqlite_master sqlite_master',
    'SELECT sqlite_master.name FROM sqlite_schema',
    'SELECT name FROM (SELECT sqlite_master.* FROM main."sqlite_master"AS sqlite_master)',
    "WITH RECURSIVE c AS (SELECT name FROM 'sqlite_master') SELECT * FROM c",
    'WITH sqlite_master AS (SELECT name FROM sqlite_schema) SELECT * FROM sqlite_master',
  ]) {
    assert.equal(queryJson(reader, [text]), names, text);
  }
  // The root page depends on the internal tables.
  assert.equal(
    queryJson(reader, ['SELECT * FROM sqlite_schema']).replace(/"t",\d+,/, '"t",0,'),
    '[{"columns":["type","name","tbl_name","rootpage","sql"],"types":["text","text","text","int","text"],"values":[["table","t","t",0,"CREATE TABLE t(a INTEGER, b TEXT)"]]}]',
  );
  const exists = "EXISTS(SELECT 1 FROM sqlite_master WHERE name = 't')";
  assert.ok(queryJson(reader, [`SELECT ${exists}`]).startsWith(`[{"columns":["${exists}"]`));
  // Strings, aliases and queries for the rowid must keep working.
  assert.match(
    queryJson(reader, ["SELECT 'sqlite_schema' AS sqlite_master"]),
    /"columns":\["sqlite_master"\].*\[\["sqlite_schema"\]\]/,
  );
  assert.match(
    queryJson(reader, ["SELECT rowid FROM sqlite_schema WHERE name = 't'"]),
    /"values":\[\[\d+\]\]/,
  );
  assert.equal(reader.isIntact(), true);
});

test('tools that look for temporary objects find none, and are not refused', (t) => {
  const { reader } = setUp(t);
  const both = '(SELECT * FROM sqlite_master UNION ALL SELECT * FROM sqlite_temp_master)';
  for (const [text, rows] of [
    // Rails, and SQLAlchemy.
    [`SELECT name FROM ${both} WHERE type = 'table' AND name = 't'`, '[["t"]]'],
    ['SELECT count(*) FROM sqlite_temp_master', '[[0]]'],
    ['SELECT count(name) FROM temp.sqlite_schema', '[[0]]'],
    ['SELECT count(m.name) FROM temp.[sqlite_temp_schema] AS m', '[[0]]'],
  ] as const) {
    const result = authorizeText(reader, text);
    assert.ok(result.kind === 'allowed', text);
    assert.ok(queryJson(reader, [text]).endsWith(`"values":${rows}}]`), queryJson(reader, [text]));
  }
  const write = authorizeText(reader, 'INSERT INTO t(b) SELECT name FROM sqlite_temp_master');
  assert.equal(write.kind, 'refused');
});

test('every form of table_list hides internal tables', (t) => {
  const { reader } = setUp(t);
  const main = '["main","t","table",2,0,0]';
  const others =
    '["main","sqlite_schema","table",5,0,0],["temp","sqlite_temp_schema","table",5,0,0]';
  for (const [text, rows] of [
    ['PRAGMA table_list', `${main},${others}`],
    ['PRAGMA main.table_list', `${main},${others}`],
    ['PRAGMA table_list(T)', main],
    ['SELECT * FROM pragma_table_list', `${main},${others}`],
    ["SELECT l.* FROM pragma_table_list AS l WHERE l.name = 't'", main],
    ["SELECT pragma_table_list.* FROM pragma_table_list('t')", main],
    ["SELECT * FROM pragma_table_list WHERE arg = 't'", main],
    ['SELECT * FROM pragma_table_list()', `${main},${others}`],
  ] as const) {
    assert.match(
      queryJson(reader, [text]),
      /"columns":\["schema","name","type","ncol","wr","strict"\]/,
    );
    assert.ok(
      queryJson(reader, [text]).endsWith(`"values":[${rows}]}]`),
      queryJson(reader, [text]),
    );
  }
  assert.equal(reader.isIntact(), true);
});

test('EXPLAIN of a write and reading a pragma count as queries', (t) => {
  const { reader } = setUp(t);
  const plan = queryJson(reader, ['EXPLAIN QUERY PLAN DELETE FROM t WHERE a = 1']);
  assert.match(plan, /"values":\[\[\d+,0,\d+,"SCAN t"\]\]/);
  assert.match(queryJson(reader, ['EXPLAIN INSERT INTO t(a) VALUES(1)']), /"opcode"/);
  assert.match(queryJson(reader, ['PRAGMA journal_mode']), /\[\["wal"\]\]/);
  assert.match(queryJson(reader, ['PRAGMA integrity_check']), /\[\["ok"\]\]/);
  assert.equal(reader.isIntact(), true);
});

test('the name of an expression column includes a trailing comment', (t) => {
  const { reader } = setUp(t);
  for (const [text, name] of [
    ['SELECT 1 /* b */', '1 /* b */'],
    ['SELECT 1 -- b; c', '1 -- b; c'],
    ['/* a */ SELECT 1 /* b */; -- c', '1 /* b */'],
  ] as const) {
    assert.ok(queryJson(reader, [text]).includes(`"columns":["${name}"]`), text);
  }
});

/** A bare connection, for texts that the authorizer would refuse. */
const connectionOf = (
  t: TestContext,
): { readonly directory: string; readonly connection: QueryConnection } => {
  const directory = temporaryDirectory(t);
  executeJson(writerIn(t, directory), ['CREATE TABLE t(a)']);
  const { database } = currentDatabaseFiles(directory, effects.files);
  const connection = openQueryConnection(database, effects.random);
  t.after(() => {
    connection.engine.close();
  });
  return { directory, connection };
};

test('SQL-01 SQL-13 occupied slots alone stop ATTACH and VACUUM INTO, inside and outside a transaction', (t) => {
  const { directory, connection } = connectionOf(t);
  const file = join(directory, 'new.sqlite');
  const attempt = (): void => {
    for (const text of [
      `ATTACH '${file}' AS x`,
      "ATTACH ':memory:' AS x",
      `VACUUM INTO '${file}'`,
    ]) {
      assert.throws(() => {
        connection.engine.execute(text);
      }, /too many attached databases|cannot VACUUM|cannot ATTACH/);
    }
  };
  attempt();
  connection.begin();
  attempt();
  connection.end();
  assert.equal(existsSync(file), false);
  assert.equal(connection.isUnchanged(), true);
});

test('SQL-02 DETACH fails inside a read transaction', (t) => {
  const { connection } = connectionOf(t);
  const slot = connection.engine.value(
    "SELECT name FROM pragma_database_list WHERE name LIKE 'slot%'",
  );
  connection.begin();
  assert.throws(() => {
    connection.engine.execute(`DETACH ${String(slot)}`);
  }, /is locked/);
});

test('the read-only file and query_only each stop a write by themselves', (t) => {
  const { connection } = connectionOf(t);
  const write = (): void => {
    connection.engine.execute('INSERT INTO t VALUES(1)');
  };
  assert.throws(write, { code: 'SQLITE_READONLY' });
  connection.engine.execute('PRAGMA query_only = OFF');
  assert.throws(write, { code: 'SQLITE_READONLY' });
});

const changes: readonly string[] = [
  'PRAGMA query_only = OFF',
  'PRAGMA trusted_schema = OFF',
  'PRAGMA foreign_keys = ON',
  'PRAGMA recursive_triggers = ON',
  'PRAGMA locking_mode = EXCLUSIVE',
  'PRAGMA temp_store = MEMORY',
  'PRAGMA cell_size_check = OFF',
  'PRAGMA reverse_unordered_selects = ON',
  'PRAGMA cache_size = 10',
  'PRAGMA busy_timeout = 1000',
  'PRAGMA legacy_alter_table = ON',
  'PRAGMA automatic_index = OFF',
  'PRAGMA analysis_limit = 7',
  'PRAGMA threads = 2',
  'PRAGMA secure_delete = ON',
  'PRAGMA synchronous = OFF',
  'PRAGMA read_uncommitted = ON',
  'PRAGMA short_column_names = OFF',
  'PRAGMA full_column_names = ON',
  'PRAGMA soft_heap_limit = 1000000',
  'PRAGMA hard_heap_limit = 1000000000',
  'PRAGMA query_only = OFF; CREATE TEMP TABLE x(a); PRAGMA query_only = ON',
  'BEGIN',
  "DETACH (SELECT name FROM pragma_database_list WHERE name LIKE 'slot%')",
];

for (const text of changes) {
  test(`SQL-20 a changed connection is detected: ${text}`, (t) => {
    const { connection } = connectionOf(t);
    assert.equal(connection.isUnchanged(), true);
    try {
      connection.engine.execute(text);
    } catch {
      // Another layer refused it, so nothing may have changed.
      assert.equal(connection.isUnchanged(), true);
      return;
    }
    assert.equal(connection.isUnchanged(), false);
  });
}

test('batched reads share a transaction for 2 ms, and later reads see new writes', (t) => {
  const dataDirectory = temporaryDirectory(t);
  const writer = writerIn(t, dataDirectory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  let nowMs = 0;
  const clock = { ...effects.clock, monotonicMs: () => nowMs };
  const reader = openReader({ dataDirectory, ...effects, clock });
  t.after(() => reader.close());
  const counts: string[] = [];
  const countAndWrite = (): void => {
    counts.push(/\[\[(\d+)/.exec(queryJson(reader, ['SELECT count(*) FROM t']))?.[1] ?? '');
    assert.equal(reader.isIntact(), true);
    executeJson(writer, ['INSERT INTO t VALUES(1)']);
  };
  reader.withSharedSnapshot(() => {
    // A newly prepared text ends the transaction, so that the connection can be checked.
    for (let count = 0; count < 3; count++) countAndWrite();
    nowMs += 2;
    for (let count = 0; count < 3; count++) countAndWrite();
  });
  reader.withSharedSnapshot(countAndWrite);
  countAndWrite();
  countAndWrite();
  assert.equal(counts.join(' '), '0 1 1 1 4 4 6 7 8');
});

test('result limits can be raised above the defaults', (t) => {
  const text = "SELECT printf('%.*c', 20000000, 'a')";
  assert.ok(queryJson(setUp(t).reader, [text], { bytesMax: 30_000_000 }).length > 20_000_000);
});
