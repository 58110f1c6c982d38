// Not every repetition is a backward jump: SQLite calls a subroutine for each term of an OR that it
// looks up by keys, and for each group of a GROUP BY.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { executed, readerIn, temporaryFolder, verdict, writerIn } from './support.ts';

/** The cost of inserting what a query gives, beside a table of a thousand rows. */
const opened = (t: TestContext): ((query: string) => string) => {
  const folder = temporaryFolder(t);
  const rows = JSON.stringify(Array.from({ length: 1000 }, (_, at) => at));
  executed(writerIn(t, folder), [
    'CREATE TABLE t (id INTEGER PRIMARY KEY, u UNIQUE, v UNIQUE, x)',
    'CREATE TABLE o (a)',
    ['INSERT INTO t SELECT value, value, value, value FROM json_each(?)', rows],
  ]);
  const reader = readerIn(t, folder);
  return (query) => {
    const found = verdict(reader, `INSERT INTO o ${query}`);
    return found.kind === 'allowed' ? found.cost : found.kind;
  };
};

const tenKeys = (table: string): string =>
  Array.from({ length: 10 }, (_, at) => `${table}.${at % 2 ? 'u' : 'v'} = ${at}`).join(' OR ');

test('the terms of an OR are turns, and those of joined tables multiply', (t) => {
  const cost = opened(t);
  const joined = (...tables: readonly string[]): string =>
    `SELECT count(*) FROM t ${tables.join(', t ')} WHERE (${tables.map(tenKeys).join(') AND (')})`;
  assert.equal(cost(joined(...'abcd'.split(''))), 'small');
  assert.equal(cost(joined(...'abcde'.split(''))), 'large');
  assert.equal(cost(joined(...'abcdefghijkl'.split(''))), 'large');
});

test('what is done for each group of a GROUP BY counts as often as there may be groups', (t) => {
  const cost = opened(t);
  const scan = '(SELECT count(*) FROM t b WHERE b.x > t.id)';
  assert.equal(cost('SELECT count(*) FROM t GROUP BY x'), 'small');
  assert.equal(cost('SELECT (SELECT x FROM t b WHERE b.id = t.x) FROM t GROUP BY x'), 'small');
  assert.equal(cost(`SELECT ${scan} FROM t GROUP BY id`), 'large');
  assert.equal(cost(`SELECT 1 FROM t GROUP BY id HAVING count(*) < ${scan}`), 'large');
  assert.equal(cost('SELECT 1 FROM (SELECT id FROM t GROUP BY id) CROSS JOIN t'), 'large');
});
