// SQL text taken apart for loading: BEGIN and COMMIT become stretches, what a dump says beside the
// data is left out, and nothing is begun that could not be ended.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type SplitDump, splitDump } from '#db/load/split-dump.ts';

const segments = (text: string): readonly (readonly [boolean, readonly string[]])[] => {
  const split = splitDump(text);
  assert.equal(split.kind, 'segments', JSON.stringify(split));
  return split.kind === 'segments'
    ? split.segments.map(({ transaction, texts }) => [transaction, texts])
    : [];
};

const reasonOf = (split: SplitDump): string => (split.kind === 'unfit' ? split.reason : 'taken');

test('a dump as sqlite3 writes it is one transaction without its settings', () => {
  const text = `PRAGMA foreign_keys=OFF;
    BEGIN TRANSACTION;
    CREATE TABLE t(a); -- a comment; with a semicolon
    INSERT INTO t VALUES('x;y');
    CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END;
    ANALYZE sqlite_schema;
    INSERT INTO sqlite_stat1 VALUES('t',NULL,'1');
    PRAGMA writable_schema=ON;
    CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);
    DELETE FROM sqlite_sequence;
    INSERT INTO sqlite_sequence VALUES('t',7);
    PRAGMA writable_schema=OFF;
    COMMIT;`;
  assert.deepEqual(segments(text), [
    [
      true,
      [
        'CREATE TABLE t(a)',
        "INSERT INTO t VALUES('x;y')",
        'CREATE TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; SELECT 2; END',
        "DELETE FROM sqlite_sequence WHERE name = 't'",
        "INSERT INTO sqlite_sequence VALUES('t', 7)",
      ],
    ],
  ]);
  const split = splitDump(text);
  assert.deepEqual(split.kind === 'segments' && split.segments[0]?.own, [3, 4]);
});

test('stretches stand behind each other as the text says; what is rolled back is not there', () => {
  assert.deepEqual(
    segments(
      'SELECT 1; BEGIN IMMEDIATE; SELECT 2; END TRANSACTION; BEGIN; SELECT 3; ROLLBACK; SELECT 4; SELECT 5',
    ),
    [
      [false, ['SELECT 1']],
      [true, ['SELECT 2']],
      [false, ['SELECT 4', 'SELECT 5']],
    ],
  );
  assert.deepEqual(segments(''), []);
  assert.deepEqual(segments('-- nothing\n;;'), []);
});

test('statements without a transaction are cut into stretches of a bounded size', () => {
  const one = `INSERT INTO t VALUES('${'x'.repeat(1000)}');`;
  const split = segments(one.repeat(200));
  assert.ok(split.length > 2);
  assert.equal(
    split.reduce((sum, [, texts]) => sum + texts.length, 0),
    200,
  );
  for (const [transaction, texts] of split) {
    assert.equal(transaction, false);
    assert.ok(texts.join('').length < 80_000);
  }
});

test('a text that ends within a transaction, or whose transactions do not fit, is refused whole', () => {
  for (const [text, reason] of [
    ['SELECT 1; BEGIN; SELECT 2', /ends within a transaction/],
    ['BEGIN; BEGIN; COMMIT; COMMIT', /within a transaction/],
    ['SELECT 1; COMMIT', /COMMIT without BEGIN/],
    ['BEGIN; SAVEPOINT a; ROLLBACK TO a; COMMIT', /savepoints/],
    ['BEGIN; COMMIT;'.repeat(1) + 'BEGIN; SELECT 1; COMMIT;'.repeat(1001), /too many/],
    ['SELECT 1 /* not closed', /comment is not closed/],
    ['SELECT \0', /NUL/],
    ['BEGIN TRANSACTION\nINSERT INTO t VALUES(1); COMMIT', /BEGIN is not ended/],
    ['BEGIN; COMMIT\nINSERT INTO t VALUES(1)', /COMMIT is not ended/],
    ['PRAGMA foreign_keys=OFF\nINSERT INTO t VALUES(1)', /PRAGMA is not ended/],
    ['ANALYZE sqlite_schema\nINSERT INTO t VALUES(1)', /ANALYZE is not ended/],
    ['BEGIN; CREATE TABLE t(a);\nROLLBACK; -- due to errors\n', /sqlite3 met an error/],
    ["BEGIN; INSERT INTO sqlite_schema VALUES('table'); COMMIT", /schema table/],
  ] as const) {
    assert.match(reasonOf(splitDump(text)), reason, text.slice(0, 40));
  }
});

test('only a plain counter of 63 bits is set without being judged', () => {
  for (const text of [
    "INSERT INTO sqlite_sequence VALUES('t', 9223372036854775808)",
    "INSERT INTO sqlite_sequence VALUES('t', -1)",
    "INSERT INTO sqlite_sequence SELECT 't', 1",
    "INSERT INTO sqlite_sequence VALUES('t', 1), ('u', 2)",
    "INSERT INTO sqlite_sequence(name, seq) VALUES('t', 1)",
    "INSERT OR REPLACE INTO sqlite_sequence VALUES('t', 1)",
    "DELETE FROM sqlite_sequence WHERE name = 't' OR 1",
    "DELETE FROM sqlite_sequence WHERE name > 't'",
    'DELETE FROM sqlite_sequence WHERE name = name',
    'UPDATE sqlite_sequence SET seq = 1',
  ]) {
    const split = splitDump(text);
    assert.deepEqual(split, {
      kind: 'segments',
      segments: [{ transaction: false, texts: [text], own: [] }],
    });
  }
});

test('the counter of one table is removed as before it is set, by a text of our own', () => {
  const texts = ["DELETE FROM sqlite_sequence WHERE name = 't'"];
  assert.deepEqual(splitDump(`DELETE FROM "sqlite_sequence" WHERE name = 't';`), {
    kind: 'segments',
    segments: [{ transaction: false, texts, own: [0] }],
  });
});

test('statements that look back stay with those before them, or the text is refused', () => {
  const parent = `INSERT INTO p VALUES('${'x'.repeat(1000)}');`;
  const child = 'INSERT INTO c VALUES(last_insert_rowid());';
  assert.equal(segments((parent + child).repeat(200)).length, 1);
  assert.equal(segments(`BEGIN; ${(parent + child).repeat(2000)} COMMIT`).length, 1);
  assert.equal(segments(`SELECT 1; BEGIN; DELETE FROM p; SELECT changes(); COMMIT`).length, 2);
  assert.equal(segments('SELECT 1; BEGIN; INSERT INTO changes(a) VALUES(1); COMMIT').length, 2);
  const trigger = `CREATE TRIGGER g AFTER INSERT ON p BEGIN ${child} END;`;
  assert.ok(segments(trigger + parent.repeat(200)).length > 2);
  for (const text of [
    (parent + child).repeat(2000),
    `${parent} BEGIN; DELETE FROM c; ${child} COMMIT`,
    `BEGIN; ${parent} COMMIT; INSERT INTO c VALUES(changes())`,
    `${parent} PRAGMA foreign_keys=OFF; ${child}`,
    `${parent} BEGIN; INSERT OR IGNORE INTO p VALUES(1); ${child} COMMIT`,
  ]) {
    assert.match(reasonOf(splitDump(text, true)), /reach over no BEGIN/, text.slice(-60));
  }
});

test('a script that means to reset all counters is refused, not passed over', () => {
  for (const before of [
    '',
    'CREATE TABLE p(a); DELETE FROM p;',
    'CREATE TABLE p(a); UPDATE p SET a=1;',
  ]) {
    assert.match(reasonOf(splitDump(`${before} DELETE FROM sqlite_sequence`)), /all tables/);
  }
  assert.deepEqual(segments("delete from sqlite_sequence where name='p'"), [
    [false, ["DELETE FROM sqlite_sequence WHERE name = 'p'"]],
  ]);
});
