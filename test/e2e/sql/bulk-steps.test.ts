// Random batches in a transaction have the results and rows that SQLite gives, whichever release
// leads or replays them.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { temporaryDirectory } from '#test/db/support.ts';
import { requiresCommit } from '#test/e2e/infrastructure/programs.ts';
import { previousRelease, programOfCommit } from '#test/e2e/support/old-release.ts';
import { killPid, startNode } from '#test/e2e/support/run-node.ts';
import { assertReplicasMatch } from '#test/e2e/support/writes.ts';
import { Cluster, keysOff, waitUntilReady } from '#test/harness/cluster.ts';
import { execute, type StreamResult } from '#test/http/hrana/client.ts';
import { isFullSize } from '#test/support/full-size.ts';
import { fc } from '#test/support/seeded-fast-check.ts';

process.umask(0o077);

const schema = [
  'CREATE TABLE t(id INTEGER PRIMARY KEY, k UNIQUE, v CHECK (v <> 13))',
  'CREATE TABLE child(id INTEGER PRIMARY KEY, parent REFERENCES t ON DELETE CASCADE, note)',
  // Without it, SQLite keeps last_insert_rowid() after an orphan; see docs/reference/sql.md.
  'CREATE TRIGGER idle AFTER INSERT ON child BEGIN SELECT 1; END',
  'CREATE TABLE log(k)',
  // Only the replicas are compared in it. Its values depend on the numbers of the statements.
  'CREATE TABLE dice(value)',
  `CREATE TRIGGER logged AFTER INSERT ON t BEGIN
     INSERT INTO log VALUES (new.k); SELECT RAISE(FAIL, 'unlucky') WHERE new.v = 7; END`,
];
const dumps = [
  ...['t', 'child', 'log'].map((name) => `SELECT * FROM ${name} ORDER BY rowid`),
  "SELECT name FROM sqlite_schema WHERE name = 'extra'",
];

const denied = 'SELECT * FROM _stockade_values WHERE 0 < ? + ?';
const dataTexts = [
  'INSERT INTO dice VALUES (random() % 1000 + ? + ?)',
  'INSERT INTO t(k, v) VALUES (?, ?)',
  'INSERT INTO t(k, v) VALUES (?, ?) RETURNING id, k',
  'INSERT OR IGNORE INTO t(k, v) VALUES (?, ?)',
  'REPLACE INTO t(k, v) VALUES (?, ?)',
  'INSERT OR FAIL INTO t(k, v) VALUES (? + 1000, 0), (?, 0)',
  'INSERT INTO child(parent, note) VALUES (last_insert_rowid(), ? + ?)',
  'UPDATE t SET v = v + 1 WHERE k BETWEEN ? AND ? + 40 RETURNING v',
  'DELETE FROM t WHERE k % 20 = ? % 20 AND v < ?',
  'SELECT count(*), last_insert_rowid(), changes() FROM t WHERE k < ? + ?',
];
const rareTexts = [
  'INSERT OR ROLLBACK INTO t(k, v) VALUES (?, 13 + 0 * ?)',
  'SELECT abs(-9223372036854775807 - 1 + 0 * (? + ?))',
  'INSERT INTO extra VALUES (?, ?)',
  'CREATE TABLE extra(a, b)',
  'DROP TABLE extra',
  'SAVEPOINT s',
  'ROLLBACK TO s',
  'RELEASE s',
  denied,
];

const step = fc.record({
  sql: fc.oneof(
    { arbitrary: fc.constantFrom(...dataTexts), weight: 6 },
    { arbitrary: fc.constantFrom(...rareTexts), weight: 1 },
  ),
  values: fc.noBias(fc.tuple(fc.nat(300), fc.nat(30))),
  /** Otherwise it also runs after an error. */
  needsSuccess: fc.constantFrom(true, false, false),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;
const transactions = fc.array(fc.array(step, { minLength: 2, maxLength: 30, size: 'max' }), {
  minLength: 1,
  maxLength: 3,
});

const valuesOf = ({ sql, values }: Step) => (sql.includes('?') ? values.map(BigInt) : []);
const changesRows = (sql: string): boolean => /^(?:INSERT|REPLACE|UPDATE|DELETE)/.test(sql);

/** Returns the rows and the count of changes, or the primary code of the error. */
const runInSqlite = (db: Database.Database, one: Step): string => {
  if (!db.inTransaction) return 'TRANSACTION_CLOSED';
  if (one.sql === denied) return 'SQLITE_AUTH';
  try {
    const statement = db.prepare(one.sql);
    const rows = statement.reader ? statement.raw().all(valuesOf(one)) : [];
    if (!statement.reader) statement.run(valuesOf(one));
    const changes = changesRows(one.sql) ? db.prepare('SELECT changes()').pluck().get() : 0;
    return `ok ${String(changes)} ${rows.join(';')}`;
  } catch (error) {
    if (!(error instanceof Database.SqliteError)) throw error;
    return error.code.split('_', 2).join('_');
  }
};

/** After a failure, Stockade refuses last_insert_rowid() if its row may have been undone. */
const modelOf = (db: Database.Database) => {
  // Both since the last row was inserted.
  let hasFailed = false;
  let mayBeUndone = false;
  const run = (one: Step, actual: string | undefined): string => {
    const mayBeRefused = hasFailed && mayBeUndone && one.sql.includes('last_insert_rowid');
    if (mayBeRefused && actual === 'SQLITE_AUTH') return actual;
    const result = runInSqlite(db, one);
    const isOk = result.startsWith('ok');
    if (/^(?:INSERT|REPLACE)/.test(one.sql) && !result.startsWith('ok 0'))
      [hasFailed, mayBeUndone] = [!isOk, !isOk];
    hasFailed ||= !isOk;
    mayBeUndone ||= isOk && one.sql === 'ROLLBACK TO s';
    return result;
  };
  return (steps: readonly Step[], actual: readonly string[]): readonly string[] => {
    const results: string[] = [];
    for (const [at, one] of steps.entries()) {
      const isSkipped = one.needsSuccess && results.at(-1)?.startsWith('ok') === false;
      results.push(isSkipped ? 'skipped' : run(one, actual[at]));
    }
    return results;
  };
};

const batchOf = (steps: readonly Step[]): object => ({
  type: 'batch',
  batch: {
    steps: steps.map((one, at) => ({
      condition: one.needsSuccess && at > 0 ? { type: 'ok', step: at - 1 } : null,
      stmt: {
        sql: one.sql,
        args: valuesOf(one).map((value) => ({ type: 'integer', value: String(value) })),
      },
    })),
  },
});

interface StepResult {
  readonly rows: readonly (readonly { readonly value?: string }[])[];
  readonly affected_row_count: number;
}

const describeBatch = (batch: StreamResult | undefined): readonly string[] => {
  const { step_results: results = [], step_errors: errors } = batch?.response?.result ?? {};
  return (results as readonly (StepResult | null)[]).map((result, at) => {
    if (result === null) return errors?.[at]?.code ?? 'skipped';
    const rows = result.rows.map((row) => row.map(({ value }) => value));
    return `ok ${result.affected_row_count} ${rows.join(';')}`;
  });
};

/** Runs the batches as one transaction, on a new stream and on a new connection. */
const compare = async (
  cluster: Cluster,
  at: number,
  file: string,
  batches: readonly (readonly Step[])[],
): Promise<void> => {
  let baton: string | null = null;
  const send = async (...requests: readonly object[]) => {
    const body = JSON.stringify({ baton, requests });
    const { status, text, json } = await cluster.request(at, '/v3/pipeline', { body });
    assert.equal(status, 200, text);
    const response = json as { baton: string | null; results: StreamResult[] };
    baton = response.baton;
    return response.results[0];
  };
  const db = new Database(file);
  db.exec('PRAGMA synchronous = OFF; PRAGMA foreign_keys = ON; BEGIN');
  // Without an INSERT before it, last_insert_rowid() is refused.
  await send(execute('BEGIN'), execute('INSERT INTO log SELECT 1 WHERE 0'));
  const batchInSqlite = modelOf(db);
  for (const steps of batches) {
    const actual = describeBatch(await send(batchOf(steps)));
    const withSql = (result: string, index: number) => `${steps[index]?.sql}: ${result}`;
    assert.deepEqual(actual.map(withSql), batchInSqlite(steps, actual).map(withSql));
  }
  const commit = await send(execute('COMMIT'), { type: 'close' });
  assert.equal(commit?.error?.code, db.inTransaction ? undefined : 'TRANSACTION_CLOSED');
  if (db.inTransaction) db.exec('COMMIT');
  db.close();
};

test(
  'random batches in a transaction equal those of SQLite, with a leader of either release',
  requiresCommit(previousRelease),
  async (t) => {
    const file = join(temporaryDirectory(t), 'expected.sqlite');
    const expected = new Database(file);
    t.after(() => expected.close());
    expected.exec(schema.join(';'));
    // An election would end a transaction.
    const cluster = await Cluster.startSteady(['--no-restart'], keysOff);
    t.after(() => cluster.remove());
    await cluster.transferTo(0);
    await cluster.execute(0, schema);
    const { pid, config } = cluster.file.nodes[2] ?? assert.fail();
    await killPid(pid, 'SIGINT');
    startNode(t, config, 'ignore', programOfCommit(previousRelease));
    await waitUntilReady(cluster, 2);

    const count = isFullSize ? 3000 : 150;
    const cases = await fc.sample(transactions, { numRuns: 2 * count });
    for (const leader of [0, 2]) {
      await cluster.transferTo(leader);
      for (const [number, batches] of cases.splice(0, count).entries())
        await compare(cluster, number % 2, file, batches);
      for (const at of cluster.indexes)
        for (const sql of dumps)
          assert.deepEqual(await cluster.queryReplica(at, sql), expected.prepare(sql).raw().all());
    }
    await assertReplicasMatch(cluster);
  },
);
