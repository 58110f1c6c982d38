// Which texts and prepared statements a connection keeps.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { noBindings, openEngine, sqlErrorFrom } from '#db/sqlite/connection.ts';
import { type CachedText, TextCache } from '#db/sqlite/text-cache.ts';

const openCache = (context: TestContext): TextCache => {
  const engine = openEngine(':memory:', { readonly: false });
  context.after(() => engine.close());
  engine.execute(`CREATE TABLE t(a UNIQUE, b); CREATE TABLE log(a, b); CREATE VIEW v AS SELECT * FROM t;
    CREATE TRIGGER logged AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.a, changes()); END;
    CREATE TRIGGER diverted INSTEAD OF INSERT ON v BEGIN INSERT INTO log VALUES (0, new.b); END`);
  return new TextCache(engine);
};

const insertOf = (row: string): string => `INSERT INTO t VALUES ${Array(5000).fill(row).join()}`;

test('an INSERT of many rows is prepared once if it has parameters, and is not kept without', (t) => {
  const cache = openCache(t);
  for (let run = 0; run < 3; run++) cache.prepare(cache.get(insertOf('(?, ?)')), 0);
  assert.equal(cache.preparations, 1);
  assert.notEqual(cache.get(insertOf('(1, 2)')), cache.get(insertOf('(1, 2)')));
});

/** The outcome of a statement, and whether it failed when it was prepared or when it ran. */
const outcomeOf = (cache: TextCache, text: CachedText, at: number): unknown => {
  let stage = 'prepare';
  try {
    const { statement } = cache.prepare(text, at);
    stage = 'run';
    return statement.returnsRows ? statement.all(noBindings, true) : statement.run(noBindings);
  } catch (thrown) {
    return { stage, ...(sqlErrorFrom(thrown) ?? assert.fail(String(thrown))) };
  }
};

test('a long script keeps one statement for each form of insert, and has the same outcomes', (t) => {
  const statements = Array.from({ length: 200 }, (_, n) => [
    `INSERT INTO t VALUES (${n}, 'it''s ${n}'), (-${n}.5, x'00')`,
    `INSERT INTO t VALUES (${n % 7}, NULL)`,
    `INSERT OR IGNORE INTO t VALUES (${2 * n}, 1e3)`,
    `INSERT INTO v VALUES (1, ${n})`,
    `INSERT INTO missing VALUES (${n})`,
    `INSERT INTO t VALUES (${n})`,
  ]).flat();
  statements.push(
    'INSERT INTO v VALUES (1, 0xfffffffffffffffff)',
    'INSERT INTO v VALUES (1, 2) RETURNING b',
    'SELECT * FROM t UNION ALL SELECT * FROM log',
  );
  const [joined, single] = [openCache(t), openCache(t)];
  const script = joined.get(statements.join(';'));
  assert.deepEqual(
    statements.map((_, at) => outcomeOf(joined, script, at)),
    statements.map((text) => outcomeOf(single, single.get(text), 0)),
  );
  assert.equal(script.prepared.filter(Boolean).length, 6);
});
