// A database file built of a dump: the same however its bytes are cut, of whoever wrote it, and
// nothing but a coded error with a line for what no dump holds.
import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { literalOf } from '#db/backup/sql-literal.ts';
import { type Engine, noBindings, openEngine } from '#db/engine.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { DumpBuilder } from '#db/load/dump-builder.ts';
import { objectsOf } from '#db/schema-objects.ts';
import { systemFiles } from '#io/file-system.ts';
import { dumpStatementBytesMax, dumpStatementTokensMax } from '#limits.ts';
import { isBeyondTextLoad } from '#node/loads/build-from-dump.ts';

const root = mkdtempSync(join(tmpdir(), 'stockade-dump-'));
after(() => rmSync(root, { recursive: true }));

const built = (dump: string | Buffer, chunkBytes = 65_536): string => {
  const path = join(mkdtempSync(join(root, 'one-')), 'built');
  writeFileSync(path, '');
  const bytes = Buffer.from(dump);
  const builder = new DumpBuilder(path, 0, new Uint8Array(16));
  try {
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      builder.write(bytes.subarray(at, at + chunkBytes));
    }
    builder.finish();
  } finally {
    builder.close();
    assert.deepEqual(readdirSync(dirname(path)), ['built']);
  }
  return path;
};

const within = <Result>(path: string, work: (engine: Engine) => Result): Result => {
  const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
  try {
    return work(engine);
  } finally {
    engine.close();
  }
};

const dumpOf = (engine: Engine): string => [...dumpSql(engine, [])].join('');
const rowsOf = (engine: Engine, text: string) => engine.prepare(text).all(noBindings, true);

/** As the server takes it in. */
const converted = (path: string): string => {
  convertFile(path, `${path}.converted`, systemFiles);
  return `${path}.converted`;
};

const everything = `
  CREATE TABLE "t;'"(id INTEGER PRIMARY KEY AUTOINCREMENT, a /* ; */, g AS (id + 1));
  INSERT INTO "t;'"(a) VALUES('it''s; -- ü€😀'), (x'00ff'), (9223372036854775807),
    (-9223372036854775808), (-1.5e300), ('a' || char(0) || 'b'), (';\nEND;\nCOMMIT;'), (NULL), (1);
  DELETE FROM "t;'" WHERE id = 9;
  CREATE TABLE child(id REFERENCES parent);
  CREATE TABLE parent(id INTEGER PRIMARY KEY, text);
  INSERT INTO parent VALUES(7, 'shown words'); INSERT INTO child VALUES(7);
  CREATE VIEW v AS SELECT * FROM parent;
  CREATE VIRTUAL TABLE f USING fts5(text); INSERT INTO f(rowid, text) VALUES(42, 'hello world');
  CREATE VIRTUAL TABLE shown USING fts5(text, content=v, content_rowid=id);
  INSERT INTO shown(shown) VALUES('rebuild');
  CREATE VIRTUAL TABLE r USING rtree(id, low, high); INSERT INTO r VALUES(5, 1, 2);
  CREATE INDEX i ON child(id);
  CREATE TRIGGER noted AFTER INSERT ON parent BEGIN
    SELECT CASE WHEN 1 THEN '; END;' END; INSERT INTO child VALUES(new.id); END;`;

const writtenBy = (write: (engine: Engine) => string): string =>
  within(':memory:', (engine) => {
    engine.execute(everything);
    return write(engine);
  });

const own = writtenBy(dumpOf);

const assertWhole = (path: string): void =>
  within(converted(path), (engine) => {
    assert.deepEqual(dumpOf(engine).split('\n').sort(), own.split('\n').sort());
    assert.deepEqual(rowsOf(engine, "SELECT rowid FROM f('hello')"), [[42n]]);
    assert.deepEqual(rowsOf(engine, "SELECT rowid FROM shown('words')"), [[7n]]);
    assert.deepEqual(rowsOf(engine, 'SELECT seq FROM sqlite_sequence'), [[9n]]);
  });

test('a dump of our own gives the same database, wherever its bytes are cut', () => {
  assertWhole(built(own));
  for (const chunkBytes of [1, 2, 3, 5, 7, 64]) {
    assert.equal(within(built(own, chunkBytes), dumpOf), own, `chunks of ${chunkBytes}`);
  }
});

test('a first chunk that ends at any byte of a string, a comment or a trigger ends no statement', () => {
  const dump = `BEGIN;CREATE TABLE t(a);-- ;\n/* ; */INSERT INTO t VALUES('😀'';'),(x'3b');
    CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END;COMMIT`;
  const whole = within(built(dump), dumpOf);
  assert.match(whole, /'😀'';'.*X'3B'.*SELECT 2; END;/s);
  for (let cut = 1; cut < Buffer.byteLength(dump); cut++) {
    assert.equal(within(built(dump, cut), dumpOf), whole, `cut at ${cut}`);
  }
});

/** As rqlite and sqlite3 write: shadow tables like any other. */
const foreignDump = (engine: Engine, writer: 'rqlite' | 'sqlite3' | 'vacuumed'): string => {
  const quote = (text: string): string => [...literalOf(text)].join('');
  const objects = objectsOf(engine);
  const tables = objects.filter(({ type }) => type === 'table');
  tables.sort((left, right) => (left.name < right.name ? -1 : 1));
  // VACUUM leaves a virtual table behind its shadow tables.
  if (writer === 'vacuumed') tables.reverse();
  const lines = tables.flatMap(({ name, sql }) => {
    if (writer !== 'rqlite' && sql.startsWith('CREATE VIRTUAL')) {
      const row = `'table',${quote(name)},${quote(name)},0,${quote(sql)}`;
      const insert = `INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES(${row})`;
      return ['PRAGMA writable_schema=ON', insert];
    }
    const rows = rowsOf(engine, `SELECT ${name === "t;'" ? 'id, a' : '*'} FROM "${name}"`)
      .map((row) => row.map((value) => [...literalOf(value)].join('')))
      .map((row) => `INSERT INTO "${name}" VALUES(${row.join(',')})`);
    return [name === 'sqlite_sequence' ? 'DELETE FROM "sqlite_sequence"' : sql, ...rows];
  });
  const others = objects.filter(({ type }) => type !== 'table').map(({ sql }) => sql);
  return ['PRAGMA foreign_keys=OFF', 'BEGIN', ...lines, ...others, 'COMMIT;'].join(';\n');
};

for (const writer of ['rqlite', 'sqlite3', 'vacuumed'] as const) {
  test(`shadow tables, and counters before their table, give the same database (${writer})`, () => {
    assertWhole(built(writtenBy((engine) => foreignDump(engine, writer))));
  });
}

const refusal = (line: number, reason = /./) => ({
  code: 'backup_invalid',
  message: new RegExp(`^line ${line} of the dump: .*${reason.source}`),
});

test('what no dump holds is refused with its line, and no other file is made', () => {
  const folder = mkdtempSync(join(root, 'outside-'));
  const other = join(folder, 'other');
  const schemaRow = (sql: string): string =>
    `INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)VALUES('table','x','x',0,'${sql}')`;
  const hostile = [
    `ATTACH '${other}' AS other`,
    `/* INSERT */ attach '${other}' AS other`,
    `VACUUM INTO '${other}'`,
    `PRAGMA temp_store_directory='${folder}'`,
    'PRAGMA journal_mode=WAL',
    'PRAGMA main.writable_schema=ON',
    'EXPLAIN PRAGMA foreign_keys=ON',
    `SELECT load_extension('${other}')`,
    `INSERT INTO t VALUES("load_extension"('${other}'))`,
    `CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT load_extension('${other}'); END`,
    `CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END x; ATTACH '${other}' AS o; END`,
    'CREATE VIRTUAL TABLE x USING dbstat',
    'CREATE TEMP TABLE x(a)',
    'CREATE TABLE x AS SELECT 1',
    'CREATE TABLE _stockade_x(a)',
    'INSERT INTO t VALUES(zeroblob(1e8))',
    'INSERT INTO t VALUES((SELECT 1))',
    'INSERT INTO t(a) SELECT a FROM t',
    'INSERT INTO t VALUES(?)',
    "INSERT INTO t VALUES('\0')",
    'WITH c AS (SELECT 1) INSERT INTO t SELECT * FROM c',
    "INSERT INTO main.sqlite_schema VALUES('table','x','x',2,'CREATE TABLE x(a)')",
    "UPDATE sqlite_schema SET sql = ''",
    schemaRow('CREATE TABLE x(a)'),
    schemaRow('CREATE VIRTUAL TABLE x USING zipfile(a)'),
    schemaRow(`CREATE VIRTUAL TABLE x USING fts5(a); ATTACH ''${other}'' AS o`),
    'DROP TABLE t',
    'SAVEPOINT s',
    'BEGIN',
    'ROLLBACK',
  ];
  for (const text of hostile) {
    const dump = `PRAGMA writable_schema=ON; BEGIN;\nCREATE TABLE t(a);\n${text};\nCOMMIT;`;
    assert.throws(() => built(dump), refusal(3), text);
  }
  assert.throws(() => built(`BEGIN; COMMIT;\nVACUUM INTO '${other}';`), refusal(2));
  assert.deepEqual(readdirSync(folder), []);
});

test('a dump that is cut off anywhere before its COMMIT is refused', () => {
  const dump = "BEGIN;\nCREATE TABLE t(a);\nINSERT INTO t VALUES('x;\nCOMMIT;');\nCOMMIT";
  for (let end = 0; end < dump.length; end++) {
    assert.throws(() => built(dump.slice(0, end)), /line \d of the dump: .*cut off/, String(end));
  }
  assert.throws(() => built('CREATE TABLE t(a);'), refusal(1, /one BEGIN and one COMMIT/));
});

test('a statement that fails is named by the line in which it begins, behind texts of many lines', () => {
  const dump = `BEGIN;\nCREATE TABLE t(a UNIQUE);\nINSERT INTO t VALUES('\n\n');\n-- c\n
    INSERT INTO t VALUES('\n\n');\nCOMMIT;`;
  for (const bytes of [1, 7, 1000]) assert.throws(() => built(dump, bytes), refusal(8, /UNIQUE/));
  const latin = Buffer.from("BEGIN;\nCREATE TABLE 'ü'(a);", 'latin1');
  assert.throws(() => built(latin, 1), refusal(2, /UTF-8/));
});

test('a BLOB that no request could carry is taken; a statement beyond the bounds is not', () => {
  const dump = (values: string): string =>
    `BEGIN; CREATE TABLE t(a);\nINSERT INTO t VALUES(${values});\nCOMMIT;`;
  const path = built(dump(`X'${'AB'.repeat(8_000_000)}'`));
  assert.deepEqual(
    within(path, (engine) => rowsOf(engine, 'SELECT length(a) FROM t')),
    [[8_000_000n]],
  );
  const long = dump(`'${'x'.repeat(dumpStatementBytesMax)}'`);
  assert.throws(() => built(long, long.length - 20), refusal(2, /does not end within/));
  assert.throws(() => built(dump(','.repeat(dumpStatementTokensMax))), refusal(2, /tokens/));
});

test('a small dump of sqlite3 with a virtual table is for the command line to build', () => {
  const row = `INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','f','f',0,'CREATE VIRTUAL TABLE f USING fts5(a)')`;
  const texts = [`BEGIN;\n${row};\nCOMMIT;`, "SELECT 'INSERT INTO sqlite_schema'"];
  assert.deepEqual(
    texts.map((text) => isBeyondTextLoad(Buffer.from(text))),
    [true, false],
  );
});
