// Poison: writes that would stop every node, sent to a real server. Each is refused before the log,
// and meanwhile another user's writes go on. `STOCKADE_POISON_ROUNDS=N` goes through all N times.
// The times that it prints are each of one row alone: the writer has had its rest behind the last.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { hashPassword } from '#auth/hash-password.ts';
import { Cluster, eventually } from './cluster.ts';

const password = 'a password of the tests';

/** A user for each row: whoever had a write killed waits, and would not be tried again. */
const addUsers = async (cluster: Cluster, count: number): Promise<void> => {
  const hash = hashPassword(password, 10);
  const file = JSON.parse(readFileSync(cluster.file.auth, 'utf8')) as unknown[];
  for (let at = 0; at < count; at += 1) {
    file.push({ username: `eve${at}`, password: hash, perms: ['all'] });
  }
  writeFileSync(cluster.file.auth, JSON.stringify(file));
  for (const { pid } of cluster.file.nodes) process.kill(pid, 'SIGHUP');
  const user = { name: 'eve0', password };
  await eventually('the users are known', async () => {
    return (await cluster.ask(0, '/whoami', { user })).status === 200;
  });
};

const rounds = Number(process.env['STOCKADE_POISON_ROUNDS'] ?? '1');

const endless = 'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x + 1 FROM c)';

/** Loops within loops are always tried out. */
const harmless = JSON.stringify(['DELETE FROM sink WHERE n IN (SELECT a.n FROM sink a, sink b)']);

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

const fans = Array.from({ length: 6 }, (_, at) => [
  `CREATE TABLE fan${at} (n)`,
  `CREATE TRIGGER fans${at} AFTER INSERT ON fan${at} BEGIN
    INSERT INTO ${at === 5 ? 'sink' : `fan${at + 1}`} SELECT n FROM numbers WHERE n < 40; END`,
]);

/** Requests that never end or take for ever. */
const poison: readonly (readonly [row: string, ...statements: readonly string[]])[] = [
  ['a recursion that inserts', `INSERT INTO sink ${endless} SELECT x FROM c`],
  ['a recursion that selects nothing', `INSERT INTO sink ${endless} SELECT x FROM c WHERE x < 0`],
  ['a recursion in front', `${endless} INSERT INTO sink SELECT x FROM c`],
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
  ['an index over a large table', 'CREATE INDEX i ON big (n)'],
  ['a large table dropped', 'DROP TABLE big'],
  ['a full-text index made anew', "INSERT INTO words (words) VALUES ('rebuild')"],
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
  ['views upon views', ...nestedViews, 'INSERT INTO sink SELECT n FROM v13'],
  ['unions upon unions', ...unionViews, 'INSERT INTO sink SELECT count(*) FROM w14'],
  [
    'a sort of very much',
    'INSERT INTO sink SELECT a.n FROM numbers a, numbers b, numbers c ORDER BY random() LIMIT 1',
  ],
  [
    'a group of very much',
    'INSERT INTO sink SELECT length(json_group_array(a.n)) FROM numbers a, numbers b, numbers c',
  ],
  [
    // One takes half a second to a second: a quick machine would be done in time.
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

test('PILL-01..08 no write that stops nodes reaches the log, and others’ writes go on', async (t) => {
  const cluster = await Cluster.start(1);
  t.after(() => cluster.remove());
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
    ...fans.toReversed().flat(),
    'CREATE TABLE big (n)',
    'CREATE VIEW texts AS SELECT a.rowid * 1000 + b.n AS id, b.n FROM big a, numbers b',
    "CREATE VIRTUAL TABLE words USING fts5(n, content='texts', content_rowid='id')",
  ]);
  for (let part = 0; part < 10; part += 1) {
    await cluster.execute(0, ['INSERT INTO big SELECT n FROM many']);
  }

  await addUsers(cluster, rounds * poison.length);

  let stop = false;
  const waits: number[] = [];
  const others = (async () => {
    while (!stop) {
      const since = performance.now();
      await cluster.execute(0, ['INSERT INTO good (v) VALUES (1)']);
      waits.push(performance.now() - since);
    }
  })();
  const times: string[] = [];
  let worstMs = 0;
  for (let round = 0; round < rounds; round += 1) {
    for (const [at, [row, ...statements]] of poison.entries()) {
      const user = { name: `eve${round * poison.length + at}`, password };
      // The password is checked once; how long that takes is no part of this.
      await cluster.ask(0, '/whoami', { user });
      await eventually('a write that has to be tried out passes', async () => {
        return (await cluster.ask(0, '/db/execute', { body: harmless, user })).status === 200;
      });
      const body = JSON.stringify(statements);
      const since = performance.now();
      const answer = await cluster.ask(0, '/db/request', { body, user });
      const tookMs = performance.now() - since;
      worstMs = Math.max(worstMs, tookMs);
      times.push(`${Math.round(tookMs)} ${row}`);
      assert.notEqual(answer.status, 200, `${row}: ${answer.text}`);
      assert.match(answer.text, /"code":"(?:statement_too_expensive|timeout|storage_failed)"/, row);
      assert.match(answer.text, /"applied":"no"/, row);
    }
  }
  stop = true;
  await others;
  // Nothing but the others' writes came into the log: every table is as it was.
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM sink', 'strong'), [[0]]);
  assert.deepEqual(await cluster.query(0, 'SELECT count(*), total(v) FROM good', 'strong'), [
    [waits.length + 1, waits.length + 1],
  ]);
  waits.sort((a, b) => a - b);
  const p99 = waits[Math.floor(waits.length * 0.99)] ?? 0;
  t.diagnostic(`refused within ms: ${times.join(', ')}`);
  t.diagnostic(
    `worst ${Math.round(worstMs)} ms; ${waits.length} other writes, p99 ${Math.round(p99)} ms, the longest ${Math.round(waits.at(-1) ?? 0)} ms`,
  );
});
