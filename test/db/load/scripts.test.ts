// SQL text that is loaded: how it is split, planned and run on a private database file.

import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { loadRequestBytesMax, loadRequestStatementsMax } from '#base/limits.ts';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { planScript } from '#db/load/plan-script.ts';
import { readScript } from '#db/load/read-script.ts';
import { type Engine, noBindings, openEngine, type SqlValue } from '#db/sqlite/connection.ts';
import { objectsOf } from '#db/sqlite/schema-objects.ts';
import { encodings } from '#test/support/encodings.ts';
import { buildFromScript, fileOf } from './support.ts';

const root = mkdtempSync(join(tmpdir(), 'stockade-dump-'));
after(() => rmSync(root, { recursive: true }));

const buildDatabase = (script: string | Buffer, chunkBytes?: number): string =>
  buildFromScript({ after }, script, chunkBytes);

const withEngine = <Result>(path: string, work: (engine: Engine) => Result): Result => {
  const engine = openEngine(path, { readonly: false, busyTimeoutMs: 0 });
  try {
    return work(engine);
  } finally {
    engine.close();
  }
};

const dumpOf = (engine: Engine): string => [...dumpSql(engine, [])].join('');
const rowsOf = (engine: Engine, text: string) => engine.prepare(text).all(noBindings, true);

/** Converts a database file as the server does, and returns the path of the result. */
const convert = (path: string): string => {
  convertFile(path, `${path}.converted`, systemFiles);
  return `${path}.converted`;
};

const allObjectKinds = `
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

const dumpSampleWith = (write: (engine: Engine) => string): string =>
  withEngine(':memory:', (engine) => {
    engine.execute(allObjectKinds);
    return write(engine);
  });

const referenceDump = dumpSampleWith(dumpOf);

const assertMatchesSample = (path: string): void =>
  withEngine(convert(path), (engine) => {
    assert.deepEqual(dumpOf(engine).split('\n').sort(), referenceDump.split('\n').sort());
    assert.deepEqual(rowsOf(engine, "SELECT rowid FROM f('hello')"), [[42n]]);
    assert.deepEqual(rowsOf(engine, "SELECT rowid FROM shown('words')"), [[7n]]);
    assert.deepEqual(rowsOf(engine, 'SELECT seq FROM sqlite_sequence'), [[9n]]);
  });

test('a dump reproduces the database for any chunk size', () => {
  assertMatchesSample(buildDatabase(referenceDump));
  for (const chunkBytes of [1, 2, 3, 5, 7, 64]) {
    assert.equal(
      withEngine(buildDatabase(referenceDump, chunkBytes), dumpOf),
      referenceDump,
      `chunks of ${chunkBytes}`,
    );
  }
});

test('a chunk boundary inside a string, comment or trigger does not end the statement', () => {
  const dump = `BEGIN;CREATE TABLE t(a);-- ;\n/* ; */INSERT INTO t VALUES('😀'';'),(x'3b');
    CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END;COMMIT`;
  const expected = withEngine(buildDatabase(dump), dumpOf);
  assert.match(expected, /'😀'';'.*X'3B'.*SELECT 2; END;/s);
  for (let cut = 1; cut < Buffer.byteLength(dump); cut++) {
    assert.equal(withEngine(buildDatabase(dump, cut), dumpOf), expected, `cut at ${cut}`);
  }
});

/** As rqlite and sqlite3 write: shadow tables like any other. */
const foreignDump = (engine: Engine, writer: 'rqlite' | 'sqlite3' | 'vacuumed'): string => {
  // quote() ends a text at its first NUL.
  const quoting = engine.prepare(`SELECT iif(typeof(v) = 'text' AND instr(v, char(0)),
    'CAST(' || quote(CAST(v AS BLOB)) || ' AS TEXT)', quote(v)) FROM (SELECT ? AS v)`);
  const quote = (value: SqlValue): string =>
    String(quoting.all({ anonymous: [value] }, false)[0]?.[0]);
  const objects = objectsOf(engine);
  const tables = objects.filter(({ type }) => type === 'table');
  tables.sort((left, right) => (left.name < right.name ? -1 : 1));
  // VACUUM orders a virtual table after its shadow tables.
  if (writer === 'vacuumed') tables.reverse();
  const lines = tables.flatMap(({ name, sql }) => {
    if (writer !== 'rqlite' && sql.startsWith('CREATE VIRTUAL')) {
      const row = `'table',${quote(name)},${quote(name)},0,${quote(sql)}`;
      const insert = `INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES(${row})`;
      return ['PRAGMA writable_schema=ON', insert];
    }
    const rows = rowsOf(engine, `SELECT ${name === "t;'" ? 'id, a' : '*'} FROM "${name}"`)
      .map((row) => row.map(quote))
      .map((row) => `INSERT INTO "${name}" VALUES(${row.join(',')})`);
    return [name === 'sqlite_sequence' ? 'DELETE FROM "sqlite_sequence"' : sql, ...rows];
  });
  const others = objects.filter(({ type }) => type !== 'table').map(({ sql }) => sql);
  return ['PRAGMA foreign_keys=OFF', 'BEGIN', ...lines, ...others, 'COMMIT;'].join(';\n');
};

for (const writer of ['rqlite', 'sqlite3', 'vacuumed'] as const) {
  test(`shadow tables, and counters before their table, give the same database (${writer})`, () => {
    assertMatchesSample(buildDatabase(dumpSampleWith((engine) => foreignDump(engine, writer))));
  });
}

const refusal = (line: number, reason = /./) => ({
  message: new RegExp(`^line ${line} of the SQL text: .*${reason.source}`),
});

test('SQL that reaches outside the database or corrupts it is refused, and no other file is made', () => {
  const directory = mkdtempSync(join(root, 'outside-'));
  const other = join(directory, 'other');
  const schemaRow = (sql: string): string =>
    `INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)VALUES('table','x','x',0,'${sql}')`;
  const hostile = [
    `ATTACH '${other}' AS other`,
    `/* INSERT */ attach '${other}' AS other`,
    `VACUUM INTO '${other}'`,
    `PRAGMA temp_store_directory='${directory}'`,
    'PRAGMA main.ignore_check_constraints=ON',
    'EXPLAIN PRAGMA foreign_keys=ON',
    `SELECT load_extension('${other}')`,
    `INSERT INTO t VALUES("load_extension"('${other}'))`,
    `CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT load_extension('${other}'); END`,
    `CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END x; ATTACH '${other}' AS o; END`,
    'CREATE VIRTUAL TABLE x USING dbstat',
    'INSERT INTO t VALUES(zeroblob(1e8))',
    "INSERT INTO t VALUES('\0')",
    "INSERT INTO main.sqlite_schema VALUES('table','x','x',2,'CREATE TABLE x(a)')",
    "UPDATE sqlite_schema SET sql = ''",
    schemaRow('CREATE TABLE x(a)'),
    schemaRow('CREATE VIRTUAL TABLE x USING zipfile(a)'),
    schemaRow(`CREATE VIRTUAL TABLE x USING fts5(a); ATTACH ''${other}'' AS o`),
    'BEGIN',
    'ROLLBACK',
  ];
  for (const text of hostile) {
    const dump = `PRAGMA writable_schema=ON; BEGIN;\nCREATE TABLE t(a);\n${text};\nCOMMIT;`;
    assert.throws(
      () => convert(buildDatabase(dump)),
      /line [34] of the SQL text|file is refused/,
      text,
    );
  }
  assert.throws(() => buildDatabase(`BEGIN; COMMIT;\nVACUUM INTO '${other}';`), refusal(2));
  assert.deepEqual(readdirSync(directory), []);
});

test('a dump that is cut off anywhere before its COMMIT is refused', () => {
  const dump = "BEGIN;\nCREATE TABLE t(a);\nINSERT INTO t VALUES('x;\nCOMMIT;');\nCOMMIT";
  for (let end = 'BEGIN'.length; end < dump.length; end++) {
    assert.throws(
      () => buildDatabase(dump.slice(0, end)),
      /line \d of the SQL text: .*truncated/,
      String(end),
    );
  }
});

test('an error names the first line of its statement, also after multi-line strings', () => {
  const dump = `BEGIN;\nCREATE TABLE t(a UNIQUE);\nINSERT INTO t VALUES('\n\n');\n-- c\n
    INSERT INTO t VALUES('\n\n');\nCOMMIT;`;
  for (const bytes of [1, 7, 1000])
    assert.throws(() => buildDatabase(dump, bytes), refusal(8, /UNIQUE/));
  const latin = Buffer.from('BEGIN;\nCREATE TABLE ü(a);', 'latin1');
  assert.throws(() => buildDatabase(latin, 1), refusal(2, /UTF-8/));
});

test('a BLOB larger than the request limit is loaded', () => {
  const dump = (values: string): string =>
    `BEGIN; CREATE TABLE t(a);\nINSERT INTO t VALUES(${values});\nCOMMIT;`;
  const path = buildDatabase(dump(`X'${'AB'.repeat(8_000_000)}'`));
  assert.deepEqual(
    withEngine(path, (engine) => rowsOf(engine, 'SELECT length(a) FROM t')),
    [[8_000_000n]],
  );
});

test('a UTF-16 database file becomes a UTF-8 one with the same content', (t) => {
  for (const encoding of ['UTF-16le', 'UTF-16be']) {
    assertMatchesSample(fileOf(t, `PRAGMA encoding = '${encoding}'; ${allObjectKinds}`));
  }
});

test('a dump gives the same in UTF-8 and UTF-16, and is refused in Windows-1252', () => {
  for (const encode of Object.values(encodings))
    assertMatchesSample(buildDatabase(encode(referenceDump), 33));
  const latin = Buffer.from("CREATE TABLE t(a);\nINSERT INTO t VALUES('\n\xe9 \x80')", 'latin1');
  const advice = /iconv -f WINDOWS-1252 .* load the database file/;
  assert.throws(() => buildDatabase(latin), refusal(3, advice));
});

test('a dump whose comment would hide its lines is refused', () => {
  const dump = '-- my dump\rBEGIN;\rCREATE TABLE t(a);\rCOMMIT;\r';
  for (const bytes of [1, 1000])
    assert.throws(() => buildDatabase(dump, bytes), refusal(1, /carriage return alone/));
});

const requestOf = (text: string) => planScript(readScript([Buffer.from(text)])).request;

test('a short dump is one request, without statistics, that keeps the counters of other tables', () => {
  const create = 'CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT)';
  const counter = "INSERT INTO sqlite_sequence VALUES('t',7)";
  const request = requestOf(`BEGIN; ${create}; ANALYZE sqlite_schema;
    INSERT INTO sqlite_stat1 VALUES('t',NULL,'1'); PRAGMA writable_schema=ON;
    CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq); DELETE FROM sqlite_sequence;
    INSERT INTO sqlite_sequence(rowid,name,seq) VALUES(1,'t',7); COMMIT;`);
  const removal = "DELETE FROM sqlite_sequence WHERE name = 't'";
  assert.deepEqual(request?.split(';\n'), ['BEGIN', create, removal, counter, 'COMMIT']);
  assert.equal(requestOf(dumpSampleWith((engine) => foreignDump(engine, 'sqlite3'))), undefined);
});

test('text is one request up to its limits of statements and bytes', () => {
  const ofBytes = (bytes: number): string => `SELECT '${'x'.repeat(bytes - "SELECT ''".length)}'`;
  assert.ok(requestOf('SELECT 1;'.repeat(loadRequestStatementsMax)) !== undefined);
  assert.ok(requestOf('SELECT 1;'.repeat(loadRequestStatementsMax + 1)) === undefined);
  assert.ok(requestOf(ofBytes(loadRequestBytesMax)) !== undefined);
  assert.ok(requestOf(ofBytes(loadRequestBytesMax + 1)) === undefined);
});

test('statements that only resemble those of a dump are left for SQLite', () => {
  for (const text of [
    'DELETE FROM sqlite_sequence;\nDELETE FROM t',
    'ANALYZE sqlite_schema\nINSERT INTO t VALUES(1)',
    'PRAGMA writable_schema=ON\nINSERT INTO t VALUES(1)',
    "SELECT 'INSERT INTO sqlite_schema'",
  ]) {
    assert.equal(requestOf(text), text);
  }
});

test('text without a transaction that stops inside a statement is refused before it runs', () => {
  for (const end of ['INS', 'INSERT INTO t VALUES(1', "INSERT INTO t VALUES('a;", '/* a']) {
    assert.throws(() => requestOf(`CREATE TABLE t(a);\n${end}`), refusal(2, /truncated/), end);
  }
});

test('the dump of an empty database loads', () => {
  const dump = withEngine(':memory:', dumpOf);
  assert.equal(withEngine(convert(buildDatabase(dump)), dumpOf), dump);
  assert.equal(requestOf(dump), '');
});

test('a file loads although a full-text index lags behind its content table', (t) => {
  const path = fileOf(
    t,
    `CREATE TABLE c(b); CREATE VIRTUAL TABLE f USING fts4(b, content=c);
    INSERT INTO c VALUES('x')`,
  );
  assert.equal(
    withEngine(convert(path), (engine) => engine.value('SELECT b FROM c')),
    'x',
  );
});

test('pragmas are treated as in a request', () => {
  const path =
    buildDatabase(`PRAGMA locking_mode=EXCLUSIVE; PRAGMA busy_timeout=5; CREATE TABLE t(a);
    PRAGMA main.user_version=3; PRAGMA integrity_check;`);
  assert.equal(
    withEngine(path, (engine) => engine.value('PRAGMA user_version')),
    3,
  );
  const edit = 'CREATE TABLE t(a); PRAGMA main.writable_schema=ON; DELETE FROM sqlite_schema;';
  assert.throws(() => buildDatabase(edit), /may not be modified/);
});

test('NULL in a NOT NULL column loads from a file, hides no damage, and is not dumped', () => {
  const redefineColumns = (columns: string): string => {
    const path = buildDatabase(`CREATE TABLE t(a, b);
      INSERT INTO t VALUES ${'(NULL, NULL), '.repeat(150)} (1, 1);`);
    withEngine(path, (engine) =>
      engine.executeWithoutDefensive(`PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = 'CREATE TABLE t(${columns})'`),
    );
    return path;
  };
  withEngine(convert(redefineColumns('a NOT NULL, b')), (engine) => {
    assert.equal(engine.value("SELECT count(*) FROM t WHERE typeof(a) = 'null'"), 150);
    assert.throws(() => dumpOf(engine), /NULL in its NOT NULL column a/);
  });
  assert.throws(() => convert(redefineColumns('a NOT NULL, b TEXT')), /NUMERIC value in t\.b/);
});
