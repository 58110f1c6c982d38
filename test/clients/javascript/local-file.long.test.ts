// `createClient` gives the results and errors that `@libsql/client` gives on a local file.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { inspect } from 'node:util';
import { Cluster } from '#test/harness/cluster.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';
import {
  type Client,
  createClient,
  type InArgs,
  type IntMode,
  type InValue,
  LibsqlBatchError,
  LibsqlError,
  type ResultSet,
} from '../../../clients/javascript/src/index.ts';
import { countSocketCallsAt, functions, load, optionsOf } from './support.ts';

let cluster: Cluster;

before(async () => {
  cluster = await Cluster.start(1);
});

after(() => cluster.remove());

const schema = `CREATE TABLE parent (id INTEGER PRIMARY KEY, name TEXT UNIQUE CHECK (name != ''), data);
  CREATE TABLE child (parent INTEGER NOT NULL REFERENCES parent, data BLOB);
  CREATE TABLE late (parent INTEGER REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
  CREATE TRIGGER refuse BEFORE INSERT ON child WHEN NEW.data = 'b' BEGIN SELECT RAISE(ABORT, 'no'); END`;
const reset = `DELETE FROM late; DELETE FROM child; DELETE FROM parent;
  INSERT INTO parent VALUES (1, 'a', NULL)`;
const contents = ['parent', 'child', 'late'].map((table) => `SELECT rowid, * FROM ${table}`);

const bytes = fc.uint8Array({ maxLength: 5 });
const value: fc.Arbitrary<InValue> = fc.oneof(
  fc.constantFrom(null, '', 'a', 'b', -0, 2n ** 53n - 1n),
  fc.string({ unit: 'grapheme', maxLength: 4 }),
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.bigInt({ min: 1n - 2n ** 53n, max: 2n ** 53n - 1n }),
  fc.date({ noInvalidDate: true }),
  bytes,
  bytes.map((array) => array.slice().buffer),
);
const id = fc.oneof(
  { weight: 9, arbitrary: fc.bigInt({ min: 1n, max: 4n }) },
  fc.constantFrom(null, 'x'),
);
const name = fc.constantFrom(null, '', 'a', 'b', 'c', 'd');

interface Statement {
  readonly sql: string;
  readonly args: InArgs;
}

const withArgs = (
  sql: string,
  ...args: readonly fc.Arbitrary<InValue>[]
): fc.Arbitrary<Statement> => fc.tuple(...args).map((values) => ({ sql, args: values }));

const statement: fc.Arbitrary<Statement> = fc.oneof(
  withArgs('INSERT INTO parent VALUES (?, ?, ?)', id, name, value),
  withArgs('INSERT INTO parent (name, data) VALUES (?, ?) RETURNING *', name, value),
  withArgs('INSERT INTO child VALUES (?, ?)', id, value),
  withArgs('INSERT INTO late VALUES (?)', id),
  withArgs('UPDATE parent SET data = ?2 WHERE id >= ?1', id, value),
  withArgs('DELETE FROM parent WHERE id = ?', id),
  withArgs('SELECT * FROM parent LEFT JOIN child ON parent = id ORDER BY id, child.rowid'),
  withArgs(
    'SELECT ?1 AS "1", typeof(?1) AS length, 1 AS __proto__, 2.0 AS toString, 3 AS "0"',
    value,
  ),
  fc
    .constantFrom('SELECT * FROM missing', 'SELECT missing FROM parent', 'SELECT abs(1 << 63)')
    .map((sql) => ({ sql, args: [] })),
  fc.tuple(value, value, fc.boolean()).map(([a, b, hasPrefix]) => ({
    sql: 'SELECT :a, @b, $a2, :a',
    args: hasPrefix ? { ':a': a, '@b': b, $a2: a } : { a, b, a2: b },
  })),
);
const statements = fc.array(statement, { maxLength: 5 });
const script = fc
  .array(
    fc.constantFrom(
      "INSERT INTO parent (name) VALUES ('b')",
      'INSERT INTO child VALUES (1, 1)',
      'INSERT INTO child VALUES (3, 1)',
      'UPDATE parent SET data = id',
      'SELECT * FROM parent',
    ),
    { minLength: 1, maxLength: 3 },
  )
  .map((parts) => parts.join(';\n'));

const call = <Method extends string>(method: Method, ...args: readonly fc.Arbitrary<unknown>[]) =>
  fc.record({ method: fc.constant(method), args: fc.tuple(...args) });
const mode = fc.constantFrom('write', 'deferred');
const step = fc.oneof(
  call('execute', statement),
  call('batch', statements),
  call('executeMultiple', script),
);
const ending = fc.oneof(call('commit'), call('commit'), call('rollback'));
const action = fc.oneof(
  step,
  statement.map(({ sql, args }) => ({ method: 'execute', args: [sql, args] })),
  call(
    'batch',
    statements.map((all) => all.map(({ sql, args }) => [sql, args])),
    mode,
  ),
  call('migrate', statements),
  // In a batch that writes, a local file would roll back for such a result.
  call('execute', withArgs('SELECT ?', fc.constantFrom(2n ** 53n, 2n ** 63n - 1n, -(2n ** 63n)))),
  fc.record({
    method: fc.constant('transaction'),
    args: fc.tuple(mode),
    // A call after the end must fail too.
    steps: fc
      .tuple(
        fc.array(step, { maxLength: 4 }),
        ending,
        fc.array(fc.oneof(call('execute', statement), ending), { maxLength: 1 }),
      )
      .map((parts) => parts.flat()),
  }),
);

interface Action {
  readonly method: string;
  readonly args: readonly unknown[];
  readonly steps?: readonly Action[];
}

/** The guide lists the differences that these two leave out. */
const describeResult = (result: ResultSet, sql: string) => {
  const { columns, columnTypes, rows, rowsAffected, lastInsertRowid } = result;
  const counts = columns.length === 0 && {
    rowsAffected,
    ...(sql.startsWith('INSERT') && { lastInsertRowid }),
  };
  const json = (result.toJSON() as { rows: unknown }).rows;
  const properties = rows.map((row) => Object.getOwnPropertyDescriptors(row));
  return { columns, columnTypes, properties, json, counts };
};

const describeError = (error: LibsqlBatchError) => {
  const { name, code, extendedCode, rawCode, statementIndex } = error;
  if (error instanceof RangeError) return name;
  // A local file has one code for a call after either end of a transaction.
  if (code === 'TRANSACTION_COMMITTED') return { name, code: 'TRANSACTION_CLOSED' };
  if (!code.startsWith('SQLITE_')) return { name, code };
  const message = error.message.replace(`${code}: ${code}: `, `${code}: `);
  return { name, code, extendedCode, rawCode, statementIndex, message };
};

const sqlOf = (given: unknown): string => {
  if (typeof given === 'string') return given;
  return Array.isArray(given) ? given[0] : (given as Statement).sql;
};

const perform = async (target: object, { method, args, steps }: Action): Promise<unknown> => {
  try {
    const result = await Reflect.get(target, method).apply(target, args);
    const [first] = args;
    if (Array.isArray(first)) return first.map((one, at) => describeResult(result[at], sqlOf(one)));
    if (steps === undefined) return result && describeResult(result, sqlOf(first));
    const outcomes: unknown[] = [];
    for (const one of steps) outcomes.push(await perform(result, one), result.closed);
    return outcomes;
  } catch (error) {
    return describeError(error as LibsqlBatchError);
  }
};

test('random calls have the results and errors of a local file', async () => {
  const ownOf = (intMode: IntMode): Client => createClient({ ...optionsOf(cluster), intMode });
  const owns = { number: ownOf('number'), bigint: ownOf('bigint'), string: ownOf('string') };
  await owns.number.executeMultiple(schema);
  let fileCount = 0;
  const intMode = fc.constantFrom<IntMode>('number', 'bigint', 'string');
  await fc.assert(
    fc.property(
      intMode,
      fc.array(action, { minLength: 4, maxLength: 10 }),
      async (chosen, actions) => {
        const own = owns[chosen];
        // After a failed statement, libSQL can keep a file locked against its other connections.
        const url = `file:${join(cluster.directory, `local-${fileCount++}.db`)}`;
        const local: Client = load('@libsql/client').createClient({
          url,
          intMode: chosen,
          concurrency: 1,
        });
        await local.executeMultiple(`PRAGMA synchronous = OFF; ${schema}; ${reset}`);
        await own.executeMultiple(reset);
        for (const one of [...actions, { method: 'batch', args: [contents] }])
          assert.deepEqual(
            await perform(own, one),
            await perform(local, one),
            inspect(one, { depth: 6 }),
          );
        local.close();
      },
    ),
    { numRuns: isFullSize ? 1500 : 40, endOnFailure: true },
  );
  assert.ok((await countSocketCallsAt(cluster, 0)) > 0);
});

test('what differs from a local file', async () => {
  const db = createClient(optionsOf(cluster));
  await db.execute('CREATE TABLE differing (id INTEGER PRIMARY KEY, data)');
  const inserted = await db.execute('INSERT INTO differing VALUES (7, ?) RETURNING typeof(data)', [
    true,
  ]);
  assert.deepEqual(
    [inserted.rows[0]?.[0], inserted.rowsAffected, inserted.lastInsertRowid],
    ['integer', 1, 7n],
  );
  await assert.rejects(db.batch(['SELECT 1', 'INSERT INTO differing (id) VALUES (7)']), (error) => {
    assert.ok(error instanceof LibsqlBatchError && error instanceof LibsqlError);
    const message = 'UNIQUE constraint failed: differing.id';
    assert.deepEqual(
      [error.message, (error.cause as Error).message],
      [`SQLITE_CONSTRAINT: ${message}`, message],
    );
    return true;
  });
  await assert.rejects(db.batch(['DELETE FROM differing'], 'read'), { code: 'SQLITE_READONLY' });
  await assert.rejects(db.sync(), { code: 'SYNC_NOT_SUPPORTED' });

  const tx = await db.transaction();
  await tx.execute('INSERT INTO differing (id) VALUES (8)');
  await assert.rejects(tx.execute('INSERT OR ROLLBACK INTO differing (id) VALUES (7)'), {
    code: 'SQLITE_CONSTRAINT',
  });
  await assert.rejects(tx.execute('INSERT INTO differing (id) VALUES (9)'), {
    code: 'TRANSACTION_CLOSED',
  });
  await assert.rejects(tx.commit(), { code: 'TRANSACTION_CLOSED' });
  assert.deepEqual((await db.execute('SELECT id FROM differing')).rows, [{ id: 7 }]);
});

test('nothing runs after a ROLLBACK in a batch', async () => {
  const db = createClient(optionsOf(cluster));
  await db.execute('CREATE TABLE undone (a)');
  const batch = ['INSERT INTO undone VALUES (1)', '/**/ rollback', 'INSERT INTO undone VALUES (2)'];
  for (const target of [db, await db.transaction()])
    await assert.rejects(target.batch(batch), { code: 'TRANSACTION_CLOSED' });
  assert.deepEqual(await cluster.query(0, 'SELECT count(*) FROM undone'), [[0]]);
});

test('a batch that ends its own transaction runs nothing, unless it begins another', async () => {
  await cluster.execute(0, ['CREATE TABLE ended (a)']);
  const insert = 'INSERT INTO ended VALUES (1)';
  const stock = functions.connection(optionsOf(cluster));
  for (const db of [stock, createClient(optionsOf(cluster))])
    for (const end of ['COMMIT', 'END', 'ROLLBACK'])
      for (const rest of [[], [insert]])
        await assert.rejects(db.batch([insert, end, ...rest]), { code: 'TRANSACTION_CLOSED' });
  await stock.batch([insert, 'ROLLBACK', 'BEGIN', 'INSERT INTO ended VALUES (2)']);
  assert.deepEqual(await cluster.query(0, 'SELECT a FROM ended'), [[2]]);
});

test('calls on a transaction run in order without being awaited, with the arguments that they had', async () => {
  const db = createClient(optionsOf(cluster));
  await db.execute('CREATE TABLE ordered (data)');
  const tx = await db.transaction();
  const args = [Uint8Array.of(1)];
  const calls: Promise<unknown>[] = [tx.executeMultiple('INSERT INTO ordered VALUES (0)')];
  calls.push(tx.execute('INSERT INTO ordered VALUES (hex(?))', args));
  args[0]?.fill(2);
  await Promise.all([
    ...calls,
    tx.batch([['INSERT INTO ordered VALUES (hex(?))', args]]),
    tx.commit(),
  ]);
  assert.deepEqual(await cluster.query(0, 'SELECT data FROM ordered'), [[0], ['01'], ['02']]);
});

test('an invalid argument is refused before anything is sent', async () => {
  const db = createClient({ urls: 'https://127.0.0.1:1' });
  const invalid = [undefined, {}, Symbol(), Number.NaN, Infinity, 2n ** 63n, new Date(Number.NaN)];
  for (const call of [
    ...invalid.map((one) => () => db.execute('SELECT ?', [one as never])),
    () => db.execute('SELECT ?', Array(1)),
    () => db.execute('SELECT ?', 'a' as never),
    () => db.execute(undefined as never),
    () => db.executeMultiple(1 as never),
    () => db.batch([], 'immediate' as never),
    () => db.transaction('immediate' as never),
  ])
    await assert.rejects(call, { code: 'ARGS_INVALID' });
  assert.throws(() => createClient({ urls: 'https://db', authToken: 'a' } as never), {
    code: 'OPTION_INVALID',
    message: /"authToken" is no option/,
  });
  assert.throws(() => createClient({ urls: 'https://db', intMode: 'int' as never }), {
    code: 'OPTION_INVALID',
  });
});
