// Writes that were judged small and did far more than 50,000 turns: one for each way in which the
// bound was too low, beside its harmless kin, which must stay small.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { stepsSmallMax } from '#limits.ts';
import { executed, readerIn, temporaryFolder, verdict, writerIn } from '../support.ts';

const listOf = (count: number, item: (at: number) => string, between = ', '): string =>
  Array.from({ length: count }, (_, at) => item(at)).join(between);

/** Numbers from 1 on in `column1`. No table is read, whose growth would have a write tried out. */
const numbers = (count: number): string => `(VALUES ${listOf(count, (at) => `(${at + 1})`)})`;

/** Whether writes run untried, beside t of a thousand rows and the empty o. */
const opened = (t: TestContext, ...schema: readonly string[]): ((write: string) => boolean) => {
  const folder = temporaryFolder(t);
  const results = executed(writerIn(t, folder, { foreignKeys: true }), [
    'CREATE TABLE t (id INTEGER PRIMARY KEY, x)',
    'CREATE TABLE o (a)',
    `INSERT INTO t SELECT column1, column1 FROM ${numbers(1000)}`,
    ...schema,
  ]);
  assert.doesNotMatch(results, /error/);
  const reader = readerIn(t, folder);
  return (write) => {
    const found = verdict(reader, write);
    assert.ok(found.kind === 'allowed', JSON.stringify(found));
    assert.notEqual(found.cost, 'unbounded');
    return found.cost === 'small' && (found.steps ?? 0) <= stepsSmallMax;
  };
};

const scan = (row: string): string => `(SELECT count(*) FROM t b WHERE b.x > ${row})`;

test('the rows that a window gives are counted', (t) => {
  const isSmall = opened(t);
  const ranked = `SELECT sum(column1) OVER () s FROM ${numbers(400)}`;
  assert.ok(isSmall(`INSERT INTO o SELECT s FROM (${ranked})`));
  assert.ok(!isSmall(`INSERT INTO o SELECT ${scan('w.s')} FROM (${ranked}) w`));
});

test('a frame with EXCLUDE is gone through anew for each row', (t) => {
  const isSmall = opened(t);
  const frame = 'ORDER BY x ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING';
  assert.ok(isSmall(`INSERT INTO o SELECT sum(x) OVER (${frame}) FROM t`));
  assert.ok(!isSmall(`INSERT INTO o SELECT sum(x) OVER (${frame} EXCLUDE TIES) FROM t`));
});

test('the rows of a merge are counted', (t) => {
  const isSmall = opened(t);
  const both = `SELECT column1 x FROM ${numbers(400)} INTERSECT SELECT column1 FROM ${numbers(400)}`;
  assert.ok(isSmall(`INSERT INTO o ${both} ORDER BY 1`));
  assert.ok(!isSmall(`INSERT INTO o SELECT ${scan('m.x')} FROM (${both} ORDER BY 1 LIMIT 999) m`));
});

test('a list of values in an inner loop counts once for each turn of the outer ones', (t) => {
  const isSmall = opened(t);
  const list = `(VALUES ${listOf(20, (at) => `(${at})`)})`;
  assert.ok(isSmall(`INSERT INTO o SELECT count(*) FROM t CROSS JOIN ${list}`));
  assert.ok(!isSmall(`INSERT INTO o SELECT count(*) FROM t CROSS JOIN ${list} CROSS JOIN ${list}`));
});

for (const kind of ['', 'WITHOUT ROWID']) {
  test(`a trigger finds the rows that its statement has added ${kind}`.trim(), (t) => {
    const doubling = 'INSERT INTO d SELECT random() FROM d;';
    const isSmall = opened(
      t,
      `CREATE TABLE d (k PRIMARY KEY) ${kind}`,
      'INSERT INTO d VALUES (1)',
      `CREATE TRIGGER doubles AFTER INSERT ON o BEGIN ${doubling} END`,
    );
    assert.ok(isSmall('INSERT INTO o VALUES (1)'));
    assert.ok(!isSmall(`INSERT INTO o VALUES ${listOf(24, () => '(1)')}`));
  });
}

test('an upsert whose trigger lengthens the table that it reads never comes to its end', (t) => {
  const isSmall = opened(
    t,
    'CREATE TABLE total (id INTEGER PRIMARY KEY, n)',
    'CREATE TRIGGER feeds AFTER UPDATE ON total BEGIN INSERT INTO t (x) VALUES (1); END',
  );
  const counts = 'ON CONFLICT DO UPDATE SET n = n + 1';
  assert.ok(isSmall(`INSERT INTO total VALUES (1, 1) ${counts}`));
  assert.ok(!isSmall(`INSERT INTO total SELECT 1, x FROM t WHERE true ${counts}`));
});

test('a trigger that is called from two places counts for both, whichever is listed first', (t) => {
  const views = Array.from({ length: 6 }, (_, at) => `v${at}`);
  const calls = (at: number): string =>
    at === 0 ? 'SELECT 1;' : `INSERT INTO v${at - 1} SELECT column1 FROM ${numbers(30)};`;
  const isSmall = opened(
    t,
    ...[...views, 'top'].map((view) => `CREATE VIEW ${view} AS SELECT 1 a`),
    ...views.map(
      (view, at) => `CREATE TRIGGER on_${view} INSTEAD OF INSERT ON ${view} BEGIN ${calls(at)} END`,
    ),
    `CREATE TRIGGER on_top INSTEAD OF INSERT ON top BEGIN
      INSERT INTO v0 VALUES (1); INSERT INTO v1 VALUES (1); INSERT INTO v2 VALUES (1); END`,
    `CREATE TRIGGER heavy INSTEAD OF INSERT ON v0 BEGIN SELECT ${scan('new.a')}; END`,
  );
  assert.ok(isSmall('INSERT INTO v0 VALUES (1)'));
  assert.ok(!isSmall('INSERT INTO top VALUES (1)'));
});

test('a cascade that comes back to its own table may go through all of it', (t) => {
  const parent = 'INTEGER UNIQUE REFERENCES tree ON DELETE CASCADE';
  const ids = `SELECT (a.id - 1) * 1000 + b.id n FROM t a, t b WHERE a.id <= 60`;
  const isSmall = opened(
    t,
    `CREATE TABLE tree (id INTEGER PRIMARY KEY, left_of ${parent}, right_of ${parent})`,
    `INSERT INTO tree SELECT n, iif(n % 2, NULL, n / 2), iif(n % 2, nullif(n / 2, 0), NULL)
      FROM (${ids})`,
  );
  assert.ok(isSmall('INSERT INTO tree VALUES (0, NULL, NULL)'));
  assert.ok(!isSmall('DELETE FROM tree WHERE id = 1'));
});

test('a GROUP BY with a LIMIT has an end', (t) => {
  assert.ok(opened(t)('INSERT INTO o SELECT count(*) FROM t GROUP BY id LIMIT 3'));
});
