// SQLite bugs that corrupt a valid file or bypass the deterministic functions.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { applySteps, convertedBytes, fileOf, stepsOf } from '#test/db/load/support.ts';
import {
  authorizeText,
  effects,
  executeJson,
  queryJson,
  readerIn,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const setUp = (t: TestContext, schema: readonly string[]) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, { foreignKeys: true });
  for (const text of schema) assert.doesNotMatch(executeJson(writer, [text]), /error/, text);
  return {
    directory,
    writer,
    kindOf: (text: string) => authorizeText(readerIn(t, directory), text).kind,
  };
};

const upsert = 'INSERT INTO t(a) VALUES (1), (3) ON CONFLICT DO UPDATE SET b = 1';
const table = 'CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE, b); CREATE TABLE u(a)';
const trigger = (when: string, body: string): string =>
  `CREATE TRIGGER "${when}" ${when} BEGIN ${body}; END`;

test('an upsert is refused if a BEFORE trigger may delete or move its row', (t) => {
  for (const body of [
    'DELETE FROM t WHERE id = old.id',
    'DELETE FROM t',
    'UPDATE t SET id = id + 10 WHERE id = old.id',
  ]) {
    const upsertTrigger = trigger('AFTER INSERT ON u', upsert);
    const { kindOf } = setUp(t, [table, trigger('BEFORE UPDATE ON t', body), upsertTrigger]);
    const kinds = [upsert, 'INSERT INTO u VALUES (1)', 'UPDATE t SET b = 1'].map(kindOf);
    assert.deepEqual(kinds, ['refused', 'refused', 'allowed'], body);
  }
});

test('without that refusal, the upsert would store rows out of order', (t) => {
  const { directory } = setUp(t, [
    `${table}; INSERT INTO t VALUES (1, 1, 0), (2, 2, 0)`,
    trigger('BEFORE UPDATE ON t', 'DELETE FROM t WHERE id = old.id'),
    upsert,
  ]);
  assert.match(queryJson(readerIn(t, directory), ['PRAGMA quick_check']), /out of order/);
});

test('an upsert is allowed if its triggers neither delete nor move rows of its table', (t) => {
  const { kindOf } = setUp(t, [
    table,
    trigger('BEFORE UPDATE ON t', "SELECT RAISE(ABORT, 'no') WHERE new.b < 0; DELETE FROM u"),
    trigger('AFTER UPDATE ON t', 'UPDATE t SET b = 2, a = a WHERE id = new.id'),
  ]);
  assert.equal(kindOf(upsert), 'allowed');
});

test('DDL that would use built-in functions or store inconsistent values is refused', (t) => {
  const { kindOf } = setUp(t, [table, 'CREATE TABLE g(a, e AS (exp(a)))']);
  for (const text of [
    'ALTER TABLE t ADD CHECK (random() > 0)',
    `ALTER TABLE main.t ADD CONSTRAINT c CHECK ("time"(a, 'unixepoch', b) = '')`,
    'ALTER TABLE g ADD CHECK (e > 1)',
    'ALTER TABLE g ALTER e SET NOT NULL',
    "CREATE VIRTUAL TABLE f USING fts5(a, b UNINDEXED, content='', contentless_u=1, l='1')",
    'ALTER TABLE t ADD g NOT NULL GENERATED/**/ALWAYS AS (1)',
  ]) {
    assert.equal(kindOf(text), 'refused', text);
  }
  for (const text of [
    'ADD CHECK (abs(a) > 0)',
    'ALTER a SET NOT NULL',
    'ADD c CHECK (exp(a))',
    'ADD /**/ always',
  ]) {
    assert.equal(kindOf(`ALTER TABLE t ${text}`), 'allowed', text);
  }
});

test('random() in the CHECK of an added column is deterministic', (t) => {
  const results = Array.from({ length: 12 }, () => {
    const { writer } = setUp(t, ['CREATE TABLE t(a); INSERT INTO t VALUES (1)']);
    return executeJson(writer, ['ALTER TABLE t ADD b CHECK (random() > 0)']);
  });
  assert.equal(new Set(results).size, 1);
});

/** The foreign key action changes the row being updated, which leaves a stale index entry. */
const staleIndex = [
  `CREATE TABLE t(id INTEGER PRIMARY KEY, name UNIQUE, parent REFERENCES t ON DELETE SET NULL, x);
   CREATE INDEX i ON t(x) WHERE parent IS NULL; CREATE TABLE u(a)`,
  "INSERT INTO t VALUES (1, 'a', NULL, 0), (2, 'b', 1, 0); INSERT INTO u VALUES (0)",
  "UPDATE OR REPLACE t SET name = 'a' WHERE id = 2",
  'DELETE FROM t WHERE id = 2',
];
const readsStaleEntry = 'INSERT INTO u SELECT name FROM t WHERE x = 0 AND parent IS NULL';

test('a request that finds a stale index entry is refused, and REINDEX repairs the index', (t) => {
  const { writer } = setUp(t, staleIndex);
  executeJson(writer, ['INSERT INTO u VALUES (1)']);
  for (const texts of [['DELETE FROM u', readsStaleEntry], [readsStaleEntry]]) {
    assert.throws(() => executeJson(writer, texts), {
      code: 'statement_refused',
      message: /index/,
    });
  }
  const repaired = executeJson(writer, ['REINDEX t', readsStaleEntry, 'DELETE FROM u']);
  assert.equal(repaired, '[{},{},{"rows_affected":2}]');
});

test('the writer stops if a page is corrupt as well as the index', (t) => {
  const { directory, writer } = setUp(t, [...staleIndex, "CREATE TABLE v AS SELECT 'in ' || 'v'"]);
  writer.close();
  const path = currentDatabaseFiles(directory, effects.files).database;
  const bytes = readFileSync(path);
  const page = bytes.indexOf('in v') & ~4095;
  writeFileSync(path, bytes.fill(0xff, page, page + 4096));
  assert.throws(() => executeJson(writerIn(t, directory), [readsStaleEntry]), {
    code: 'storage_failed',
  });
});

test('a REPLACE is refused if its foreign key actions would invalidate its cursor', (t) => {
  const schema = [table, 'CREATE TABLE c(p REFERENCES t ON DELETE CASCADE)'];
  const replace = 'REPLACE INTO t(a) VALUES (1), (2)';
  const texts = [
    'INSERT INTO u VALUES (1)',
    'UPDATE OR REPLACE t SET a = 1',
    replace,
    'UPDATE t SET id = 5, a = 1',
  ];
  const kindsWith = (body: string): string => {
    const triggers = [trigger('AFTER DELETE ON c', body), trigger('AFTER INSERT ON u', replace)];
    return texts.map(setUp(t, [...schema, ...triggers]).kindOf).join(' ');
  };
  assert.equal(kindsWith('INSERT INTO t VALUES (9, 9, 9)'), 'refused allowed allowed allowed');
  assert.equal(kindsWith('UPDATE t SET b = 1'), 'refused refused allowed allowed');
  assert.equal(kindsWith('DELETE FROM u'), 'allowed allowed allowed allowed');
});

test('a DELETE that fails on a missing index entry is rolled back completely', (t) => {
  const { directory, writer } = setUp(t, [
    `${table}; CREATE INDEX i ON t(b); CREATE TABLE c(p REFERENCES t ON DELETE CASCADE)`,
    trigger('AFTER DELETE ON c', 'UPDATE t SET b = 1'),
    'INSERT INTO t VALUES (1, 1, 0), (2, 2, 0); INSERT INTO c VALUES (1)',
    'UPDATE OR REPLACE t SET a = 1 WHERE id = 2',
    'DROP TABLE c; CREATE INDEX j ON t(a)',
  ]);
  const text = 'DELETE FROM t WHERE id = ?';
  assert.match(executeJson(writer, [[text, 2n]]), /malformed/);
  const result = queryJson(readerIn(t, directory), ['SELECT id FROM t INDEXED BY j WHERE a = 1']);
  assert.match(result, /\[\[2\]\]/);
});

test('an UPDATE that replaces its own parent row is refused, even without triggers', (t) => {
  for (const [or, clause, kind] of [
    ['OR REPLACE', '', ''],
    ['OR REPLACE', '', 'WITHOUT ROWID'],
    ['', 'ON CONFLICT REPLACE', ''],
    ['', 'ON CONFLICT REPLACE', 'WITHOUT ROWID'],
  ]) {
    const update = `UPDATE ${or} t SET name = 'a' WHERE id = 2`;
    const schema = (action: string) => [
      `CREATE TABLE t(id PRIMARY KEY, name UNIQUE ${clause}, up REFERENCES t ON DELETE ${action})
       ${kind}; CREATE INDEX i ON t(up)`,
      "INSERT INTO t VALUES (1, 'a', NULL), (2, 'b', 1)",
    ];
    const texts = [update, "REPLACE INTO t VALUES (3, 'a', 2)", 'UPDATE OR ABORT t SET id = 5'];
    const { directory, writer, kindOf } = setUp(t, schema('SET NULL'));
    assert.deepEqual(texts.map(kindOf), ['refused', 'allowed', 'allowed'], `${or} ${kind}`);
    assert.equal(setUp(t, schema('CASCADE')).kindOf(update), 'allowed');
    executeJson(writer, [update]);
    assert.match(
      queryJson(readerIn(t, directory), ['PRAGMA integrity_check']),
      /missing from index/,
    );
  }
});

test('a backup can be restored although SQLite has left its indexes stale', (t) => {
  for (const schema of [
    "CREATE TABLE t(a); CREATE INDEX i ON t(json_quote(a)); INSERT INTO t VALUES (json('[1]'))",
    `CREATE TABLE t(a, b, g AS (json_quote(a)) STORED UNIQUE);
     INSERT INTO t VALUES (json('[1]'), 0); UPDATE t SET b = 1`,
    `CREATE TABLE t(a, b); INSERT INTO t VALUES (1, 1); ALTER TABLE t ADD c REAL DEFAULT ${2n ** 53n + 1n};
     CREATE INDEX i ON t(c); ALTER TABLE t DROP b`,
  ]) {
    assert.equal(setUp(t, []).kindOf(schema), 'allowed', schema);
    const { directory, writer } = setUp(t, [schema]);
    const check = () => queryJson(readerIn(t, directory), ['PRAGMA integrity_check']);
    assert.match(check(), /missing from index/, schema);
    const backup = convertedBytes(t, fileOf(t, schema));
    assert.equal(applySteps(writer, stepsOf(backup)), '[]');
    assert.match(check(), /\[\["ok"\]\]/, schema);
  }
});

test('REPLACE is refused on a partial UNIQUE index with a computed condition', (t) => {
  const replace = 'REPLACE INTO s(id, a, u, h) VALUES (2, 7, 9, 0.5)';
  const texts = [
    replace,
    'UPDATE OR REPLACE s SET u = 1',
    'INSERT INTO u VALUES (1)',
    'INSERT INTO s(id, u) VALUES (1, 1) ON CONFLICT DO UPDATE SET id = 8',
    'INSERT OR IGNORE INTO s(id, u) VALUES (1, 1)',
    "UPDATE s SET t = replace(t, 'a', 'b'), u = 2",
  ];
  const computed = [
    "typeof(h) = 'real'",
    "h || '' = '1.0'",
    'h / 2 > 0',
    'g > 0',
    'a > 0 AND s."G" > 0',
    "s.'g'",
    't IN (h)',
    '+h = t',
    '-h < 0',
    "h LIKE '%.0'",
    'CAST(h AS TEXT) = t',
    'rowid > 1',
    'r > 0',
    'a << 1 > 0',
  ];
  const plain = [
    'h IS NOT NULL',
    "t = 'a' AND (a > -1 OR NOT s.a)",
    "t NOT IN ('a', 'b')",
    'a <> u',
    'a != u AND a <= 3',
  ];
  for (const kind of ['STRICT', 'STRICT, WITHOUT ROWID']) {
    for (const where of [...computed, ...plain]) {
      if (where.includes('rowid') && kind.includes('ROWID')) continue;
      const { kindOf } = setUp(t, [
        `CREATE TABLE s(id INTEGER PRIMARY KEY, a INT, g REAL AS (a), u INT, h ANY, t TEXT,
           r REAL DEFAULT 0) ${kind};
         CREATE INDEX listed ON s(a) WHERE a IN (101, 102, 103);
         CREATE TABLE u(a); ${trigger('AFTER INSERT ON u', replace)}`,
      ]);
      const kinds = texts.map((text) =>
        kindOf(`CREATE UNIQUE INDEX i ON s(u) WHERE ${where}; ${text}`),
      );
      const replaceKind = computed.includes(where) ? 'refused' : 'allowed';
      const expected = texts.map((_text, at) => (at < 3 ? replaceKind : 'allowed'));
      assert.deepEqual(kinds, expected, `${where} ${kind}`);
    }
  }
});
