// Savepoints leave the authorization cache valid, and the authorizer sees the writer's schema.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { fc } from '#test/support/seeded-fast-check.ts';
import { openTestApiServer } from '../test-api-server.ts';
import { codesOf, execute, HranaClient } from './client.ts';

test('the work for a savepoint does not grow with those before it', async (context) => {
  const server = await openTestApiServer(context);
  const { backend } = server;
  const { authorize } = backend;
  let longestPrefix = 0;
  backend.authorize = (job, signal) => {
    longestPrefix = Math.max(longestPrefix, job.prefix?.length ?? 0);
    return authorize(job, signal);
  };
  const db = new HranaClient([server]);
  const repeat = async (count: number, ...texts: string[]) => {
    const before = { ...backend.calls };
    const requests = Array.from({ length: count }, () => texts.map((sql) => execute(sql))).flat();
    assert.deepEqual(new Set(codesOf(await db.send(...requests))), new Set(['ok']));
    return [backend.calls.transact - before.transact, backend.calls.authorize - before.authorize];
  };
  await db.run('CREATE TABLE t(a)', 'BEGIN');
  assert.deepEqual(await repeat(1000, 'SAVEPOINT open'), [1000, 1]);
  const nested = ['SAVEPOINT a', 'INSERT INTO t VALUES (1)', 'ROLLBACK TO a', 'RELEASE a'];
  assert.deepEqual(await repeat(10, ...nested), [40, 4]);
  await db.run('CREATE TABLE u(a)');
  await repeat(10, ...nested);
  assert.equal(longestPrefix, 2);
  await db.run('ROLLBACK TO open');
  // One call finds out that the change of the schema is undone.
  assert.deepEqual(await repeat(10, ...nested), [41, 0]);
  assert.equal(await db.run('COMMIT'), 'ok');
});

test('after any DDL and savepoints, the authorizer has the schema that SQLite has', async (context) => {
  const server = await openTestApiServer(context, { apiServer: { doubleQuotedStrings: true } });
  const post = async (path: string, texts: readonly string[] = []) => {
    const { text } = await server.send('POST', path, {
      user: 'admin',
      body: JSON.stringify(texts),
    });
    return JSON.parse(text);
  };
  const table = 'CREATE TABLE t(first); INSERT INTO t VALUES (1)';
  await post('/db/execute', [table]);
  const name = fc.constantFrom('a', 'A', '"b "" c"');
  const verb = fc.constantFrom('SAVEPOINT', 'SAVEPOINT', 'RELEASE', 'ROLLBACK TO', 'ROLLBACK TO');
  const control = fc.tuple(verb, name).map((words) => words.join(' '));
  const other = fc.constantFrom('add', 'add', 'PRAGMA recursive_triggers = ON');
  const step = fc.array(fc.oneof(control, control, other), { minLength: 1, maxLength: 3 });

  const check = async (steps: readonly (readonly string[])[]): Promise<void> => {
    const oracle = new Database(':memory:').exec(`${table}; BEGIN`);
    const columns = ['first'];
    const runInOracle = (drawn: string): string[] => {
      const text = drawn === 'add' ? `ALTER TABLE t ADD c${columns.length}` : drawn;
      if (drawn === 'add') columns.push(`c${columns.length}`);
      try {
        oracle.exec(text);
        return [text];
      } catch {
        return [];
      }
    };
    const path = `/db/transaction/${(await post('/db/transaction')).id}`;
    try {
      for (const drawn of steps) {
        const texts = drawn.flatMap(runInOracle);
        const present = oracle
          .prepare('SELECT * FROM t')
          .columns()
          .map((column) => column.name);
        // The authorizer makes a string of a quoted name that is not a column in its schema, and
        // the writer fails on one that is not in its own.
        const probe = `SELECT ${columns.map((column) => `"${column}" IS NOT '${column}'`).join()} FROM t`;
        const expected = [columns.map((column) => Number(present.includes(column)))];
        assert.deepEqual((await post(path, [...texts, probe])).results.at(-1).values, expected);
        const failed = await post(path, ['ALTER TABLE t ADD z', 'ROLLBACK TO unknown', probe]);
        assert.equal(failed.results.at(-1).error, 'no such savepoint: unknown');
        assert.deepEqual((await post(path, [probe])).results[0].values, expected);
      }
    } finally {
      oracle.close();
      await server.send('DELETE', path, { user: 'admin' });
    }
  };
  const transactions = fc.array(step, { minLength: 8, maxLength: 12 });
  await fc.assert(fc.property(transactions, check), { numRuns: 10, endOnFailure: true });
});

test('savepoints share their entries, whatever their names', async (context) => {
  const server = await openTestApiServer(context);
  const db = new HranaClient([server]);
  const textsAfter = async (name: string) => {
    const texts = [
      `SAVEPOINT ${name}`,
      `ROLLBACK TO SAVEPOINT ${name}`,
      `ROLLBACK TRANSACTION TO ${name}`,
      `RELEASE SAVEPOINT ${name}`,
    ];
    assert.equal(await db.run('BEGIN', ...texts, 'COMMIT'), 'ok ok ok ok ok ok');
    await server.send('POST', '/db/execute', {
      user: 'admin',
      body: JSON.stringify([texts.join('; ')]),
    });
    const { statements } = await server.backend.statistics();
    return statements.map(({ text }) => text).toSorted();
  };
  const first = await textsAfter('"s140_x1"');
  for (const name of ['"s140_x2"', 'sp3', '`a b`', '"a ""; b"', "'text'"])
    assert.deepEqual(await textsAfter(name), first, name);
});
