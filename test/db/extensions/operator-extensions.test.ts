// The operator's extensions. A process has one list, so these tests share theirs: the file reader
// that sqlite-vec's library has behind another entry point, sample.c, and Debian's SpatiaLite.
import assert from 'node:assert/strict';
import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { getLoadablePath } from 'sqlite-vec';
import { useExtensions } from '#base/io/extension-list.ts';
import { sections } from '#config/settings.ts';
import { buildFromScript, convertedBytes } from '#test/db/load/support.ts';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresThat } from '#test/e2e/infrastructure/programs.ts';
import { compileSample, extensionAt, needsCompiler, openDatabase } from './support.ts';

const directory = temporaryDirectory({ after });

const numpy = extensionAt(getLoadablePath(), {
  entryPoint: 'sqlite3_vec_numpy_init',
  functions: ['vec_npy_file'],
  modules: ['vec_npy_each'],
});

const spatialitePath = (existsSync('/usr/lib') ? readdirSync('/usr/lib') : [])
  .map((name) => join('/usr/lib', name, 'mod_spatialite.so'))
  .find((path) => existsSync(path));
const geometry = ['geomfromtext', 'astext', 'st_area', 'st_contains', 'makepoint', 'gunion'];

useExtensions([
  numpy,
  ...(needsCompiler.skip === false ? [compileSample(directory)] : []),
  ...(spatialitePath === undefined
    ? []
    : [extensionAt(spatialitePath, { functions: geometry, deterministic: geometry })]),
]);

test('EXT-01 a listed function and module that read a file work in queries only', (t) => {
  const { run, fails } = openDatabase(t);
  const path = join(directory, 'vectors.npy');
  const header = "{'descr': '<f4', 'fortran_order': False, 'shape': (1, 2), }\n";
  const start = Buffer.from(
    `\x93NUMPY\x01\x00${String.fromCharCode(header.length)}\0${header}`,
    'latin1',
  );
  writeFileSync(path, Buffer.concat([start, new Uint8Array(Float32Array.of(1, 2).buffer)]));
  const query = `SELECT vector_extract(vector) FROM vec_npy_each(vec_npy_file('${path}'))`;
  assert.deepEqual(run(query), [['[1,2]']]);
  fails(`INSERT INTO log ${query}`, /^refused: .* may differ between nodes/);
  fails("INSERT INTO log SELECT vector FROM vec_npy_each(x'00')", /^refused: a write cannot read/);
  fails("CREATE TABLE t(a DEFAULT (vec_npy_file('x')))", /^refused: .* may differ between nodes/);
  fails(`SELECT load_extension('${numpy.path}')`, /^refused/);
});

test('EXT-02 a missing or altered file, or an invalid entry, is reported by name', () => {
  const missing = { ...numpy, path: join(directory, 'missing.so') };
  assert.throws(() => useExtensions([missing]), /missing\.so cannot be read/);
  const altered = { ...numpy, sha256: '0'.repeat(64) };
  assert.throws(() => useExtensions([altered]), /vec0\.\w+ has the SHA-256 \w+, not 0+$/);
  const parse = (entry: object) => () =>
    sections.db.extensions.convert(JSON.stringify([{ ...numpy, ...entry }]), {
      key: 'db.extensions',
      directory,
    });
  assert.throws(parse({ sha256: 'abc' }), /db\.extensions: .*sha256.* 64 hexadecimal digits/);
  assert.throws(parse({ function: ['a'] }), /db\.extensions: .*function/);
  assert.throws(parse({ deterministic: ['A'] }), /a is listed as deterministic, but/);
});

test('deterministic functions and modules work in writes and in the schema', needsCompiler, (t) => {
  const { run, succeeds, assertCopiesMatch } = openDatabase(t);
  succeeds(
    'CREATE TABLE t(a CHECK (twice(a) < 99), b AS (twice(a))); CREATE INDEX i ON t(twice(a))',
    'CREATE VIRTUAL TABLE numbers USING three',
    'INSERT INTO t SELECT twice(value) FROM three UNION ALL SELECT tally(value) FROM numbers',
  );
  assert.deepEqual(run('SELECT group_concat(b) FROM t'), [['4,8,12,6']]);
  assertCopiesMatch();
});

test(
  'EXT-01 SQL uses only what is listed, and writes only what is deterministic',
  needsCompiler,
  (t) => {
    const { run, fails, succeeds } = openDatabase(t);
    assert.deepEqual(run('SELECT process_id(), count(*) FROM local_three'), [[process.pid, 3]]);
    succeeds('CREATE VIEW local AS SELECT * FROM local_three');
    for (const text of [
      'SELECT unlisted(1)',
      'SELECT * FROM unlisted_three',
      'SELECT 1 IN unlisted_three',
      'CREATE VIRTUAL TABLE x USING unlisted_three',
      'CREATE VIRTUAL TABLE x USING local_three',
      'CREATE VIRTUAL TABLE x USING three(with storage)',
      'INSERT INTO three VALUES (4)',
      'INSERT INTO unlisted_three VALUES (4)',
      'CREATE TABLE t(a DEFAULT (unlisted(1)))',
      'ALTER TABLE log ADD c CHECK ("unlisted"(1))',
      'CREATE VIRTUAL TABLE f USING fts5(value, content=unlisted_three)',
      'INSERT INTO log VALUES (process_id())',
      'INSERT INTO log VALUES (1 IN local_three)',
      'INSERT INTO log SELECT * FROM local',
      'CREATE INDEX i ON log(entry + process_id())',
      'CREATE TRIGGER x AFTER INSERT ON log BEGIN SELECT process_id(); END',
    ]) {
      fails(text, /^refused: |^no such (?:function|table)/);
    }
    assert.deepEqual(run('SELECT * FROM log'), []);
    succeeds('CREATE TABLE unlisted_three(unlisted)', 'INSERT INTO unlisted_three VALUES (1)');
  },
);

test('EXT-01 a loaded script cannot use what is not listed either', needsCompiler, (t) => {
  for (const script of [
    'CREATE TABLE t AS SELECT unlisted(1);',
    'CREATE TABLE t AS SELECT 1 FROM three a JOIN three b ON unlisted(1);',
    "CREATE TABLE t AS SELECT * FROM 'unlisted_three';",
    'CREATE VIRTUAL TABLE x USING unlisted_three;',
    'CREATE VIRTUAL TABLE x USING fts4(a, compress=unlisted, uncompress=unlisted);',
    "INSERT INTO sqlite_schema VALUES('table','x','x',0,'CREATE VIRTUAL TABLE x USING unlisted_three');",
  ]) {
    assert.throws(() => buildFromScript(t, script), /not listed in db\.extensions/, script);
  }
  buildFromScript(
    t,
    "CREATE TABLE unlisted(a); INSERT INTO unlisted(a) VALUES ('unlisted_three');",
  );
  const path = buildFromScript(t, 'CREATE TABLE t(a DEFAULT (process_id()));');
  assert.throws(() => convertedBytes(t, path), /process_id\(\) may differ between nodes/);
});

test('EXT-01 the rank of a full-text search cannot be an unlisted function', needsCompiler, (t) => {
  const { run, succeeds, fails } = openDatabase(t);
  const schema = "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('x')";
  const search = "SELECT a FROM f('x', 'unli' || 'sted()') ORDER BY rank";
  const setRank = (value: string): string => `INSERT INTO f(f, rank) VALUES ('rank', ${value})`;
  succeeds(schema, 'CREATE VIEW v AS SELECT a, f AS words, rank AS score FROM f');
  for (const text of [
    search,
    "SELECT a FROM v WHERE words MATCH 'x' AND score = 'unlisted()' ORDER BY score",
    `INSERT INTO log ${search}`,
    `CREATE TABLE t AS ${search}`,
    setRank("' Unlisted ()'"),
    setRank("'unli' || 'sted()'"),
  ]) {
    fails(text, /^refused: .*rank/);
  }
  succeeds(setRank("'bm25(2.0)'"));
  for (const order of ['rank', 'bm25(f, 2.0)'])
    assert.deepEqual(run(`SELECT a FROM f WHERE f MATCH 'x' ORDER BY ${order}`), [['x']]);
  // An integrity check reads the content of an FTS4 index.
  const [index, view] = [
    'CREATE VIRTUAL TABLE g USING fts4(a, content=ranked)',
    `CREATE VIEW ranked AS ${search}`,
  ];
  fails(`${index}; ${view}`, /^refused: .*rank/);
  fails(`${view}; ${index}`, /^refused: .*rank/);
  const file = buildFromScript(t, `${schema}; ${view}; ${index};`);
  assert.throws(() => convertedBytes(t, file), /cannot choose its rank/);
  assert.throws(() => buildFromScript(t, `${schema}; CREATE TABLE t AS ${search};`), /not listed/);
  const path = buildFromScript(t, `${schema}; ${setRank("'unlisted()'")};`);
  assert.throws(() => convertedBytes(t, path), /unsupported settings/);
});

test('a built-in function keeps its meaning', needsCompiler, (t) => {
  const { run } = openDatabase(t);
  assert.deepEqual(run('INSERT INTO log VALUES (abs(-3)) RETURNING entry, abs(-1.5)'), [[3, 1.5]]);
  assert.deepEqual(run('SELECT abs(-3), typeof(abs(-3))'), [[3, 'integer']]);
});

test(
  'EXT-01 a function cannot change the database from a query, even in a transaction',
  needsCompiler,
  (t) => {
    const { replicas, fails } = openDatabase(t);
    const query = "SELECT run_sql('INSERT INTO log VALUES (1)')";
    fails(query, /attempt to change database via query operation/);
    assert.match(
      replicas.send(['INSERT INTO log VALUES (2)', query]),
      /attempt to write a readonly/,
    );
    replicas.begin();
    assert.match(replicas.step([query]).text, /attempt to write a readonly/);
    replicas.step(['INSERT INTO log VALUES (3)']);
    replicas.finish();
    assert.deepEqual(replicas.rows('SELECT * FROM log'), [[2], [3]]);
  },
);

test(
  "SpatiaLite's geometry functions work, and its others do not",
  requiresThat(spatialitePath !== undefined, 'needs libsqlite3-mod-spatialite'),
  (t) => {
    const { run, fails, succeeds, assertCopiesMatch } = openDatabase(t);
    succeeds(
      'CREATE TABLE zone(shape, area AS (ST_Area(shape)) STORED)',
      `INSERT INTO zone VALUES (GeomFromText('POLYGON((0 0, 2 0, 2 2, 0 2, 0 0))')),
      (GeomFromText('POLYGON((1 1, 4 1, 4 4, 1 4, 1 1))'))`,
    );
    assert.deepEqual(run('SELECT area FROM zone WHERE ST_Contains(shape, MakePoint(3, 3))'), [[9]]);
    assert.deepEqual(run('SELECT ST_Area(GUnion(shape)), typeof(abs(-1)) FROM zone'), [
      [12, 'integer'],
    ]);
    fails('SELECT InitSpatialMetadata()', /no such function/);
    fails("CREATE VIRTUAL TABLE x USING VirtualText('/etc/passwd', 'UTF-8')", /^refused/);
    assertCopiesMatch();
  },
);
