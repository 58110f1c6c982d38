// Compares the JSON that SQLite encodes for a frequent query with that of its first run.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { RowsEncoder } from '#db/sqlite/results.ts';
import { renderBits } from '#protocol/outcome.ts';
import { effects, executeJson, queryJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

type Options = Parameters<typeof queryJson>[2];

const setUp = (t: TestContext, rows: number) => {
  const dataDirectory = temporaryDirectory(t);
  const writer = writerIn(t, dataDirectory);
  const write = (text: string): void => assert.doesNotMatch(executeJson(writer, [text]), /error/);
  write(`CREATE TABLE t(id INTEGER PRIMARY KEY, s TEXT COLLATE NOCASE, n INTEGER,
      j TEXT AS (json_array(id)));
    CREATE INDEX by_n ON t(n);
    CREATE VIEW mixed AS SELECT s FROM t WHERE id < 30 UNION ALL SELECT n FROM t WHERE id < 30;
    WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < ${rows})
    INSERT INTO t SELECT i, 'a' || char(i * 7 % 170), i * 37 % 101 FROM c`);
  const clock = { ...effects.clock, monotonicMs: () => 1 };
  const reader = openReader({ dataDirectory, ...effects, clock });
  t.after(() => reader.close());
  const { mock } = t.mock.method(RowsEncoder.prototype, 'addEncoded');
  let texts = 0;
  const read = (text: string, id = 170n, options: Options = {}) =>
    queryJson(reader, [[text, id]], { rowsMax: 10_000, ...options });
  return {
    write,
    /** Makes the text unique and runs it often enough to qualify for encoding. */
    warm: (text: string): string => {
      const uniqueText = `/*${texts++}*/${text}`;
      for (let run = 0; run < 3; run++) read(uniqueText);
      return uniqueText;
    },
    /** Asserts that the result is correct, and returns whether SQLite encoded it. */
    encodes: (text: string, id?: bigint, options?: Options): boolean => {
      const expected = read(`/*${texts++}*/${text}`, id, options);
      const before = mock.callCount();
      assert.equal(read(text, id, options), expected, text);
      return mock.callCount() > before;
    },
  };
};

const range = 'SELECT id, s, n FROM t WHERE id <= ?';

const encodableQueries = [
  range,
  `${range} ORDER BY id DESC -- backwards`,
  `${range} ORDER BY 2 DESC, n LIMIT 50 OFFSET 3`,
  'SELECT DISTINCT s FROM t WHERE id <= ?1',
  'SELECT n, s FROM t WHERE id <= ? GROUP BY n HAVING max(id) > 5',
  'SELECT a.s, b.s FROM t a LEFT JOIN t b ON b.id = a.n WHERE a.id <= :id',
];

const fallbackQueries = [
  'SELECT j FROM t WHERE id <= ?',
  'SELECT s FROM mixed',
  'SELECT id, n + 1 FROM t WHERE id <= ?',
  'SELECT (SELECT s FROM t WHERE id = a.n) FROM t a WHERE id <= ?',
  `SELECT ${'n, '.repeat(1100)} n FROM t WHERE id <= 40`,
  'SELECT s FROM t WHERE id = ?',
];

const encodableValues = [
  'NULL',
  '9223372036854775807',
  "'<&>' || char(8232, 8233, 128512, 65279)",
  "CAST(x'e282' AS TEXT)",
  "CAST(x'ffeda080f0' AS TEXT)",
  `'{"a":[1]}'`,
];

const fallbackValues = ['1.5', '1e300', '-1e999', '1e-7', "x''", "x'00'", "jsonb('[1]')", "x'ff'"];

for (const rows of [170, 6000]) {
  test(`${rows} rows: encoding preserves rows and their order`, (t) => {
    const { warm, encodes } = setUp(t, rows);
    for (const text of [...encodableQueries, ...fallbackQueries]) {
      assert.equal(encodes(warm(text)), encodableQueries.includes(text), text);
    }
    assert.ok(encodes(warm(range), 0n));
    assert.equal(encodes(warm(range), 6000n), rows < 5000);
  });

  test(`${rows} rows: an unsuitable value written later causes a fallback`, (t) => {
    const { write, warm, encodes } = setUp(t, rows);
    for (const value of [...encodableValues, ...fallbackValues]) {
      const text = warm(range);
      write(`UPDATE t SET s = ${value}, n = ${value} WHERE id = 170`);
      assert.equal(encodes(text), encodableValues.includes(value), value);
    }
    write('UPDATE t SET s = hex(zeroblob(3000)), n = 1 WHERE id = 170');
    assert.equal(encodes(warm(range)), false);
  });
}

test('result limits, associative output, errors and schema changes cause a fallback', (t) => {
  const { write, warm, encodes } = setUp(t, 170);
  const render = 1 | renderBits.associative;
  for (const options of [{ rowsMax: 169 }, { bytesMax: 500 }, { render }]) {
    assert.equal(encodes(warm(range), 170n, options), false);
  }
  const failsLate = warm(`${range} AND json(iif(id > 170, '{', 1))`);
  write("INSERT INTO t VALUES(171, '', 1)");
  assert.equal(encodes(failsLate, 171n), false);
  const text = warm(range);
  write(
    'DROP VIEW mixed; ALTER TABLE t DROP COLUMN s; ALTER TABLE t ADD COLUMN s BOOLEAN DEFAULT 1',
  );
  assert.equal(encodes(text), false);
});

test('ties keep their order when the plan depends on a parameter', (t) => {
  const { write, warm, encodes } = setUp(t, 1);
  write(`CREATE TABLE p(id INTEGER PRIMARY KEY, price INT, stars INT);
    CREATE INDEX pp ON p(price); CREATE INDEX ps ON p(stars);
    WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c WHERE i < 20000)
    INSERT INTO p SELECT i, i * 37 % 100 + 75, i % 5 FROM c`);
  write('ANALYZE');
  const text = warm('SELECT id, stars FROM p WHERE price > ? ORDER BY stars');
  for (let price = 172n; price > 155n; price--) assert.ok(encodes(text, price));
});
