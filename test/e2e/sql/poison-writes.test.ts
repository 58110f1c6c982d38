// A corpus of writes that would stall every node, sent to a real server with a short time limit.
// Each is refused before it is logged, while another user's writes continue.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { addUsers, login } from '#test/e2e/support/writes.ts';
import { Cluster } from '#test/harness/cluster.ts';
import { expensiveWrites } from '#test/support/expensive-writes.ts';

const endless = 'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c)';

const nestedViews = Array.from({ length: 14 }, (_, at) =>
  at === 0
    ? 'CREATE VIEW v0 AS SELECT a.n FROM numbers a, numbers b'
    : `CREATE VIEW v${at} AS SELECT a.n FROM v${at - 1} a, v${at - 1} b`,
);

const unionViews = Array.from({ length: 15 }, (_, at) =>
  at === 0
    ? 'CREATE VIEW w0 AS SELECT n FROM numbers'
    : `CREATE VIEW w${at} AS SELECT n FROM w${at - 1} UNION SELECT n + 1 FROM w${at - 1}`,
);

const fanOutTriggers = Array.from({ length: 6 }, (_, at) => [
  `CREATE TABLE fan${at} (n)`,
  `CREATE TRIGGER fans${at} AFTER INSERT ON fan${at} BEGIN
    INSERT INTO ${at === 5 ? 'sink' : `fan${at + 1}`} SELECT n FROM numbers WHERE n < 40; END`,
]);

/** Requests that never finish, or take far too long. */
const poison: readonly (readonly [caseName: string, ...statements: readonly string[]])[] = [
  ['a recursion that inserts', `INSERT INTO sink ${endless} SELECT x FROM c`],
  ['a recursion that selects nothing', `INSERT INTO sink ${endless} SELECT x FROM c WHERE x < 0`],
  ['a leading recursive CTE', `${endless} INSERT INTO sink SELECT x FROM c`],
  ['a recursion in DELETE', `DELETE FROM numbers WHERE n IN (${endless} SELECT x FROM c)`],
  [
    'a recursion in EXISTS',
    `DELETE FROM numbers WHERE EXISTS (${endless} SELECT 1 FROM c WHERE x < 0)`,
  ],
  ['a recursion in UPDATE', `UPDATE numbers SET n = (${endless} SELECT count(*) FROM c)`],
  ['a recursion in CREATE TABLE AS', `CREATE TABLE x AS ${endless} SELECT x FROM c`],
  [
    'a recursion in an upsert',
    `INSERT INTO numbers VALUES (1) ON CONFLICT DO UPDATE SET n = (${endless} SELECT max(x) FROM c)`,
  ],
  [
    'a recursion in RETURNING',
    `INSERT INTO sink VALUES (1) RETURNING (${endless} SELECT count(*) FROM c)`,
  ],
  ['a recursion behind a view', 'INSERT INTO sink SELECT x FROM forever'],
  ['a recursion behind a trigger', 'INSERT INTO trap VALUES (1)'],
  ['a trigger that inserts forty, each of which does so again', 'INSERT INTO fan0 VALUES (1)'],
  ...expensiveWrites.map(({ name, statements }) => [name, ...statements] as const),
  ['a full-text index rebuild', "INSERT INTO words (words) VALUES ('rebuild')"],
  [
    'a hundred million rows beside a write',
    'SELECT a.n FROM numbers a, numbers b, numbers c WHERE c.n < 100',
    'INSERT INTO sink VALUES (1)',
  ],
  [
    'a cross join of four',
    'INSERT INTO sink SELECT a.n FROM numbers a, numbers b, numbers c, numbers d WHERE a.n + b.n + c.n + d.n = -1',
  ],
  [
    'a cross join in UPDATE FROM',
    'UPDATE good SET v = 1 FROM numbers a, numbers b, numbers c, numbers d WHERE a.n + b.n + c.n + d.n = -1',
  ],
  [
    'a cross join in a subquery',
    'DELETE FROM numbers WHERE n = -(SELECT count(*) FROM numbers a, numbers b, numbers c)',
  ],
  [
    'more memory than SQLite asks for',
    `INSERT INTO sink VALUES (concat(1${', zeroblob(500000000)'.repeat(5)}))`,
  ],
  [
    // SQLite gives up on each after expanding the views, which may take less than the limit.
    'views upon views',
    ...nestedViews,
    ...Array.from({ length: 200 }, (_, at) => `INSERT INTO sink SELECT n AS n${at} FROM v13`),
  ],
  ['unions upon unions', ...unionViews, 'INSERT INTO sink SELECT count(*) FROM w14'],
  [
    'a very large sort',
    'INSERT INTO sink SELECT a.n FROM numbers a, numbers b, numbers c ORDER BY random() LIMIT 1',
  ],
  [
    'a very large aggregate',
    'INSERT INTO sink SELECT length(json_group_array(a.n)) FROM numbers a, numbers b, numbers c',
  ],
  [
    // One takes 0.5 to 1 s, so a fast machine could finish a single one within the limit.
    'large blobs in hexadecimal',
    `INSERT INTO sink VALUES ${Array.from({ length: 12 }, () => '(length(hex(zeroblob(250000000))))').join(', ')}`,
  ],
  [
    'large blobs',
    `INSERT INTO sink VALUES ${Array.from({ length: 12 }, () => '(length(hex(randomblob(200000000))))').join(', ')}`,
  ],
  [
    'a wide number',
    `INSERT INTO sink VALUES ${Array.from({ length: 8 }, () => "(length(printf('%500000000d', 1)))").join(', ')}`,
  ],
  [
    'replace that multiplies',
    "INSERT INTO sink SELECT length(replace(hex(zeroblob(400000 + n)), '0', hex(zeroblob(250)))) FROM numbers",
  ],
  [
    'large blobs out of a view',
    'INSERT INTO sink SELECT length(hex(blob || n)) FROM numbers, blobs',
  ],
  [
    'searches for a long text',
    `INSERT INTO sink SELECT instr(a, b || n) FROM numbers, (SELECT '${'a'.repeat(300_000)}' a, '${'a'.repeat(100_000)}b' b)`,
  ],
  [
    'ten thousand small writes at once',
    ...Array.from({ length: 10_000 }, () => 'UPDATE many SET n = n'),
  ],
  [
    'a recursion in a query beside a write',
    `${endless} SELECT count(*) FROM c`,
    'INSERT INTO sink VALUES (1)',
  ],
];

/** They take turns, so that a case rarely waits for the debt of an earlier one. */
const attackers = ['eve', 'mallory', 'trudy'];

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1);
});
after(() => cluster.remove());

test('PILL-01..08 no write that would stall nodes reaches the log, and other users can still write', async () => {
  const rows = Array.from({ length: 1000 }, (_, at) => `(${at})`).join(',');
  await cluster.execute(0, [
    'CREATE TABLE numbers (n INTEGER PRIMARY KEY)',
    'CREATE TABLE sink (n)',
    'CREATE TABLE trap (n)',
    'CREATE TABLE good (n INTEGER PRIMARY KEY, v)',
    `INSERT INTO numbers VALUES ${rows}`,
    'CREATE TABLE many (n)',
    `INSERT INTO many VALUES ${Array.from({ length: 10_000 }, (_, at) => `(${at})`).join(',')}`,
    'INSERT INTO good (v) VALUES (1)',
    'CREATE VIEW blobs AS SELECT hex(zeroblob(900000)) AS blob',
    `CREATE VIEW forever AS ${endless} SELECT x FROM c`,
    `CREATE TRIGGER springs AFTER INSERT ON trap BEGIN INSERT INTO sink SELECT x FROM forever; END`,
    ...fanOutTriggers.toReversed().flat(),
    'CREATE TABLE big (n)',
    'CREATE VIEW texts AS SELECT a.rowid * 1000 + b.n AS id, b.n FROM big a, numbers b',
    "CREATE VIRTUAL TABLE words USING fts5(n, content='texts', content_rowid='id')",
  ]);
  for (const text of expensiveWrites.flatMap(({ setup }) => setup))
    await cluster.execute(0, [text]);
  for (let part = 0; part < 10; part += 1) {
    await cluster.execute(0, ['INSERT INTO big SELECT n FROM many']);
  }

  await addUsers(
    cluster,
    attackers.map((username) => ({ username, write_timeout_ms: 100 })),
  );

  for (const [at, [caseName, ...statements]] of poison.entries()) {
    const body = JSON.stringify(statements);
    const [response] = await Promise.all([
      cluster.request(0, '/db/request', {
        body,
        user: login(attackers[at % attackers.length] ?? ''),
      }),
      cluster.execute(0, ['INSERT INTO good (v) VALUES (1)']),
    ]);
    if (caseName.startsWith('an upsert whose trigger')) {
      // It only looks endless: SQLite reads the ten source rows before the trigger adds any.
      assert.match(response.text, /"rows_affected":10/);
      continue;
    }
    assert.match(
      response.text,
      /"code":"(?:statement_too_expensive|timeout)".*"applied":"no"/,
      `${caseName}: ${response.text.slice(0, 500)}`,
    );
  }
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM sink', 'strong'), [[0]]);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM good'), [[poison.length + 1]]);
});

test('a write that randomly causes SQLITE_FULL does not stop a writer permanently', async () => {
  await cluster.execute(0, [
    'CREATE TABLE n (id INTEGER PRIMARY KEY AUTOINCREMENT, u NOT NULL)',
    'CREATE TABLE t (a)',
    `CREATE TRIGGER draws AFTER INSERT ON t BEGIN
      INSERT OR IGNORE INTO n VALUES (iif(random() > 0, 9223372036854775807, 1), NULL);
      INSERT INTO n (u) VALUES (1); END`,
  ]);
  const body = JSON.stringify(['INSERT INTO t VALUES (1)']);
  const responses: string[] = [];
  for (let round = 0; round < 10; round += 1) {
    const sent = Array.from({ length: 10 }, () => cluster.request(0, '/db/execute', { body }));
    responses.push(...(await Promise.all(sent)).map(({ text }) => text));
  }
  for (const text of responses) assert.match(text, /rows_affected|exhausted|"applied":"no"/);
  assert.ok(responses.some((text) => /full/i.test(text)));
  const successCount = responses.filter((text) => text.includes('rows_affected')).length;
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM t', 'strong'), [[successCount]]);
});
