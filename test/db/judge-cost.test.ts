// What a write may cost on every node, as the guard says before it is proposed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { StoredLengths } from '#command/stored-lengths.ts';
import type { Verdict } from '#command/verdict.ts';
import { executed, readerIn, temporaryFolder, verdict, writerIn } from './support.ts';

const endless = 'WITH RECURSIVE c(x) AS (VALUES(1) UNION ALL SELECT x+1 FROM c)';

test('PILL-01 a write that may never end is refused without the permission heavy, allowed with it', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), ['CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)']);
  const reader = readerIn(t, folder);
  for (const text of [
    `${endless} INSERT INTO t(a) SELECT x FROM c`,
    `INSERT INTO t(a) ${endless} SELECT x FROM c WHERE x < 0`,
    `DELETE FROM t WHERE a IN (${endless} SELECT x FROM c)`,
    `UPDATE t SET a = (${endless} SELECT count(*) FROM c)`,
    `CREATE TABLE n AS ${endless} SELECT x FROM c`,
  ]) {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'refused', text);
    assert.equal(found.code, 'statement_too_expensive');
    const heavy = verdict(reader, text, true);
    assert.ok(heavy.kind === 'allowed', text);
    assert.equal(heavy.cost, 'unbounded');
  }
  // A query has a deadline, so it may; but it says what it would be within a write.
  const read = verdict(reader, `${endless} SELECT x FROM c`);
  assert.ok(read.kind === 'allowed');
  assert.equal(read.cost, 'unbounded');
});

test('PILL-02 a write is small or large by the rows it may walk and the bytes it may make', (t) => {
  const folder = temporaryFolder(t);
  const writer = writerIn(t, folder);
  executed(writer, [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
    'CREATE TABLE big(id INTEGER PRIMARY KEY, a)',
    `INSERT INTO big(a) ${endless} SELECT x FROM c LIMIT 60000`,
  ]);
  const reader = readerIn(t, folder);
  const cost = (text: string): string => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
  const small = [
    'INSERT INTO t(a) VALUES(?)',
    'INSERT INTO big(a) VALUES(?), (?), (?)',
    'UPDATE big SET a = 1 WHERE id = ?',
    'DELETE FROM big WHERE id IN (?, ?)',
    'INSERT INTO big(id, a) VALUES(1, 2) ON CONFLICT(id) DO UPDATE SET a = 3',
    'INSERT INTO t(a) SELECT count(*) FROM t GROUP BY a',
    'UPDATE t SET a = 1',
    'INSERT INTO t(a) VALUES(zeroblob(1000))',
    "INSERT INTO t(a) VALUES(printf('%05d', ?))",
    'UPDATE big SET a = randomblob(16) WHERE id = ?',
    "UPDATE big SET a = replace(a, 'x', 'yy') WHERE id = ?",
    'REPLACE INTO t(id, a) VALUES(1, ?)',
    'CREATE INDEX i ON t(a)',
    'DROP TABLE t',
  ];
  for (const text of small) assert.equal(cost(text), 'small', text);
  const large = [
    'UPDATE big SET a = 1',
    'DELETE FROM big',
    'INSERT INTO t(a) SELECT a FROM big',
    'DELETE FROM t WHERE a IN (SELECT a FROM big)',
    'INSERT INTO t(a) VALUES(zeroblob(250000000))',
    'INSERT INTO t(a) VALUES(hex(randomblob(?)))',
    "INSERT INTO t(a) VALUES(printf('%500000000d', 1))",
    "INSERT INTO t(a) VALUES(printf('%*d', ?, 1))",
    'INSERT INTO t(a) VALUES(length(hex(zeroblob(1 * 250000000))))',
    'INSERT INTO t(a) VALUES(length("zeroblob"(250000000)))',
    `INSERT INTO t(a) VALUES ${Array.from({ length: 100 }, () => '(zeroblob(1000000))').join()}`,
    "INSERT INTO t(a) VALUES(replace(hex(zeroblob(1000)), '0', ?))",
    "UPDATE t SET a = replace(a, '0', a || a)",
    `INSERT INTO t(a) VALUES(${'hex('.repeat(15)}?${')'.repeat(15)})`,
  ];
  for (const text of large) assert.equal(cost(text), 'large', text);
  // Schema work over a large table is not tried out: it needs the permission.
  for (const text of ['CREATE INDEX i ON big(a)', 'DROP TABLE big', 'ANALYZE']) {
    assert.equal(cost(text), 'refused', text);
    assert.equal(verdict(reader, text, true).kind, 'allowed', text);
  }
});

test('a write says how many bytes a byte of its parameters may become: rows times doublings', (t) => {
  const folder = temporaryFolder(t);
  const writer = writerIn(t, folder);
  executed(writer, [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
    `INSERT INTO t(a) ${endless} SELECT x FROM c LIMIT 1000`,
  ]);
  const reader = readerIn(t, folder);
  const copies = (text: string): number => {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'allowed' && found.cost === 'small', text);
    return found.copies;
  };
  assert.equal(copies('INSERT INTO t(a) VALUES(?)'), 1);
  assert.ok(copies('UPDATE t SET a = ? WHERE id = ?') <= 2);
  const list = (row: string): string => Array.from({ length: 500 }, () => row).join();
  assert.equal(copies(`INSERT INTO t(a) VALUES ${list('(?)')}`), 1);
  assert.ok(copies(`INSERT INTO t(a) VALUES ${list('(?1)')}`) >= 500);
  assert.ok(copies(`INSERT INTO t(a) SELECT ? FROM (VALUES ${list('(1)')})`) >= 500);
  assert.ok(copies('INSERT INTO t(a) SELECT column1 FROM (VALUES (?), (?)), t') >= 1000);
  assert.ok(copies('UPDATE t SET a = ?') >= 1000);
  assert.ok(copies('UPDATE t SET a = hex(?)') >= 2000);
  assert.ok(copies('INSERT INTO t(a) SELECT hex(quote(?)) FROM t') >= 4000);
});

test('what a view, a default, a generated column or a trigger makes of little is the cost of the write', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
    'INSERT INTO t(a) VALUES(1), (2), (3)',
    'CREATE VIEW v AS SELECT hex(zeroblob(900000)) AS h',
    'CREATE TABLE defaults(a, b DEFAULT (length(randomblob(900000))))',
    "CREATE TABLE computed(a, b AS (printf('%900000d', a)) STORED)",
    'CREATE TABLE logged(a)',
    'CREATE TRIGGER g AFTER INSERT ON logged BEGIN INSERT INTO t(a) VALUES(randomblob(900000)); END',
    'CREATE TABLE ids(a, id DEFAULT (lower(hex(randomblob(16)))))',
  ]);
  const reader = readerIn(t, folder);
  const cost = (text: string): string => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
  const long = 'a'.repeat(300_000);
  for (const text of [
    'INSERT INTO t(a) SELECT h || x.id FROM t x, t y, t z, v',
    'INSERT INTO defaults(a) VALUES(1), (2)',
    'INSERT INTO computed(a) VALUES(1), (2)',
    'INSERT INTO logged VALUES(1), (2)',
    // Searches take the product of two lengths, and a window gives all it has seen at each row.
    `INSERT INTO t(a) VALUES(instr('${long}', '${long}b'))`,
    `INSERT INTO t(a) VALUES(trim('${long}', 'b${long}'))`,
    'UPDATE t SET a = 1 WHERE instr(a, a || 1)',
    'INSERT INTO t(a) SELECT group_concat(a) OVER (ORDER BY id) FROM t',
    `INSERT INTO t(a) SELECT '${long}' FROM t x, t y, t z, t u`,
    `INSERT INTO t(a) VALUES(hex(hex(hex(hex(hex(hex('${long}')))))))`,
  ]) {
    assert.equal(cost(text), 'large', text.slice(0, 90));
  }
  for (const text of [
    'INSERT INTO ids(a) VALUES(1), (2)',
    `INSERT INTO t(a) VALUES('${long}')`,
    "UPDATE t SET a = trim(a) WHERE a LIKE 'x%' OR instr(a, 'x') OR a GLOB ?",
  ]) {
    assert.equal(cost(text), 'small', text.slice(0, 90));
  }
});

test('a virtual table has as many turns as it has rows, and a command that goes through it all', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), [
    'CREATE TABLE t(a)',
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    'CREATE VIRTUAL TABLE tiny USING fts5(a)',
    `INSERT INTO ft(a) ${endless} SELECT x FROM c LIMIT 60000`,
  ]);
  const reader = readerIn(t, folder);
  const cost = (text: string): string => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
  for (const text of [
    "UPDATE ft SET a = 'x'",
    'INSERT INTO t SELECT a FROM ft',
    "INSERT INTO ft(ft) VALUES('rebuild')",
    "INSERT INTO ft(ft, rank) VALUES('merge', 1000000)",
  ]) {
    assert.equal(cost(text), 'large', text);
  }
  for (const text of [
    "UPDATE tiny SET a = 'x'",
    "INSERT INTO tiny(tiny) VALUES('rebuild')",
    "INSERT INTO ft(ft, rank) VALUES('merge', 16)",
    "INSERT INTO t SELECT value FROM json_each('[1]')",
    "INSERT INTO ft(a) VALUES('x')",
  ]) {
    assert.equal(cost(text), 'small', text);
  }
  assert.equal(
    cost("CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO tiny(tiny) VALUES('rebuild'); END"),
    'refused',
  );
});

test('a verdict says how long it holds: loops within loops are another matter when a table has grown', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), ['CREATE TABLE t(id INTEGER PRIMARY KEY, a)']);
  const reader = readerIn(t, folder);
  const holds = (text: string): string => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.holds : found.kind;
  };
  assert.equal(holds('INSERT INTO t(a) VALUES(?), (?)'), 'always');
  assert.equal(holds('UPDATE t SET a = ? WHERE id = ?'), 'always');
  assert.equal(holds('UPDATE t SET a = ? WHERE a = ?'), 'awhile');
  assert.equal(holds('UPDATE t SET a = (SELECT count(*) FROM t x WHERE x.a < t.a)'), 'once');
});

/** `of` within itself, so many times. */
const nested = (times: number, first: string, of: (inner: string) => string): string =>
  Array.from({ length: times }).reduce<string>(of, first);

test('PILL-04 what is made longer step by step, without a loop, is the cost of the write', (t) => {
  const folder = temporaryFolder(t);
  const doubled = Array.from({ length: 20 }, (_, at) => `c${at + 1} AS (c${at} || c${at}) STORED`);
  executed(writerIn(t, folder), [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a)',
    "INSERT INTO t(a) VALUES('a')",
    `CREATE TABLE computed(c0, ${doubled.join()})`,
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
  ]);
  const reader = readerIn(t, folder);
  const common = Array.from({ length: 12 }, (_, at) => {
    const select =
      at === 0 ? 'SELECT a AS x FROM t' : `SELECT x || x || x || x AS x FROM c${at - 1}`;
    return `c${at} AS MATERIALIZED (${select} ORDER BY 1 LIMIT 1)`;
  });
  const sixty = 'a'.repeat(60);
  for (const text of [
    `WITH ${common.join()} INSERT INTO t(a) SELECT x FROM c11`,
    `INSERT INTO computed VALUES('${sixty}')`,
    `INSERT INTO t(a) VALUES(${nested(5, "'a'", (x) => `replace(${x}, 'a', '${sixty}')`)})`,
    `INSERT INTO t(a) VALUES(${nested(25, "''''", (x) => `printf('%q', ${x})`)})`,
    `INSERT INTO t(a) VALUES(${nested(25, "'\"'", (x) => `json_array('' || ${x})`)})`,
    `INSERT INTO t(a) VALUES(printf('${'%999d'.repeat(2000)}', 1))`,
    `INSERT INTO t(a) VALUES(CASE WHEN ? THEN ${nested(25, "'a'", (x) => `hex(${x})`)} ELSE 1 END)`,
    'INSERT INTO t(a) VALUES(json_pretty(?))',
    "INSERT INTO t(a) SELECT highlight(ft, 0, ?, '') FROM ft('a')",
  ]) {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'allowed' && found.cost === 'large', text.slice(0, 90));
  }
  const copies = (text: string): number => {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'allowed' && found.cost === 'small', text.slice(0, 90));
    return found.copies;
  };
  // Every step is a text of its own.
  const same = Array.from({ length: 300 }, () => '?1');
  assert.ok(copies(`INSERT INTO t(a) VALUES(${same.join(' || ')})`) > 40_000);
  assert.ok(copies(`INSERT INTO t(a) VALUES(concat(${same.join()}))`) >= 300);
  assert.ok(copies("UPDATE t SET a = ? || ' ' || ? || a WHERE id = ?") < 10);
  const id = Array.from({ length: 8 }, () => 'lower(hex(randomblob(4)))').join(" || '-' || ");
  assert.equal(copies(`INSERT INTO t(a) VALUES(${id} || ?)`), 1);
});

test('a write is large that makes a row longer out of the one that it has made longer before', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder, { foreignKeys: true }), [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)',
    `INSERT INTO t(a) ${endless} SELECT x FROM c LIMIT 30`,
    'CREATE TABLE u(a)',
    'CREATE TRIGGER g AFTER INSERT ON u BEGIN UPDATE t SET a = a || a WHERE id = 1; END',
    'CREATE TABLE computed(id INTEGER PRIMARY KEY, a, b AS (a || a) STORED)',
    'CREATE TABLE parent(k TEXT PRIMARY KEY)',
    'CREATE TABLE child(k REFERENCES parent ON UPDATE CASCADE)',
  ]);
  const reader = readerIn(t, folder);
  const found = (text: string): Extract<Verdict, { kind: 'allowed' }> => {
    const one = verdict(reader, text);
    assert.ok(one.kind === 'allowed', text);
    return one;
  };
  const before = 'SELECT x.a || x.a FROM t x WHERE x.id = t.id - 1';
  assert.equal(found(`UPDATE t SET a = (${before}) WHERE id > 1`).cost, 'large');
  assert.equal(found(`INSERT INTO u VALUES ${'(1), '.repeat(9)} (1)`).cost, 'large');
  assert.equal(found('INSERT INTO u VALUES(1)').cost, 'small');
  assert.equal(found('UPDATE t SET b = a || a').cost, 'small');
  // What is written besides may be read again, too.
  const feedsItself = ({ moves }: ReturnType<typeof found>): boolean => {
    const lengths = new StoredLengths();
    return Array.from({ length: 9 }, () => lengths.run(moves)).at(-1) === true;
  };
  assert.ok(feedsItself(found('UPDATE computed SET a = b WHERE id = 1')));
  assert.ok(feedsItself(found('UPDATE parent SET k = (SELECT k || k FROM child)')));
  assert.ok(!feedsItself(found('UPDATE t SET b = a || a WHERE id = 1')));
});

test('a row that goes into very many indexes takes a step for each of them', (t) => {
  const folder = temporaryFolder(t);
  const indexes = (count: number, table: string): readonly string[] =>
    Array.from({ length: count }, (_, at) => `CREATE INDEX ${table}${at} ON ${table}(a)`);
  const made = ['CREATE TABLE t(a)', ...indexes(10, 't'), 'CREATE TABLE many(a)'];
  executed(writerIn(t, folder), [[...made, ...indexes(100, 'many')].join('; ')]);
  const reader = readerIn(t, folder);
  const steps = (text: string): number => {
    const found = verdict(reader, text);
    assert.ok(found.kind === 'allowed', text);
    return found.steps;
  };
  assert.equal(steps('INSERT INTO t VALUES(?)'), 0);
  assert.equal(steps('INSERT INTO many VALUES(?)'), 100);
  const list = Array.from({ length: 100 }, (_, at) => at).join();
  assert.ok(steps(`DELETE FROM t WHERE rowid IN (${list})`) <= 100);
});

test('a write costs what its foreign keys look at, and REPLACE beside them is not endless', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder, { foreignKeys: true }), [
    'CREATE TABLE parent(id INTEGER PRIMARY KEY, a UNIQUE)',
    'CREATE TABLE child(id INTEGER PRIMARY KEY, p REFERENCES parent ON DELETE CASCADE, b UNIQUE)',
    `INSERT INTO parent ${endless} SELECT x, x FROM c LIMIT 300`,
    `INSERT INTO child(p) ${endless} SELECT 1 + x % 300 FROM c LIMIT 1000`,
  ]);
  const reader = readerIn(t, folder);
  const cost = (text: string): string => {
    const found = verdict(reader, text);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
  // Without an index on what refers to it, each row that goes is looked for in all of the child.
  assert.equal(cost('DELETE FROM parent'), 'large');
  for (const text of [
    'DELETE FROM parent WHERE id = ?',
    'INSERT INTO child(p) VALUES(?)',
    'REPLACE INTO parent VALUES(?, ?)',
    'REPLACE INTO child VALUES(?, ?, ?)',
    'UPDATE OR REPLACE child SET b = ? WHERE id = ?',
  ]) {
    assert.equal(cost(text), 'small', text);
  }
});

test('rows of a parent are looked for in a child only by a write that may have missed one before', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder, { foreignKeys: true }), [
    'CREATE TABLE parent(id INTEGER PRIMARY KEY, a)',
    'CREATE TABLE child(p REFERENCES parent)',
    'CREATE TABLE tree(id INTEGER PRIMARY KEY, up REFERENCES tree)',
    `INSERT INTO parent ${endless} SELECT x, x FROM c LIMIT 1000`,
    'INSERT INTO child SELECT id FROM parent',
    'INSERT INTO tree(id) SELECT id FROM parent',
  ]);
  const reader = readerIn(t, folder);
  const cost = (table: string): string => {
    const found = verdict(reader, `INSERT INTO ${table} VALUES ${'(?, ?), '.repeat(99)} (?, ?)`);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
  assert.deepEqual([cost('parent'), cost('tree')], ['small', 'large']);
});

/** Each level is named twice by the next, as a view or as a common table. */
const levels = 14;
const joined = Array.from({ length: levels }, (_, at) =>
  at === 0 ? 'SELECT id FROM t' : `SELECT x.id FROM v${at - 1} x, v${at - 1} y`,
);
const united = joined.map((_, at) =>
  at === 0 ? 'SELECT id FROM t' : `SELECT id FROM V${at - 1} UNION SELECT id + 1 FROM "v${at - 1}"`,
);

test('PILL-03 a write over views upon views is refused before it is prepared, whoever sends it', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), ['CREATE TABLE t(id INTEGER PRIMARY KEY)']);
  const reader = readerIn(t, folder);
  for (const selects of [joined, united]) {
    const views = selects.map((select, at) => `CREATE VIEW v${at} AS ${select}`);
    const common = selects.map((select, at) => `v${at}(id) AS NOT MATERIALIZED (${select})`);
    for (const texts of [
      views,
      [...views.slice(0, 8), 'INSERT INTO t SELECT a.id FROM v7 a, v7 b'],
      [...views.slice(0, 8), 'DELETE FROM t WHERE id IN (SELECT a.id FROM v7 a, v7 b, v7 c)'],
      [...views.slice(0, 8), 'CREATE TABLE made AS SELECT a.id FROM v7 a, v7 b'],
      [`WITH ${common.join(', ')} INSERT INTO t SELECT id FROM v13`],
      [`INSERT INTO t WITH ${common.join(', ')} SELECT id FROM v13`],
    ]) {
      for (const heavy of [false, true]) {
        const { verdicts } = reader.judge({ texts, heavy });
        const found = verdicts.find(({ kind }) => kind === 'refused');
        assert.ok(found?.kind === 'refused', texts.at(-1));
        assert.equal(found.code, 'statement_too_expensive');
        assert.match(found.reason, /expands/);
      }
    }
  }
});

test('views that are used as people use them, and ones that go round, are no expansion', (t) => {
  const folder = temporaryFolder(t);
  executed(writerIn(t, folder), ['CREATE TABLE t(id INTEGER PRIMARY KEY)']);
  const reader = readerIn(t, folder);
  const chain = Array.from({ length: 40 }, (_, at) =>
    at === 0
      ? 'CREATE VIEW v0 AS WITH c AS (SELECT id FROM t) SELECT a.id FROM c a, c b'
      : `CREATE VIEW v${at} AS SELECT id FROM v${at - 1}`,
  );
  const round = ['CREATE VIEW a AS SELECT * FROM b', 'CREATE VIEW b AS SELECT * FROM a'];
  const recursive =
    'INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT x FROM c';
  const judged = (texts: readonly string[]): unknown =>
    reader.judge({ texts, heavy: true }).verdicts.at(-1)?.kind;
  assert.equal(judged([...chain, 'INSERT INTO t SELECT id FROM v39']), 'allowed');
  assert.equal(judged([recursive]), 'allowed');
  assert.equal(judged([...round, 'INSERT INTO t SELECT * FROM a']), 'error');
});
