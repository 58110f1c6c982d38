// SQL text as one ordinary write: what it costs, and that it does what it does on a copy.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { systemFiles } from '#base/io/file-system.ts';
import { loadSchemaChangesMax } from '#base/limits.ts';
import { dumpSql } from '#db/backup/dump-sql.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { refused } from '#protocol/write-request.ts';
import { localLoadsIn, smallRequestLimits } from '#test/http/local-load.ts';
import { jsonOf, openTestApiServer, type TestApiServer } from '#test/http/test-api-server.ts';

const openWithSmallLimits = async (t: TestContext, foreignKeys = false) => {
  const server = await openTestApiServer(t, { foreignKeys });
  server.backend.openLoad = localLoadsIn(server.backend, smallRequestLimits);
  return server;
};

const load = async (server: TestApiServer, body: string, query = '', key?: string) => {
  const headers = key === undefined ? {} : { 'Idempotency-Key': key };
  const response = await server.send('POST', `/db/load${query}`, {
    user: 'only-load',
    body,
    headers,
  });
  if (response.status === 200) return response.text;
  const { code, error, applied } = jsonOf(response) as Record<string, string>;
  return `${code}, applied ${applied}: ${error}`;
};

const contentOf = ({ backend }: TestApiServer): readonly string[] => {
  const { database } = currentDatabaseFiles(backend.directory, systemFiles);
  using engine = openEngine(database, { readonly: true });
  const lines = [...dumpSql(engine, [])].join('').split('\n');
  return [...lines, `version ${String(engine.value('PRAGMA user_version'))}`].sort();
};

/** Counts what is replicated, and the texts that readers examine. */
const countWork = ({ backend }: TestApiServer) => {
  const counts = { entries: 0, bytes: 0, texts: 0 };
  const [propose, authorize] = [backend.propose.bind(backend), backend.authorize.bind(backend)];
  backend.propose = (write) => {
    counts.entries += 1;
    counts.bytes += write.command.length;
    return propose(write);
  };
  backend.authorize = (job, signal) => {
    counts.texts += job.texts.length;
    return authorize(job, signal);
  };
  return counts;
};

/** Enough for a plan of several parts. */
const rowCount = 2000;

const rowsOf = (statement: (at: number) => string): string =>
  Array.from({ length: rowCount }, (_, at) => `${statement(at)};`).join('');

/** One line that makes a text long. */
const padding = `CREATE TABLE pad(a);INSERT INTO pad VALUES('${'x'.repeat(smallRequestLimits.bytesMax)}');DROP TABLE pad;`;

test('an import replicates one entry of its own size, however large the database is', async (t) => {
  const row = (at: number) =>
    `BEGIN; INSERT INTO more VALUES(${at % 3 ? at : 'NULL'},${at}.10000000000000000555,'${'x'.repeat(200)}'); COMMIT`;
  const script = `CREATE TABLE more(a, b, c); ${rowsOf(row)}`;
  const costIn = async (megabytes: number) => {
    const server = await openWithSmallLimits(t);
    await load(server, `CREATE TABLE old AS SELECT randomblob(${megabytes}e6)`);
    const counts = countWork(server);
    assert.equal(
      await load(server, script),
      `{"results":[{"last_insert_id":${rowCount},"rows_affected":1}]}`,
    );
    return counts;
  };
  const [empty, large] = [await costIn(0), await costIn(10)];
  assert.equal(large.entries, 1);
  assert.ok(large.bytes < script.length && large.bytes < empty.bytes + 100, `${large.bytes} bytes`);
  assert.ok(large.texts < 10, `${large.texts} texts were authorized`);
});

const openTwo = async (t: TestContext) => {
  const open = () => openWithSmallLimits(t, true);
  return [await open(), await open()] as const;
};

const literals =
  `NULL|0|-0|0.0|-0.0|1.50|- 7|+7|1e3|.5|5.|0x1F|1_000|9.0e+999|-9e999|4.9406564584124654e-324
  |0.1000000000000000055511151231257827|1.7976931348623157e308|9223372036854775807|-9223372036854775808
  |9223372036854775808|''|'it''s; -- ü😀'|'007'|x''|X'00ff'|"quoted"|TRUE|2-1|'a'||char(10)||'b'
  |replace('a\\nb','\\n',char(10))|unistr('a\\u000ab')|CAST(x'fc' AS TEXT)|CAST('1' AS VARCHAR(5))
  |'a' NOT NULL|'b' COLLATE NOCASE|(SELECT count(*) FROM v WHERE a = 0)|json_array(NULL, 1, '2')`.split(
    /(?<!\|)\|(?!\|)/,
  );

const succeeding = [
  `CREATE TABLE v(a, t TEXT, n NUMERIC, r REAL);
    ${literals.map((one) => `INSERT INTO v VALUES(${[one, one, one, one].join()});`).join('')}
    INSERT INTO v(a) VALUES(?), (:a), (?7); INSERT INTO v(a) VALUES(1), (NULL), ('x'); UPDATE v SET t = 'none' WHERE t IS NULL; SELECT 1;`,
  // Literals in whose place SQLite allows no parameter.
  `UPDATE v SET t = CAST(t AS VARCHAR(255)); UPDATE v SET n = CAST(n AS DECIMAL(10, 2));
    UPDATE v SET n = 2, 'r' = 3 WHERE a = 'x'; UPDATE v SET r = likelihood(r, 0.5);`,
  // As sqlite3 and rqlite dump: children before parents, and counters before their table.
  `PRAGMA foreign_keys=OFF; BEGIN TRANSACTION; DELETE FROM sqlite_sequence;
    INSERT INTO sqlite_sequence VALUES('parent',70);
    CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE); INSERT INTO child VALUES(7), (8);
    CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, n); INSERT INTO parent VALUES(7, 0), (8, 0);
    ANALYZE sqlite_schema; INSERT INTO sqlite_stat1 VALUES('child',NULL,'2');
    PRAGMA user_version=3; PRAGMA journal_mode=OFF; PRAGMA integrity_check; COMMIT;
    PRAGMA foreign_keys=OFF;`,
  'BEGIN; PRAGMA foreign_keys=ON; DELETE FROM parent WHERE id = 8; PRAGMA foreign_keys=OFF; COMMIT;',
  `BEGIN; INSERT INTO parent(n) VALUES(1); COMMIT; BEGIN; INSERT INTO parent(n) VALUES(2); ROLLBACK;
    SAVEPOINT s; DELETE FROM v; ROLLBACK TO s; RELEASE s; INSERT INTO child VALUES(71);`,
  `INSERT INTO parent VALUES(7, 1) ON CONFLICT DO UPDATE SET n = n + 5 WHERE n = 0;
    CREATE TRIGGER noted AFTER INSERT ON parent BEGIN INSERT INTO child VALUES(new.id); END;
    INSERT INTO parent(n) VALUES(3); INSERT INTO child VALUES(last_insert_rowid());
    CREATE TEMP TABLE scratch AS SELECT 1; CREATE VIRTUAL TABLE f USING fts5(a);
    INSERT INTO f(f, rank) VALUES('automerge', 8); INSERT INTO f(f) VALUES('rebuild');
    INSERT INTO f VALUES('some words'); DELETE FROM v WHERE a = 'absent';`,
];

const failing = [
  'INSERT INTO parent(n) VALUES(4);\n\nINSERT INTO parent VALUES(7, 0);\nDELETE FROM v;',
  'BEGIN; DELETE FROM v; COMMIT;\nBEGIN; INSERT OR ROLLBACK INTO parent VALUES(7, 0); COMMIT;',
  'DELETE FROM v;\nINSERT INTO child VALUES(404);',
  'DELETE FROM v;\nCREATE TABLE parent(a);\nDELETE FROM child;',
  "DELETE FROM v;\nINSERT INTO nope VALUES('a');\nCREATE TABLE nope(a);",
  'BEGIN; PRAGMA defer_foreign_keys=ON; INSERT INTO child VALUES(404);\nCOMMIT;',
  'BEGIN; PRAGMA foreign_keys=OFF;\nDELETE FROM parent; COMMIT;',
  'SAVEPOINT s; PRAGMA foreign_keys=OFF;\nDELETE FROM parent; RELEASE s;',
  'PRAGMA defer_foreign_keys=ON; INSERT INTO child VALUES(404);\nPRAGMA defer_foreign_keys=OFF; DELETE FROM v;',
  'DELETE FROM v;\nBEGIN\nDELETE FROM child; COMMIT;',
  'DELETE FROM v;\nSAVEPOINT s;',
  "DELETE FROM v;\nATTACH ':memory:' AS other;",
];

test('text has the same response and effect as one write and on a copy', async (t) => {
  const [writing, copying] = await openTwo(t);
  for (const statements of [...succeeding, ...failing]) {
    const [written, copied] = await Promise.all([
      load(writing, statements, '?plan=write'),
      load(copying, statements, '?plan=copy'),
    ]);
    const expected = failing.includes(statements) ? /applied no: line \d/ : /^\{"results":\[\{/;
    assert.match(copied, expected, statements);
    assert.equal(written, copied, statements);
    assert.deepEqual(contentOf(writing), contentOf(copying), statements);
  }
});

test('text that cannot be one write runs on a copy, unless the plan forbids that', async (t) => {
  const server = await openWithSmallLimits(t);
  const propose = server.backend.propose.bind(server.backend);
  let refusals = 0;
  server.backend.propose = (write) =>
    refusals-- > 0
      ? Promise.resolve(refused('statement_too_expensive', 'a limit'))
      : propose(write);
  for (const [statements, limits] of [
    ['CREATE TABLE a(x);', 1],
    ['CREATE VIRTUAL TABLE d USING rtree(id, l, h); CREATE TABLE IF NOT EXISTS d_rowid(a);', 0],
  ] as const) {
    const before = contentOf(server);
    refusals = limits;
    assert.match(
      await load(server, padding + statements, '?plan=write'),
      /^statement_too_expensive, applied no: The SQL text cannot run as one write/,
    );
    assert.deepEqual(contentOf(server), before);
    refusals = limits;
    assert.doesNotMatch(await load(server, padding + statements), /error|applied/, statements);
    assert.notDeepEqual(contentOf(server), before);
  }
});

test('short text with thousands of schema changes needs a copy', async (t) => {
  const server = await openTestApiServer(t);
  const text = 'CREATE TABLE IF NOT EXISTS t(a);'.repeat(loadSchemaChangesMax + 1);
  assert.match(await load(server, text, '?plan=write'), /^statement_too_expensive.*schema changes/);
  assert.doesNotMatch(await load(server, text), /error|applied/);
  assert.ok(contentOf(server).some((line) => line.startsWith('CREATE TABLE')));
});

test('a write that has failed is no success, however often its result is lost', async (t) => {
  const server = await openTestApiServer(t);
  const propose = server.backend.propose.bind(server.backend);
  let losses = 2;
  server.backend.propose = async (write) => {
    const reply = await propose(write);
    if (losses-- <= 0) return reply;
    return { ...refused('result_lost', 'its result was lost with the writer'), applied: 'yes' };
  };
  const text = 'CREATE TABLE t(a UNIQUE); INSERT INTO t VALUES(1), (1)';
  assert.match(await load(server, text, '?plan=step', 'key'), /UNIQUE constraint failed/);
});

test('a write whose response is lost is applied once, and so is a repeated step', async (t) => {
  const server = await openWithSmallLimits(t);
  const propose = server.backend.propose.bind(server.backend);
  server.backend.propose = async (write) => {
    server.backend.propose = propose;
    await propose(write);
    return { ...refused('leadership_lost', 'the leader changed'), applied: 'unknown' };
  };
  const inserted = (id: number) => `{"results":[{"last_insert_id":${id},"rows_affected":1}]}`;
  assert.equal(
    await load(server, `${padding}CREATE TABLE t(a); INSERT INTO t VALUES(1)`),
    inserted(1),
  );
  const step = (text: string, key: string) => load(server, text, '?plan=step', key);
  assert.equal(await step('INSERT INTO t VALUES(2)', 'first'), inserted(2));
  assert.equal(await step('INSERT INTO t VALUES(2)', 'first'), inserted(2));
  assert.match(await step('INSERT INTO t VALUES(3);\nDROP TABLE nope', 'second'), /no: line 2 /);
  assert.equal(contentOf(server).filter((line) => line.startsWith('INSERT')).length, 2);
});
