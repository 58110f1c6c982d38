// Files and dumps as other programs write them load unedited on three nodes. The replicas are equal
// afterwards, after a restart, and on a node that joins later. The tests share one cluster, in
// order.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { systemFiles } from '#base/io/file-system.ts';
import { loadRequestStatementsMax } from '#base/limits.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { killPid } from '#test/e2e/support/run-node.ts';
import { Cluster, steadyElectionMs } from '#test/harness/cluster.ts';
import { stockade } from '#test/harness/command.ts';
import { admitAndJoin } from '#test/harness/join.ts';
import { retryDuringElection } from '#test/harness/retry.ts';
import { eventually } from '#test/harness/wait.ts';

let cluster: Cluster;
let follower: number;

before(async () => {
  // An election would leave the outcome of a load unknown.
  cluster = await Cluster.startWith(
    `raft:\n  electionMs: ${steadyElectionMs}\ndb:\n  foreignKeys: true\n`,
  );
  follower = ((await cluster.waitForLeader()).at + 1) % 3;
});
after(() => cluster.remove());

const scratchPath = (name: string): string => join(cluster.directory, '..', name);

const send = (body: string | Buffer, query = '') => {
  const headers = {
    'content-type': typeof body === 'string' ? 'text/plain' : 'application/octet-stream',
  };
  return retryDuringElection(() =>
    cluster.request(follower, `/db/load${query}`, { body, headers }),
  );
};

const load = async (body: string | Buffer, query = ''): Promise<void> => {
  const { status, text } = await send(body, query);
  assert.equal(status, 200, text);
  assert.doesNotMatch(text, /"error"/);
};

const queryValues = async (sql: string): Promise<unknown[]> =>
  (await cluster.query(follower, sql)).flat();

const hashOf = (dataDirectory: string): string => {
  const { database } = currentDatabaseFiles(dataDirectory, systemFiles);
  const engine = openEngine(database, { readonly: true, busyTimeoutMs: 5000 });
  try {
    engine.execute('BEGIN');
    return hashContent(engine).digest;
  } finally {
    engine.close();
  }
};

/** The content hash, once all replicas have the same. */
const waitForCommonHash = (...others: string[]): Promise<string> =>
  eventually('the replicas are equal', async () => {
    const directories = [...cluster.file.nodes.map(({ data }) => data), ...others];
    // A load that finishes removes the file that is being opened.
    const hashes = await Promise.all(directories.map(async (one) => hashOf(one))).catch(() => []);
    return new Set(hashes).size === 1 ? hashes[0] : undefined;
  });

const dump = (body: string): string =>
  `PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n${body}\nCOMMIT;\n`;

test('a dump loads with foreign keys enabled, and they are still enforced afterwards', async () => {
  await cluster.execute(0, [
    'CREATE TABLE parent(a PRIMARY KEY); CREATE TABLE child(a REFERENCES parent)',
    'INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)',
  ]);
  const { text: dumped } = await cluster.request(0, '/db/backup?fmt=sql');
  await cluster.execute(0, ['DROP TABLE child', 'DROP TABLE parent']);
  const headers = { 'content-type': 'text/plain' };
  const loaded = await cluster.request(1, '/db/load', { body: dumped, headers });
  assert.doesNotMatch(loaded.text, /error/);
  assert.deepEqual(await cluster.query(2, 'SELECT a FROM child'), [[1]]);
  const orphan = await cluster.request(0, '/db/execute', {
    body: '["INSERT INTO child VALUES (2)"]',
  });
  assert.match(orphan.text, /FOREIGN KEY constraint failed/);
  // A migration rebuilds a table without BEGIN. Its DROP must not cascade.
  await cluster.execute(0, [
    'DROP TABLE child; CREATE TABLE child(a REFERENCES parent ON DELETE CASCADE)',
    'INSERT INTO child VALUES (1)',
  ]);
  const body = `PRAGMA foreign_keys=OFF; CREATE TABLE p(a PRIMARY KEY, b);
    INSERT INTO p(a) SELECT a FROM parent; DROP TABLE parent; ALTER TABLE p RENAME TO parent;
    PRAGMA foreign_keys=ON; INSERT INTO child VALUES (2)`;
  const migrated = await cluster.request(1, '/db/load', { body, headers });
  assert.match(migrated.text, /FOREIGN KEY constraint failed/);
  assert.deepEqual(await cluster.query(2, 'SELECT a, b FROM child JOIN parent USING (a)'), [
    [1, null],
  ]);
});

const legacySchema = `
  CREATE VIRTUAL TABLE note_search USING fts4(body);
  INSERT INTO note_search VALUES('red kite');
  CREATE TABLE job(id INTEGER PRIMARY KEY AUTOINCREMENT, state TEXT CHECK (state <> "lost"));
  CREATE TABLE trail(what TEXT);
  INSERT INTO job VALUES(1, 'open');
  CREATE INDEX job_open ON job(id) WHERE state = "open";
  CREATE TRIGGER job_added AFTER INSERT ON job BEGIN INSERT INTO trail VALUES("added"); END;
  CREATE VIEW open_job AS SELECT id FROM job WHERE state = "open";`;

let fileCount = 0;
const legacyFile = (pragmas = ''): Buffer => {
  const path = scratchPath(`legacy-${fileCount++}.db`);
  const database = new DatabaseSync(path, { enableDoubleQuotedStringLiterals: true });
  database.exec(pragmas + legacySchema);
  database.close();
  return readFileSync(path);
};

const legacyInputs: Readonly<Record<string, () => string | Buffer>> = {
  'a database file': legacyFile,
  'a file with zeros after its last page': () =>
    Buffer.concat([legacyFile(), Buffer.alloc(3_000_001)]),
  'a gzipped UTF-16 file in WAL mode with small pages': () =>
    gzipSync(
      legacyFile("PRAGMA encoding='UTF-16le'; PRAGMA page_size=512; PRAGMA journal_mode=WAL;"),
    ),
  'a dump that replaces the database': () => dump(legacySchema),
};

for (const [name, input] of Object.entries(legacyInputs)) {
  test(`FTS4 and double-quoted strings work after loading ${name}`, async () => {
    const body = input();
    await load(body, typeof body === 'string' ? '?replace' : '');
    assert.deepEqual(
      await queryValues("SELECT body FROM note_search WHERE note_search MATCH 'kite'"),
      ['red kite'],
    );
    await cluster.execute(follower, ["INSERT INTO job VALUES(2, 'open')"]);
    assert.deepEqual(await queryValues('SELECT id FROM open_job'), [1, 2]);
    assert.deepEqual(await queryValues('SELECT what FROM trail'), ['added']);
    await waitForCommonHash();
  });
}

test("sqlite3's escapes for line breaks load, and the counters of other tables stay", async () => {
  await load(
    dump(`CREATE TABLE letter(id INTEGER PRIMARY KEY AUTOINCREMENT, body TEXT);
    ${`INSERT INTO letter VALUES(NULL,'${'x'.repeat(1000)}');\n`.repeat(300)}
    INSERT INTO letter VALUES(1000,replace('Dear reader,\\nhello','\\n',char(10)));
    INSERT INTO letter VALUES(1001,unistr('a\\u000ab'));
    DELETE FROM sqlite_sequence;
    INSERT INTO sqlite_sequence VALUES('letter',2000);
    ANALYZE sqlite_schema;
    INSERT INTO sqlite_stat1 VALUES('letter',NULL,'302');`),
  );
  assert.deepEqual(await queryValues('SELECT body FROM letter WHERE id >= 1000'), [
    'Dear reader,\nhello',
    'a\nb',
  ]);
  assert.deepEqual(await queryValues('SELECT * FROM sqlite_sequence ORDER BY name'), [
    'job',
    2,
    'letter',
    2000,
  ]);
});

test('text with a byte order mark and CRLF line endings loads', async () => {
  await load('\ufeffCREATE TABLE t(a);\r\nINSERT INTO t VALUES(1);\r\n');
  assert.deepEqual(await queryValues('SELECT a FROM t'), [1]);
});

test("sqlite3's dump of an FTS5 table is added to the database", async () => {
  await load(`PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
PRAGMA writable_schema=ON;
INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','f','f',0,'CREATE VIRTUAL TABLE f USING fts5(body)');
CREATE TABLE IF NOT EXISTS 'f_data'(id INTEGER PRIMARY KEY, block BLOB);
INSERT INTO f_data VALUES(1,X'0102');
INSERT INTO f_data VALUES(10,X'000000000101010001010101');
INSERT INTO f_data VALUES(137438953473,X'0000001705306772657907020201056865726f6e0702030409');
CREATE TABLE IF NOT EXISTS 'f_idx'(segid, term, pgno, PRIMARY KEY(segid, term)) WITHOUT ROWID;
INSERT INTO f_idx VALUES(1,X'',2);
CREATE TABLE IF NOT EXISTS 'f_content'(id INTEGER PRIMARY KEY, c0);
INSERT INTO f_content VALUES(7,'grey heron');
CREATE TABLE IF NOT EXISTS 'f_docsize'(id INTEGER PRIMARY KEY, sz BLOB);
INSERT INTO f_docsize VALUES(7,X'02');
CREATE TABLE IF NOT EXISTS 'f_config'(k PRIMARY KEY, v) WITHOUT ROWID;
INSERT INTO f_config VALUES('version',4);
PRAGMA writable_schema=OFF;
COMMIT;
`);
  assert.deepEqual(await queryValues("SELECT rowid, body FROM f WHERE f MATCH 'heron'"), [
    7,
    'grey heron',
  ]);
  assert.deepEqual(await queryValues('SELECT count(*) FROM job'), [2]);
});

test('a BLOB from an expression arrives unchanged', async () => {
  await cluster.execute(follower, [
    'CREATE TABLE picture(small BLOB, large BLOB)',
    "INSERT INTO picture VALUES(NULL, x'ff00fe')",
  ]);
  const sql = 'SELECT coalesce(small, large) FROM picture';
  const { text } = await cluster.request(follower, '/db/query?blob_array', {
    body: JSON.stringify([sql]),
  });
  assert.match(text, /"values":\[\[\[255,0,254\]\]\]/);
  assert.deepEqual(await queryValues(sql), ['/wD+']);
});

test('a 6 MB statement and a request of 20,000 statements pass the default limits', async () => {
  await cluster.execute(follower, [
    'CREATE TABLE bulk(a)',
    `INSERT INTO bulk VALUES('${'x'.repeat(6_000_000)}')`,
  ]);
  await cluster.execute(
    follower,
    Array(20_000).fill(['INSERT INTO bulk VALUES(?)', 'y']),
    '?transaction',
  );
  assert.deepEqual(await queryValues('SELECT sum(length(a)) FROM bulk'), [6_020_000]);
  await cluster.execute(follower, ['DROP TABLE bulk']);
});

const manyRows = 'INSERT INTO busy VALUES(0);\n'.repeat(loadRequestStatementsMax);

test('writes to the same table during a dump on a copy all succeed, and none is lost', async () => {
  await cluster.execute(follower, ['CREATE TABLE busy(n)']);
  let isLoading = true;
  let written = 0;
  const write = async (node: number): Promise<void> => {
    while (isLoading) {
      await cluster.execute(node, ['INSERT INTO busy VALUES(1)']);
      written += 1;
      await setTimeout(50);
    }
  };
  const loading = load(dump(manyRows), '?plan=copy').finally(() => {
    isLoading = false;
  });
  await Promise.all([loading, ...[0, 1, 2].map(write)]);
  assert.deepEqual(await queryValues('SELECT sum(n), sum(n = 0) FROM busy'), [
    written,
    loadRequestStatementsMax,
  ]);
});

test('truncated, corrupt and failing input changes nothing', async () => {
  const hash = await waitForCommonHash();
  for (const [body, query, reason] of [
    [dump(manyRows).slice(0, -8), '', /truncated/],
    [dump(`${manyRows}INSERT INTO nope VALUES(1);`), '', /line 20003 .*no such table: nope/],
    [gzipSync(manyRows).subarray(0, -10), '', /truncated/],
    [legacyFile().subarray(0, -4096), '', /truncated/],
    [legacyFile().fill(7, 8192, 12_288), '', /file is refused/],
    ['PRAGMA foreign_keys=OFF;\n', '?replace', /invalid SQLite data/],
  ] as const) {
    const { status, text } = await send(body, query);
    assert.equal(status, 400, text);
    assert.match(text, reason);
    assert.match(text, /"applied":"no"/);
  }
  assert.equal(await waitForCommonHash(), hash);
  await cluster.execute(follower, ['DROP TABLE busy']);
});

test('a dump and a gzipped backup of all this restore to the same content', async () => {
  const run = async (...args: string[]): Promise<void> => {
    const { code, stderr } = await stockade([...args, '--server', cluster.directory]);
    assert.equal(code, 0, stderr);
  };
  const fetchDump = async () => (await cluster.request(follower, '/db/backup?fmt=sql')).text;
  const [hash, text] = [await waitForCommonHash(), await fetchDump()];
  writeFileSync(scratchPath('dump.sql'), text);
  await run('backup', scratchPath('backup.gz'), '--gzip');
  await cluster.execute(follower, ['DROP TABLE t', 'CREATE TABLE extra(a)']);
  await run('restore', scratchPath('dump.sql'), '--force', '--replace');
  assert.deepEqual((await fetchDump()).split('\n').sort(), text.split('\n').sort());
  await cluster.execute(follower, ['DROP TABLE t']);
  await run('restore', scratchPath('backup.gz'), '--force');
  assert.equal(await waitForCommonHash(), hash);
});

test('the content is the same after a restart, and on a node that joins later', async (t) => {
  const hash = await waitForCommonHash();
  // `stockade up` starts it again.
  await killPid(cluster.file.nodes[follower]?.pid ?? assert.fail(), 'SIGINT');
  await cluster.queryReplica(follower, 'SELECT 1');
  assert.equal(await waitForCommonHash(), hash);
  const { joining } = await admitAndJoin(t, 'n4', cluster.directory, scratchPath('n4'));
  await joining.waitForOutput(/^n4 is a member/m);
  assert.equal(await waitForCommonHash(scratchPath('n4/data')), hash);
});

test('a query keeps its plan through a load of a file, and a restore of a backup', async () => {
  const path = scratchPath('analyzed.sqlite');
  using source = new DatabaseSync(path);
  source.exec(`CREATE TABLE task(owner, done); CREATE INDEX by_owner ON task(owner);
    CREATE INDEX by_done ON task(done);
    WITH n(i) AS (VALUES(1) UNION SELECT i + 1 FROM n LIMIT 500) INSERT INTO task SELECT i, 1 FROM n`);
  const planAfterLoad = async (file: string): Promise<string> => {
    await load(readFileSync(file));
    await waitForCommonHash();
    return String(
      await queryValues('EXPLAIN QUERY PLAN SELECT * FROM task WHERE owner = 7 AND done = 1'),
    );
  };
  assert.match(await planAfterLoad(path), /by_done/);
  source.exec('ANALYZE');
  assert.match(await planAfterLoad(path), /by_owner/);
  const backup = scratchPath('analyzed-backup.sqlite');
  const { code, stderr } = await stockade(['backup', backup, '--server', cluster.directory]);
  assert.equal(code, 0, stderr);
  assert.match(await planAfterLoad(backup), /by_owner/);
});
