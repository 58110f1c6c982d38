// The key checker, on a real connection and without a session.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { defineDeterministicFunctions } from '#db/determinism/deterministic-functions.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { KeyChecker, type KeyCheckerOptions, keysConflict } from '#db/writer/key-checker.ts';
import { StatementRunner } from '#db/writer/statement-runner.ts';
import { TransactionControl } from '#db/writer/transactions.ts';

const deferred = 'DEFERRABLE INITIALLY DEFERRED';
const orphan = 'INSERT INTO child VALUES (2)';

/** The user has keys on. Only the enforcement `on` has them on in the connection as well. */
const openChecker = (t: TestContext, key: string, options: Partial<KeyCheckerOptions> = {}) => {
  const engine = openEngine(':memory:', { readonly: false });
  const functions = defineDeterministicFunctions(engine);
  t.after(() => {
    functions[Symbol.dispose]();
    engine.close();
  });
  engine.execute(`CREATE TABLE parent(id INTEGER PRIMARY KEY); INSERT INTO parent VALUES (1);
    CREATE TABLE child(parent REFERENCES parent ${key}); INSERT INTO child VALUES (1);
    CREATE TABLE unrelated(x)`);
  const transactions = new TransactionControl(engine);
  const limits = { rowsMax: 1, bytesMax: 1 };
  const runner = new StatementRunner({ engine, transactions, functions, limits, nowMs: () => 0 });
  const { enforcement = 'on', isReplay = false } = options;
  runner.enforceKeys(enforcement === 'on');
  transactions.begin();
  const isSchemaTouched = () => false;
  const checker = new KeyChecker(runner, { isOn: true, enforcement, isReplay, isSchemaTouched });
  const plan = (sql: string, isAutocommit = true) =>
    checker.plan(runner.texts.get(sql).statements[0] ?? assert.fail(sql), isAutocommit);
  const run = (sql: string, isAutocommit = true) => {
    const checks = plan(sql, isAutocommit);
    assert.ok(checks !== keysConflict);
    engine.execute(sql);
    return checks;
  };
  return { checker, plan, run };
};

test('only a deferred key makes a write outside a transaction need a savepoint', (t) => {
  assert.equal(openChecker(t, '').run('INSERT INTO child VALUES (1)').mayFailLate, false);
  const { checker, run } = openChecker(t, deferred);
  assert.equal(run(orphan).mayFailLate, true);
  assert.equal(checker.isViolated(), true);
  assert.equal(run('INSERT INTO parent VALUES (2)', false).mayFailLate, false);
  assert.equal(checker.isViolated(), false);
});

test('a switch conflicts only with writes that keys affect, and never in a replay', (t) => {
  const { plan } = openChecker(t, '', { enforcement: 'off' });
  assert.equal(plan(orphan), keysConflict);
  assert.notEqual(plan('INSERT INTO unrelated VALUES (1)'), keysConflict);
  const replay = openChecker(t, '', { enforcement: 'off', isReplay: true });
  assert.notEqual(replay.plan(orphan), keysConflict);
});

test('a search replaces enforcement, unless an action could run or a parent could follow', (t) => {
  const open = (key: string) => openChecker(t, key, { enforcement: 'checked' });
  const { checker, run } = open('');
  assert.equal(checker.hasOrphans(run('INSERT INTO child VALUES (1)')), false);
  assert.equal(checker.hasOrphans(run(orphan)), true);
  assert.equal(open('ON DELETE CASCADE').plan('DELETE FROM parent'), keysConflict);
  const late = open(deferred);
  assert.equal(late.checker.hasOrphans(late.run(orphan, false)), keysConflict);
});
