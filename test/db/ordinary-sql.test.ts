// SQL that needs special handling, through the authorizer and the writer, compared with plain
// SQLite.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { type TestContext, test } from 'node:test';
import {
  authorizeText,
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from './support.ts';

const setUp = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  const reader = readerIn(t, directory);
  const authorize = (text: string): string => {
    const result = authorizeText(reader, text);
    return result.kind === 'refused'
      ? assert.fail(`${text}: ${result.reason}`)
      : (result.instead ?? text);
  };
  const send = (text: string): string => executeJson(writer, [authorize(text)]);
  const rows = (text: string): unknown => {
    const [result] = JSON.parse(queryJson(reader, [authorize(text)])) as {
      values?: unknown;
      error?: string;
    }[];
    return result?.error ?? result?.values ?? [];
  };
  return { reader, send, rows };
};

const timeWrites = [
  "INSERT INTO t(id, at) VALUES(1, '2026-03-01 10:00'), (2, date('now')), (3, NULL)",
  "!INSERT INTO t(id, at) VALUES(4, '2026-03-02'), (5, 'now')",
  "!INSERT OR IGNORE INTO t(id, at) VALUES(6, 'N' || 'OW')",
  "!UPDATE OR FAIL t SET at = iif(id = 3, 'subsec', '2000-01-01')",
  "!INSERT INTO t(id) VALUES(1) ON CONFLICT DO UPDATE SET at = 'now'",
  'ALTER TABLE t RENAME at TO since',
  '!ALTER TABLE t ADD c NOT NULL',
  "!UPDATE t SET since = 'now'",
  "SELECT id, date(since) = '2026-03-01' FROM t ORDER BY id",
];

const fullText = [
  "INSERT INTO f VALUES('red kite'), ('red fox'), ('grey owl')",
  "UPDATE f SET body = 'red owl' WHERE f MATCH 'grey'; DELETE FROM f WHERE body MATCH 'fox'",
  "INSERT INTO f(f) VALUES('optimize'), ('rebuild'), ('integrity-check')",
  "CREATE VIEW red AS SELECT body FROM f WHERE body MATCH 'red'",
  'SELECT * FROM red',
];

/** Each text is a request. Those that begin with `!` fail, in SQLite too. */
const scripts: Readonly<Record<string, readonly string[]>> = {
  'date() in an index': [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, at); CREATE INDEX i ON t(id, date(at) DESC)',
    ...timeWrites,
  ],
  'date() in a partial index': [
    `CREATE TABLE t(id PRIMARY KEY, at) WITHOUT ROWID; CREATE INDEX i ON t(at) WHERE "date"/**/(t.at) >= '2001'`,
    ...timeWrites,
  ],
  'strftime() in a generated column': [
    "CREATE TABLE t(id INTEGER PRIMARY KEY, at, year AS (strftime('%Y', at)) STORED)",
    ...timeWrites,
    'ALTER TABLE t DROP year',
    "UPDATE t SET since = 'now'",
  ],
  'julianday() in a CHECK': [
    "CREATE TABLE t(id INTEGER PRIMARY KEY, at DEFAULT (date('now')) CHECK (julianday(at) > 0))",
    ...timeWrites,
  ],
  "an index over rows that hold 'now'": [
    "CREATE TABLE t(at); INSERT INTO t VALUES('now'), ('2026-01-01')",
    '!CREATE INDEX i ON t(date(at))',
    "!CREATE INDEX i ON t(date(at, 'localtime')) WHERE at <> 'now'",
    "CREATE INDEX i ON t(date(at)) WHERE at <> 'now'; INSERT INTO t VALUES('now'); REINDEX",
  ],
  FTS3: [
    'CREATE VIRTUAL TABLE f USING fts3(body)',
    ...fullText,
    'ALTER TABLE f RENAME TO g',
    "SELECT snippet(g), offsets(g) FROM g WHERE g MATCH 'kite'",
  ],
  FTS4: [
    'CREATE VIRTUAL TABLE f USING fts4(body, tokenize=porter, prefix="2,3")',
    ...fullText,
    'CREATE VIRTUAL TABLE terms USING fts4aux(f)',
    'SELECT * FROM terms',
    'DROP TABLE f',
  ],
  FTS5: [
    'CREATE VIRTUAL TABLE f USING fts5(body)',
    ...fullText,
    "CREATE VIRTUAL TABLE terms USING fts5vocab(f, 'row')",
    'SELECT * FROM terms',
  ],
  'FTS4 with external content': [
    `CREATE TABLE t(body); CREATE VIRTUAL TABLE f USING fts4(body, content=\`t\`);
      CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO f(docid, body) VALUES(new.rowid, new.body); END;
      CREATE TRIGGER d BEFORE DELETE ON t BEGIN DELETE FROM f WHERE docid = old.rowid; END`,
    "INSERT INTO t VALUES('red kite'), ('red fox'); DELETE FROM t WHERE rowid = 2",
    "INSERT INTO f(f) VALUES('integrity-check'), ('rebuild')",
    "SELECT docid, body FROM f WHERE f MATCH 'red'",
  ],
  'a tokenizer table': [
    'CREATE VIRTUAL TABLE k USING fts3tokenize(porter)',
    "SELECT token FROM k WHERE input = 'red kites'",
  ],
  'TEMP objects': [
    `CREATE TABLE t(a); CREATE TEMP TABLE seen(id INTEGER PRIMARY KEY AUTOINCREMENT, a);
      CREATE INDEX i ON seen(a); CREATE TEMP VIEW v AS SELECT id + a AS n FROM temp.seen;
      CREATE TEMP TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO seen(a) VALUES(new.a); END;
      INSERT INTO t VALUES(10), (20); CREATE TABLE kept AS SELECT temp.n FROM v AS temp`,
    'SELECT * FROM kept',
  ],
  'ANALYZE of a TEMP table': [
    `CREATE TEMP TABLE s(a UNIQUE); INSERT INTO s VALUES(1); ANALYZE s; ANALYZE temp.s; ANALYZE temp;
      CREATE TABLE kept AS SELECT * FROM s`,
    'SELECT * FROM kept',
  ],
  'writes that read the schema': [
    'CREATE TABLE t(a UNIQUE); CREATE TABLE names AS SELECT name, sql FROM main.sqlite_schema WHERE name NOTNULL',
    "INSERT INTO t SELECT 1 WHERE EXISTS (SELECT * FROM sqlite_master WHERE name = 'names')",
    'INSERT INTO t VALUES((SELECT count(*) FROM sqlite_master))',
    "INSERT INTO t VALUES('sqlite_master'), ((SELECT min(name) FROM sqlite_master)), (7)",
    'INSERT INTO t WITH s AS (SELECT name FROM sqlite_master) SELECT group_concat(name) FROM s',
    'WITH n(x) AS (VALUES(9)) UPDATE t SET a = (SELECT sum(x) FROM n, sqlite_master) WHERE a = 7',
    'SELECT * FROM t, names ORDER BY 1, 2',
  ],
  'a write that reads foreign_key_check': [
    `PRAGMA foreign_keys=OFF; CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t);
      INSERT INTO t VALUES(1, 1), (2, 9); CREATE TABLE guard(n CHECK (n = 0))`,
    '!INSERT INTO guard SELECT count(*) FROM pragma_foreign_key_check',
    "DELETE FROM t WHERE rowid IN (SELECT rowid FROM pragma_foreign_key_check('t'))",
    'SELECT * FROM t',
  ],
  'the database list as a table': [
    'SELECT * FROM pragma_database_list',
    "SELECT d.file FROM pragma_database_list() AS d WHERE name = 'main'",
  ],
  'counters and statistics': [
    'CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE); INSERT INTO t(a) VALUES(1); ANALYZE; REINDEX t',
    "UPDATE sqlite_sequence SET seq = 99 WHERE name = 't'; INSERT INTO t(a) VALUES(2)",
    "ANALYZE sqlite_schema; UPDATE sqlite_stat1 SET stat = '500 1' WHERE tbl = 't'",
    "SELECT id, stat FROM t, sqlite_stat1 WHERE tbl = 't'",
  ],
  'statements before a syntax error': [
    '!CREATE TABLE t(a); INSERT INTO t VALUES(1); nonsense; DROP TABLE t',
    'SELECT * FROM t',
  ],
  'repeated column names, and pragmas as tables': [
    'CREATE TABLE t(a, pragma_x); CREATE TABLE u AS SELECT * FROM t, t AS other; PRAGMA user_version = -3',
    "INSERT INTO t SELECT name, user_version FROM pragma_table_info('u'), pragma_user_version",
    'SELECT * FROM t',
  ],
  'NOT NULL declared over rows that held NULL': [
    `CREATE TABLE t(a TEXT); CREATE INDEX i ON t(a); INSERT INTO t VALUES ${'(NULL), '.repeat(150)} (1)`,
    'UPDATE t SET a = 0 WHERE a IS NULL',
    `PRAGMA writable_schema = ON;
      UPDATE sqlite_master SET sql = replace(sql, 'TEXT', 'TEXT NOT NULL') WHERE name = 't';
      PRAGMA writable_schema = RESET`,
    '!INSERT INTO t VALUES(NULL)',
    'SELECT * FROM t ORDER BY rowid',
    'DELETE FROM t WHERE rowid < 50; UPDATE t SET a = 2',
  ],
  'a column edited in sqlite_schema': [
    "CREATE TABLE t(id INTEGER PRIMARY KEY, a bytea default null UNIQUE); INSERT INTO t VALUES(1, 'x')",
    `PRAGMA writable_schema = ON;
      UPDATE sqlite_master SET sql = replace(sql, 'bytea default null', 'TEXT DEFAULT -7 NOT NULL') WHERE name = 't';
      PRAGMA writable_schema = RESET; INSERT INTO t(id) VALUES(2)`,
    '!INSERT INTO t VALUES(3, NULL)',
    'SELECT * FROM t ORDER BY id',
  ],
};

const finalChecks = [
  "SELECT name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY name",
  'SELECT * FROM pragma_integrity_check',
];

for (const [name, script] of Object.entries(scripts)) {
  test(`${name}: as in SQLite`, (t) => {
    const { reader, send, rows } = setUp(t);
    using plain = new DatabaseSync(':memory:', { defensive: false });
    for (const text of [...script, ...finalChecks]) {
      if (text.startsWith('SELECT')) {
        assert.deepEqual(rows(text), plain.prepare(text).all().map(Object.values), text);
      } else if (text.startsWith('!')) {
        assert.throws(() => plain.exec(text.slice(1)), text);
        assert.match(send(text.slice(1)), /"error"/, text);
      } else {
        plain.exec(text);
        assert.doesNotMatch(send(text), /error/, text);
      }
    }
    assert.doesNotThrow(() => reader.contentHash());
  });
}

test('SQL-27 an edit of sqlite_schema that could damage a table or hide code changes nothing', (t) => {
  const { send, rows } = setUp(t);
  send(`CREATE TABLE t(id INTEGER PRIMARY KEY, a BLOB, b REFERENCES t ON DELETE SET NULL, c UNIQUE);
    CREATE VIEW v AS SELECT 1; CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO t VALUES(1, 2, NULL, 3);
    ALTER TABLE t ADD d DEFAULT 5; CREATE INDEX i ON t(d)`);
  const before = finalChecks.map(rows);
  for (const [name, from, to] of [
    ['t', 'INTEGER', 'INT'],
    ['t', ' UNIQUE', ''],
    ['t', 'a BLOB,', ''],
    ['t', 'BLOB', 'TEXT'],
    ['t', 'BLOB', 'BLOB(('],
    ['t', 'BLOB', 'BLOB SELECT'],
    ['t', 'BLOB', 'DEFAULT (random())'],
    ['t', 'SET NULL', 'SET DEFAULT'],
    ['t', 'DEFAULT 5', 'DEFAULT 6'],
    ['t', 'TABLE t', 'TABLE u'],
    ['t', '5)', '5); DROP TABLE t'],
    ['v', '1', '2'],
    ['f_data', 'BLOB', 'TEXT'],
  ]) {
    const edit = `UPDATE sqlite_schema SET sql = replace(sql, '${from}', '${to}') WHERE name = '${name}'`;
    assert.match(send(edit), /"error"/, edit);
    assert.deepEqual(finalChecks.map(rows), before, edit);
  }
  assert.equal(send("UPDATE sqlite_schema SET sql = '' WHERE name LIKE '%stockade%'"), '[{}]');
});

test('an FTS4 table has the rowid limit and reports its content table', (t) => {
  const { reader, send } = setUp(t);
  send(
    'CREATE TABLE secret(a); CREATE VIRTUAL TABLE f USING fts4(a); CREATE VIRTUAL TABLE g USING fts4(a, CONTENT="Secret")',
  );
  assert.match(
    send("INSERT OR IGNORE INTO f(docid, a) VALUES(9223372036854775807, 'x')"),
    /exhausted/,
  );
  const result = authorizeText(reader, 'SELECT a FROM g');
  assert.deepEqual(result.kind === 'allowed' && result.reads, ['g', 'secret']);
});

test('NOT NULL is not declared over NULLs that an index depends on', (t) => {
  const { send } = setUp(t);
  send(`CREATE TABLE t(a TEXT UNIQUE); INSERT INTO t VALUES (NULL), (NULL)`);
  const edit = "UPDATE sqlite_schema SET sql = replace(sql, 'TEXT', 'TEXT NOT NULL')";
  assert.match(send(edit), /non-unique entry/);
});

test("a TEMP trigger that fires before the time check cannot leave 'now' in an index", (t) => {
  const { reader, send, rows } = setUp(t);
  send(`CREATE TABLE t(at); CREATE INDEX i ON t(date(at)); CREATE TABLE log(v NOT NULL);
    ${Array.from({ length: 14 }, (_, at) => `CREATE TABLE o${at}(a)`).join(';')}`);
  const attack = (body: string): string =>
    `CREATE TEMP TRIGGER a AFTER INSERT ON t BEGIN ${body}; END; INSERT INTO t VALUES('now')`;
  for (const body of ['SELECT RAISE(IGNORE)', 'INSERT OR FAIL INTO log VALUES(NULL)']) {
    assert.equal(authorizeText(reader, attack(body)).kind, 'refused', body);
  }
  assert.match(send(attack('UPDATE t SET rowid = rowid + 5')), /non-deterministic/);
  assert.match(send(attack("SELECT json('x')")), /malformed JSON/);
  assert.deepEqual(rows('SELECT * FROM t'), []);
});
