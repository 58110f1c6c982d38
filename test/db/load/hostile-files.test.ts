// Malicious database files are refused before replication. If one reaches the log anyway, every
// replica refuses it and keeps its data.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import Database from 'better-sqlite3';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { convertFile } from '#db/load/convert-file.ts';
import { executeJson, temporaryDirectory, writerIn } from '../support.ts';
import { applySteps, convertedBytes, fileOf, fileWith, stepsOf } from './support.ts';

/** Edits sqlite_schema directly. */
const craftFile = (setup: string, changes: string) => (database: Database.Database) => {
  database.exec(setup);
  database.pragma('writable_schema = ON');
  database.exec(changes);
};

const insertInto = (type: string, name: string, table: string, sql: string): string =>
  `INSERT INTO sqlite_schema VALUES ('${type}', '${name}', '${table}', 0, '${sql.replaceAll("'", "''")}')`;

/** Each file, and its expected refusal. */
const hostileFiles: Readonly<
  Record<string, readonly [make: Parameters<typeof fileOf>[1], RegExp]>
> = {
  'a trigger that loads an extension': [
    "CREATE TABLE t(a); CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT load_extension('x'); END",
    /load_extension/,
  ],
  'a trigger that calls total_changes()': [
    'CREATE TABLE t(a); CREATE TRIGGER x AFTER INSERT ON t BEGIN INSERT INTO t SELECT total_changes(); END',
    /total_changes/,
  ],
  'a table defined in lower case, which VACUUM would omit': [
    craftFile('CREATE TABLE t(a)', 'UPDATE sqlite_schema SET sql = lower(sql)'),
    /no statement that creates t\b/,
  ],
  'a trigger with a name reserved by SQLite': [
    craftFile(
      'CREATE TABLE t(a)',
      insertInto(
        'trigger',
        'sqlite_x',
        't',
        "CREATE TRIGGER sqlite_x AFTER INSERT ON t BEGIN SELECT load_extension('x'); END",
      ),
    ),
    /refused|reserved|damaged/,
  ],
  'a trigger that pretends to be on an internal table': [
    craftFile(
      'CREATE TABLE t(a)',
      insertInto(
        'trigger',
        'x',
        '_stockade_t',
        "CREATE TRIGGER x AFTER INSERT ON t BEGIN SELECT load_extension('x'); END",
      ),
    ),
    /load_extension|damaged|malformed/,
  ],
  'a view of internal tables': [
    'CREATE TABLE _stockade_meta(x); CREATE VIEW v AS SELECT * FROM _stockade_meta',
    /_stockade_meta/,
  ],
  'a generated column that uses the current time': [
    craftFile(
      "CREATE TABLE t(a, b AS (a || 'x'))",
      "UPDATE sqlite_schema SET sql = 'CREATE TABLE t(a, b AS (current_timestamp))' WHERE name = 't'",
    ),
    /non-deterministic/,
  ],
  'an index on random()': [
    craftFile(
      'CREATE TABLE t(a); CREATE INDEX i ON t(a)',
      "UPDATE sqlite_schema SET sql = 'CREATE INDEX i ON t(random())' WHERE name = 'i'",
    ),
    /random|non-deterministic/,
  ],
  'a default that loads an extension': [
    craftFile(
      'CREATE TABLE t(a)',
      "UPDATE sqlite_schema SET sql = 'CREATE TABLE t(a DEFAULT (load_extension(''x'')))' WHERE name = 't'",
    ),
    /load_extension/,
  ],
  'a virtual table of an unavailable module': [
    craftFile(
      'CREATE TABLE t(a)',
      insertInto('table', 'd', 'd', 'CREATE VIRTUAL TABLE d USING dbstat(main)'),
    ),
    /dbstat/,
  ],
  'a shadow table with a generated column': [
    (database) => {
      database.exec("CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f VALUES ('a')");
      database.pragma('writable_schema = ON');
      database.exec(
        "UPDATE sqlite_schema SET sql = 'CREATE TABLE f_content(id INTEGER PRIMARY KEY, c0, c1 AS (hex(zeroblob(1000000000))))' WHERE name = 'f_content'",
      );
    },
    /f_content/,
  ],
  'a trigger without SQL that has the name of an index': [
    craftFile(
      'CREATE TABLE t(a UNIQUE)',
      "INSERT INTO sqlite_schema SELECT 'trigger', name, 'x', rootpage, NULL FROM sqlite_schema WHERE type = 'index'",
    ),
    /no statement that creates sqlite_autoindex_t_1/,
  ],
  'a trigger with a NUL in its names': [
    craftFile(
      'CREATE TABLE t(a); CREATE TRIGGER g AFTER INSERT ON t BEGIN SELECT 1; END',
      "UPDATE sqlite_schema SET tbl_name = 't' || char(0) || 'x' WHERE name = 'g'",
    ),
    /no statement that creates g/,
  ],
  'two views with the same name': [
    craftFile(
      'CREATE VIEW v AS SELECT 1',
      insertInto('view', 'V', 'V', 'CREATE VIEW IF NOT EXISTS V AS SELECT 2'),
    ),
    /no statement that creates v/i,
  ],
  'a virtual table named sqlite_sequence': [
    craftFile(
      'CREATE TABLE t(a)',
      insertInto(
        'table',
        'SQLITE_SEQUENCE',
        'SQLITE_SEQUENCE',
        'CREATE VIRTUAL TABLE SQLITE_SEQUENCE USING dbstat',
      ),
    ),
    /SQLITE_SEQUENCE/,
  ],
  'a shadow table without rowids': [
    `CREATE VIRTUAL TABLE f USING fts5(a); DROP TABLE f_docsize;
      CREATE TABLE f_docsize(id INTEGER PRIMARY KEY, sz BLOB) WITHOUT ROWID`,
    /f_docsize does not match/,
  ],
  'a shadow table whose key is not its rowid': [
    `CREATE VIRTUAL TABLE f USING fts5(a); DROP TABLE f_docsize;
      CREATE TABLE f_docsize(id INTEGER PRIMARY KEY DESC, sz BLOB)`,
    /f_docsize does not match/,
  ],
  'a shadow table with a counter': [
    `CREATE VIRTUAL TABLE f USING fts5(a); DROP TABLE f_content;
      CREATE TABLE f_content(id INTEGER PRIMARY KEY AUTOINCREMENT, c0)`,
    /f_content does not match/,
  ],
  'a second statement after a definition': [
    craftFile(
      'CREATE TABLE t(a)',
      "UPDATE sqlite_schema SET sql = 'CREATE TABLE t(a); ATTACH ''/tmp/x'' AS y' WHERE name = 't'",
    ),
    /ATTACH|damaged|malformed/,
  ],
  'the largest rowid': [
    'CREATE TABLE t(a); INSERT INTO t(rowid, a) VALUES (9223372036854775807, 1)',
    /rowids of its table t/,
  ],
  'rowids hidden by column names': ['CREATE TABLE t(rowid, _rowid_, oid)', /rowids of its table t/],
  'a counter that is not a number': [
    "CREATE TABLE t(a INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (1); UPDATE sqlite_sequence SET seq = 'x'",
    /counter/,
  ],
  'a full-text index that merges nothing': [
    "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f(f, rank) VALUES ('CrisisMerge', '1999')",
    /index f is out of segments/,
  ],
  'a full-text setting whose key contains a NUL': [
    "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f_config VALUES ('crisismerge' || char(0), 1999)",
    /index f .* unsupported settings/,
  ],
  'a name that is not UTF-8': [
    craftFile(
      'CREATE TABLE t(aQ)',
      "UPDATE sqlite_schema SET sql = replace(sql, 'Q', CAST(x'ff' AS TEXT))",
    ),
    /definition of t .* not UTF-8/,
  ],
  'an undroppable table with a reserved prefix and a reserved index name': [
    craftFile(
      'CREATE TABLE _stockade_Q(a PRIMARY KEY, b) WITHOUT ROWID; CREATE INDEX _stockade_meta ON _stockade_Q(b)',
      `UPDATE sqlite_schema SET (name, tbl_name, sql) = (SELECT replace(name, 'Q', odd),
        replace(tbl_name, 'Q', odd), replace(sql, 'Q', odd) FROM (SELECT CAST(x'ff' AS TEXT) odd))`,
    ),
    /not UTF-8/,
  ],
  'a full-text index of 2,000 empty levels': [
    `CREATE VIRTUAL TABLE f USING fts5(a); UPDATE f_data
      SET block = unhex('000000008f500000' || hex(zeroblob(4000))) WHERE id = 10`,
    /index f is out of segments/,
  ],
  'a full-text index of too many segments': [
    (database) => {
      database.exec(
        "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f(f, rank) VALUES ('automerge', 0)",
      );
      database.exec("INSERT INTO f(f, rank) VALUES ('crisismerge', 1999)");
      const insert = database.prepare("INSERT INTO f VALUES ('a')");
      for (let count = 0; count < 1001; count += 1) insert.run();
      database.exec("INSERT INTO f(f, rank) VALUES ('crisismerge', 16)");
      // The index does not count them there.
      database.exec('DELETE FROM f_idx');
    },
    /index f is out of segments/,
  ],
  'a foreign key to a shadow table': [
    'CREATE VIRTUAL TABLE f USING fts5(a); CREATE TABLE t(a REFERENCES f_data(id))',
    /foreign key/,
  ],
  'an index that cannot be built again': [
    (database) => {
      database.exec(
        'CREATE TABLE t(a, b); INSERT INTO t VALUES (1, 2), (3, 2); CREATE UNIQUE INDEX i ON t(a)',
      );
      database.pragma('writable_schema = ON');
      database.exec(
        "UPDATE sqlite_schema SET sql = 'CREATE UNIQUE INDEX i ON t(b)' WHERE name = 'i'",
      );
    },
    /UNIQUE constraint failed/,
  ],
};

const refusalOf = (context: TestContext, path: string): string => {
  const to = join(temporaryDirectory(context), 'made.sqlite');
  try {
    if (convertFile(path, to, systemFiles).rebuiltTables.length > 0) return 'rebuilt';
  } catch (error) {
    assert.ok(error instanceof CodedError, String(error));
    assert.equal(error.code, 'bad_request');
    assert.equal(error.details.applied, 'no');
    return error.message;
  }
  return 'accepted';
};

for (const [description, [setup, reason]] of Object.entries(hostileFiles)) {
  test(`LOAD-05 ${description} is refused both before and after replication`, (t) => {
    const path = fileOf(t, setup);
    const bytes = readFileSync(path);
    assert.match(refusalOf(t, path), reason);
    const states = [1, 2].map(() => {
      const writer = writerIn(t, temporaryDirectory(t));
      executeJson(writer, ['CREATE TABLE old(x)', 'INSERT INTO old VALUES (1)']);
      const outcome = applySteps(writer, stepsOf(bytes));
      const oldRows = executeJson(writer, ['SELECT count(*) FROM old'], { render: 17 });
      const chain = Buffer.from(writer.state.outcomeChain).toString('hex');
      return { outcome, oldRows, chain };
    });
    assert.deepEqual(states[1], states[0]);
    // An index is compared with its table only before a file is replicated.
    if (description === 'an index that cannot be built again') return;
    assert.match(states[0]?.outcome ?? '', /"bad_request".* the database file is refused/);
    assert.match(states[0]?.oldRows ?? '', /\[\[1\]\]/);
  });
}

test("LOAD-05 a column generated from 'now' loads, but accepts no rows, as in SQLite", (t) => {
  const path = fileOf(t, "CREATE TABLE t(a, b AS (datetime('now')))");
  const writer = writerIn(t, temporaryDirectory(t));
  applySteps(writer, stepsOf(convertedBytes(t, path)));
  assert.match(
    executeJson(writer, ['INSERT INTO t VALUES (1)']),
    /non-deterministic use of datetime/,
  );
});

const validFile = (t: TestContext): Buffer =>
  readFileSync(
    fileOf(
      t,
      'CREATE TABLE t(a); INSERT INTO t VALUES (hex(randomblob(20000))); CREATE INDEX i ON t(a)',
    ),
  );

test('LOAD-01 a file truncated at any page is refused', (t) => {
  const bytes = validFile(t);
  for (const length of [0, 15, 99, 100, 4095, 4096, 8192, bytes.length - 4096, bytes.length - 1]) {
    assert.match(refusalOf(t, fileWith(t, bytes.subarray(0, length))), /refused/, `${length}`);
  }
});

test('LOAD-02 LOAD-04 a wrong magic, page size or page count is refused', (t) => {
  const bytes = validFile(t);
  const patchedFile = (at: number, ...values: number[]): string => {
    const copy = Buffer.from(bytes);
    copy.set(values, at);
    return fileWith(t, copy);
  };
  for (const [detail, path] of [
    ['magic', patchedFile(0, 0x73)],
    ['page size 0', patchedFile(16, 0, 0)],
    ['page size 1000', patchedFile(16, 3, 232)],
    ['page size 512', patchedFile(16, 2, 0)],
    ['four thousand million pages', patchedFile(28, 255, 255, 255, 255)],
    ['no pages', patchedFile(100, 0)],
    ['a later format', patchedFile(18, 3, 3)],
    ['payload fractions', patchedFile(21, 1, 2, 3)],
  ] as const) {
    assert.match(refusalOf(t, path), /refused/, detail);
  }
});

test('LOAD-05 a file with modified pages is refused, or its index rebuilt, unless it is still valid', (t) => {
  const bytes = validFile(t);
  let noticed = 0;
  for (let at = 100; at < bytes.length; at += 997) {
    const copy = Buffer.from(bytes);
    copy[at] = 0xff ^ (copy[at] ?? 0);
    const path = fileWith(t, copy);
    const outcome = refusalOf(t, path);
    if (outcome === 'accepted') continue;
    assert.match(outcome, /refused|^rebuilt$/);
    noticed += 1;
  }
  assert.ok(noticed > 3);
});

test('LOAD-03 a file in WAL mode is accepted, and other page sizes are converted', (t) => {
  const path = fileOf(t, (database) => {
    database.pragma('page_size = 512');
    database.pragma('auto_vacuum = FULL');
    database.pragma('application_id = 77');
    database.exec('CREATE TABLE t(a); INSERT INTO t VALUES (1)');
    database.pragma('journal_mode = WAL');
    database.exec('INSERT INTO t VALUES (2)');
  });
  const header = readFileSync(path);
  assert.deepEqual([header[18], header[19]], [2, 2]);
  const result = new Database(fileWith(t, convertedBytes(t, path)), { readonly: true });
  t.after(() => result.close());
  assert.deepEqual(result.prepare('SELECT a FROM t').pluck().all(), [1, 2]);
  for (const [name, value] of [
    ['page_size', 4096],
    ['auto_vacuum', 0],
    ['application_id', 77],
    ['journal_mode', 'delete'],
    ['integrity_check', 'ok'],
  ] as const) {
    assert.equal(result.pragma(name, { simple: true }), value, name);
  }
});

test('LOAD-06 foreign statistics and internal tables are removed without a trace', (t) => {
  const path = fileOf(
    t,
    "CREATE TABLE t(a); CREATE INDEX i ON t(a); INSERT INTO t VALUES (1); ANALYZE; UPDATE sqlite_stat1 SET stat = 'of another cluster'; CREATE TABLE _stockade_secret(x); INSERT INTO _stockade_secret VALUES ('of another cluster'); CREATE INDEX _stockade_i ON _stockade_secret(x)",
  );
  const bytes = convertedBytes(t, path);
  assert.equal(bytes.includes('of another cluster'), false);
  const result = new Database(fileWith(t, bytes), { readonly: true });
  t.after(() => result.close());
  assert.deepEqual(result.prepare('SELECT name FROM sqlite_schema ORDER BY 1').pluck().all(), [
    'i',
    'sqlite_stat1',
    'sqlite_stat4',
    't',
  ]);
});

for (const encoding of ['UTF-8', 'UTF-16le']) {
  test(`a file in ${encoding} gets new statistics only if it had some`, (t) => {
    const tables = `PRAGMA encoding = '${encoding}'; CREATE TABLE t(a); CREATE INDEX i ON t(abs(a));
      INSERT INTO t VALUES (1), (-1), (2), (-2);
      CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES ('x')`;
    const statisticsAfter = (change: string): unknown => {
      const result = new Database(convertedBytes(t, fileOf(t, `${tables}; ${change}`)));
      t.after(() => result.close());
      if (result.pragma('table_info(sqlite_stat1)', { simple: true }) === undefined) return 'none';
      const text = 'SELECT * FROM sqlite_stat1 UNION SELECT tbl, idx, 0 FROM sqlite_stat4';
      return result.prepare(text).raw().all();
    };
    assert.equal(statisticsAfter(''), 'none');
    assert.equal(statisticsAfter('ANALYZE; DELETE FROM sqlite_stat1'), 'none');
    assert.deepEqual(statisticsAfter("ANALYZE; UPDATE sqlite_stat1 SET stat = '9999 9999'"), [
      ['t', 'i', 0],
      ['t', 'i', '4 2'],
    ]);
  });
}

test('shadow tables from older SQLite versions and other tools are accepted', (t) => {
  const path = fileOf(
    t,
    craftFile(
      `CREATE VIRTUAL TABLE r USING rtree(id, a, b, +c); CREATE VIRTUAL TABLE g USING geopoly(a);
        CREATE VIRTUAL TABLE f USING fts5(a, content='', contentless_delete=1);
        INSERT INTO f(rowid, a) VALUES (1, 'x'); ALTER TABLE g RENAME TO "conflict ("`,
      `UPDATE sqlite_schema SET sql = 'CREATE TABLE r_node(nodeno INTEGER PRIMARY KEY, data BLOB)'
          WHERE name = 'r_node';
        UPDATE sqlite_schema SET sql = 'CREATE TABLE "f_data" ("id" INTEGER, "block" BLOB, PRIMARY KEY("id"))'
          WHERE name = 'f_data'`,
    ),
  );
  assert.equal(refusalOf(t, path), 'accepted');
});

test('a full-text index with many empty levels from an older SQLite is accepted', (t) => {
  // The cookie, 1,158 empty levels, then the write counter.
  const structure = `x'0000000089060000${'0000'.repeat(1158)}'`;
  const setup = `CREATE VIRTUAL TABLE f USING fts5(a); UPDATE f_data SET block = ${structure} WHERE id = 10`;
  assert.equal(refusalOf(t, fileOf(t, setup)), 'accepted');
});

test('an unconverted file with a reserved table name is refused when it is applied', (t) => {
  const bytes = readFileSync(fileOf(t, 'CREATE TABLE _stockade_meta(a)'));
  const writer = writerIn(t, temporaryDirectory(t));
  assert.match(applySteps(writer, stepsOf(bytes)), /_stockade_meta is reserved/);
});

test('a libSQL file with a vector index is refused with the statement that makes it load', (t) => {
  // Made by the package libsql 0.5.29: the table `article` with two rows, and its index.
  const archive = new URL('../../data/libsql-vector-index.sqlite.gz', import.meta.url);
  const path = fileWith(t, gunzipSync(readFileSync(archive)));
  assert.throws(() => convertedBytes(t, path), {
    code: 'bad_request',
    message: /refused: only libSQL can read its vector indexes.*: DROP INDEX "article_v";$/,
  });
  new Database(path).exec('DROP INDEX "article_v";').close();
  assert.doesNotThrow(() => convertedBytes(t, path));
});
