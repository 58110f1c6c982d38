// Undoes random writes to random schemas. A database that never had those writes is the oracle.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Value } from '#protocol/command.ts';
import type { TestStatement } from '#test/db/support.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import { fullTextIndexOf, Incident, withNumbers } from './support.ts';

const numRuns = isFullSize ? 300 : 25;

/** Keys below this belong to one group of rows, and the next as many to an independent one. */
const groupSize = 8;

const schemas = fc
  .record({
    key: fc.constantFrom('INTEGER PRIMARY KEY', 'INT PRIMARY KEY', 'INT UNIQUE'),
    withoutRowid: fc.boolean(),
    type: fc.constantFrom('', 'TEXT COLLATE NOCASE', 'REAL', 'NUMERIC', 'INTEGER', 'BLOB'),
    unique: fc.constantFrom(
      '',
      'UNIQUE',
      'UNIQUE ON CONFLICT REPLACE',
      'UNIQUE ON CONFLICT IGNORE',
    ),
    generated: fc.constantFrom('VIRTUAL', 'STORED', 'VIRTUAL UNIQUE'),
    action: fc.constantFrom('CASCADE', 'SET NULL', 'RESTRICT'),
    extras: fc.shuffledSubarray([
      fullTextIndexOf('child'),
      'CREATE TRIGGER stamp AFTER UPDATE OF v ON child BEGIN UPDATE child SET edits = edits + 1 WHERE id = new.id; END',
      'CREATE TRIGGER count AFTER INSERT ON child BEGIN UPDATE parent SET added = added + 1 WHERE id = new.parent; END',
      "CREATE TRIGGER keep BEFORE DELETE ON parent BEGIN REPLACE INTO log VALUES ('gone', old.id, old.v); END",
      "CREATE TRIGGER never BEFORE DELETE ON log BEGIN SELECT RAISE(ABORT, 'append only'); END",
    ]),
  })
  .map(({ key, withoutRowid, type, unique, generated, action, extras }) => [
    `CREATE TABLE parent(v ${type}, twice AS (id * 2) ${generated}, id ${key}, code ${unique}, added DEFAULT 0)
      ${withoutRowid && key.includes('PRIMARY') ? 'WITHOUT ROWID' : ''}`,
    `CREATE TABLE child(id INTEGER PRIMARY KEY AUTOINCREMENT, v ${type}, body, edits DEFAULT 0,
      parent REFERENCES parent(id) ON DELETE ${action} ON UPDATE ${action})`,
    'CREATE TABLE log(kind, id, v, PRIMARY KEY(id DESC, kind)) WITHOUT ROWID',
    ...extras,
    `${withNumbers(2 * groupSize)} INSERT INTO parent(id, code) SELECT i, i FROM n WHERE i % 4`,
    "INSERT INTO child(id, parent, body) SELECT id, id, 'word' || id FROM parent",
  ]);

const values = fc.oneof<fc.Arbitrary<Value>[]>(
  fc.constantFrom<Value>(
    null,
    1n,
    1,
    -0,
    '1',
    'a',
    'A',
    "'\r\n\\r\0",
    'long '.repeat(2000),
    Infinity,
  ),
  fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
  fc.double({ noNaN: true }),
  fc.string({ unit: 'binary' }),
  fc.uint8Array(),
);

/** Each `#` is a key, and each `?` any value. Some fail, which is part of a history too. */
const templates = [
  'INSERT INTO parent(id, code, v) VALUES (#, #, ?)',
  'REPLACE INTO parent(id, code, v) VALUES (#, #, ?)',
  'UPDATE parent SET v = ? WHERE id BETWEEN # AND #',
  'UPDATE parent SET v = CAST(? AS TEXT) WHERE id IN (#, #)',
  'UPDATE parent SET code = # WHERE id = #',
  'UPDATE parent SET id = # WHERE id = #',
  'DELETE FROM parent WHERE id IN (#, #)',
  "INSERT INTO child(id, parent, v, body) VALUES (#, #, ?, 'new #')",
  'UPDATE child SET v = ? WHERE id IN (#, #, #)',
  "UPDATE child SET body = 'other #', parent = # WHERE id = #",
  'DELETE FROM child WHERE id BETWEEN # AND #',
  "REPLACE INTO log VALUES ('note', #, ?)",
];

type Write = readonly TestStatement[];

const writesIn = (group: number, minLength: number): fc.Arbitrary<Write[]> => {
  const key = fc.integer({ min: group * groupSize, max: (group + 1) * groupSize - 1 });
  const statement = fc
    .tuple(fc.constantFrom(...templates), fc.tuple(key, key, key), values)
    .map(([template, keys, value]): TestStatement => {
      const sql = keys.reduce((text, next) => text.replace('#', String(next)), template);
      return sql.includes('?') ? [sql, value] : sql;
    });
  return fc.array(fc.array(statement, { minLength: 1, maxLength: 3 }), {
    minLength,
    maxLength: minLength + 3,
  });
};

const byThief = { conditions: { user: 'thief' } };

const run = (incident: Incident, user: string, writes: readonly Write[]): void => {
  for (const write of writes) incident.write(write, { user, foreignKeys: true });
};

/** @param otherGroup the rows that the application writes after the thief, who writes group 0 */
const historiesWith = (otherGroup: number) =>
  fc.record({
    schema: schemas,
    earlier: writesIn(0, 6),
    chosen: writesIn(0, 2),
    later: writesIn(otherGroup, 1),
    meanwhile: writesIn(otherGroup, 1),
    kept: fc.subarray(['child.edits', 'parent.added', 'body'], { minLength: 1 }),
    load: fc.constantFrom('short', 'short', 'long'),
  });

type History = ReturnType<typeof historiesWith> extends fc.Arbitrary<infer Drawn> ? Drawn : never;

/** Runs each history as a subtest, and reports how often each outcome occurred. */
const checkHistories = async (
  t: TestContext,
  otherGroup: number,
  check: (incident: Incident, history: History, t: TestContext) => Promise<string>,
) => {
  const outcomes: Record<string, number> = {};
  const histories = await fc.sample<History>(historiesWith(otherGroup), {
    numRuns,
    plugins: [fc.unbiased()],
  });
  for (const [at, history] of histories.entries()) {
    await t.test(`history ${at}`, async (inner) => {
      const incident = await Incident.open(inner, ...history.schema);
      run(incident, 'app', history.earlier);
      const outcome = await check(incident, history, inner);
      outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    });
  }
  t.diagnostic(JSON.stringify(outcomes));
  return outcomes;
};

test('undoing the newest writes gives the earlier rows exactly', async (t) => {
  await checkHistories(t, 0, async (incident, { chosen, load }) => {
    const before = incident.state();
    run(incident, 'thief', chosen);
    const { script, conflicts, tables } = await incident.undo();
    assert.deepEqual(conflicts, []);
    assert.equal(await incident.apply(script, load), '');
    assert.deepEqual(incident.state(), before);
    return tables.length === 0 ? 'nothing to undo' : 'undone';
  });
});

test('with independent writes, the result equals a history without the chosen ones', async (t) => {
  const { undone = 0 } = await checkHistories(t, 1, async (incident, history, inner) => {
    const { schema, earlier, chosen, later, meanwhile, load } = history;
    run(incident, 'thief', chosen.slice(0, 1));
    run(incident, 'app', later.slice(1));
    run(incident, 'thief', chosen.slice(1));
    run(incident, 'app', later.slice(0, 1));
    const { script, conflicts } = await incident.undo();
    run(incident, 'app', meanwhile);
    const refusal = conflicts[0] ?? (await incident.apply(script, load));
    if (refusal !== '') {
      // The rowid is the key of a table without a primary key, and both groups draw on it.
      assert.match(refusal, /parent.rowid/);
      return 'a rowid was reused';
    }
    const oracle = new Incident(inner, schema);
    run(oracle, 'app', [...earlier, ...later.slice(1), ...later.slice(0, 1), ...meanwhile]);
    assert.deepEqual(incident.state(), oracle.state());
    return 'undone';
  });
  assert.ok(undone > 0.8 * numRuns);
});

/** Each value in the database, by table, key and column. */
const cellsOf = (incident: Incident): ReadonlyMap<string, unknown> => {
  const columns = { parent: ['v', 'code', 'added'], child: ['v', 'body', 'edits', 'parent'] };
  const queries = Object.entries(columns).flatMap(([table, names]) =>
    names.map(
      (name) => `SELECT '${table}.${name} ' || id, typeof(${name}) || hex(${name}) FROM ${table}`,
    ),
  );
  return new Map(
    incident.query(queries.join(' UNION ALL ')).map(([cell, value]) => [String(cell), value]),
  );
};

for (const keepsColumns of [false, true]) {
  test(`with writes to the same rows${keepsColumns ? ' and kept columns' : ''}, no later value is lost and no orphan is left`, async (t) => {
    await checkHistories(t, 0, async (incident, { chosen, later, meanwhile, kept, load }) => {
      run(incident, 'thief', chosen);
      const damaged = cellsOf(incident);
      run(incident, 'app', later);
      const { script, conflicts } = await incident.undo({
        ...byThief,
        keptColumns: keepsColumns ? kept : [],
      });
      run(incident, 'app', meanwhile.slice(0, 1));
      const [state, cells] = [incident.state(), cellsOf(incident)];
      const error = await incident.apply(script, load);
      if (error !== '') assert.deepEqual(incident.state(), state);
      const result = cellsOf(incident);
      for (const [cell, value] of cells)
        if (value !== damaged.get(cell)) assert.equal(result.get(cell), value, cell);
      assert.deepEqual(incident.query('PRAGMA foreign_key_check'), []);
      return `${conflicts.length > 0 ? 'conflicts' : 'no conflict'}, ${error === '' ? 'applied' : 'a guard failed'}`;
    });
  });
}

test('kept columns may change at any time, and all others get their earlier values', async (t) => {
  const outcomes = await checkHistories(
    t,
    0,
    async (incident, { schema, chosen, kept: drawn, load }) => {
      // With a hidden rowid, a parent that is replaced is another row, which is undone as a whole.
      const hasOwnKey = /INTEGER PRIMARY|WITHOUT/.test(schema[0] ?? '');
      const kept = drawn.filter((name) => hasOwnKey || name !== 'parent.added');
      const columns = kept.map((name) => (name === 'body' ? 'child.body' : name));
      const before = cellsOf(incident);
      run(incident, 'thief', chosen);
      /** Not the rows that the thief has inserted, whose deletion compares all columns. */
      const editKeptColumns = (remainder: number): void => {
        for (const [table, name] of columns.map((column) => column.split('.'))) {
          const ids = [...before.keys()].flatMap((cell) => cell.split(`${table}.v `)[1] ?? []);
          const rows = `id % 3 = ${remainder} AND id IN (${ids.join()})`;
          incident.writeAs('app', `UPDATE ${table} SET ${name} = 'edit' WHERE ${rows}`);
        }
      };
      editKeptColumns(0);
      const {
        script,
        conflicts,
        kept: counts,
      } = await incident.undo({ ...byThief, keptColumns: kept });
      editKeptColumns(1);
      const current = cellsOf(incident);
      assert.deepEqual(conflicts, []);
      assert.equal(await incident.apply(script, load), '');
      const expected = Array.from(before, ([cell, value]) => {
        const isKept = columns.includes(cell.split(' ')[0] ?? '');
        return [cell, isKept ? (current.get(cell) ?? value) : value] as const;
      });
      assert.deepEqual(cellsOf(incident), new Map(expected));
      return counts.some(({ rows }) => rows > 0) ? 'kept' : 'nothing to keep';
    },
  );
  assert.ok((outcomes['kept'] ?? 0) > 0);
});
