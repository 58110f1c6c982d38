// The savepoint stack, on a real connection and without a session.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { openEngine } from '#db/sqlite/connection.ts';
import { SavepointStack } from '#db/writer/savepoint-stack.ts';
import { TransactionControl } from '#db/writer/transactions.ts';

/** Letters are written to a table and to a variable, which rollbacks must keep equal. */
const openStack = (t: TestContext, hasOuter: boolean) => {
  const engine = openEngine(':memory:', { readonly: false });
  t.after(() => engine.close());
  engine.execute("CREATE TABLE t(text); INSERT INTO t VALUES ('')");
  const transactions = new TransactionControl(engine);
  transactions.begin();
  let state = '';
  const saveState = () => {
    const saved = state;
    return () => {
      state = saved;
    };
  };
  const stack = new SavepointStack(transactions, { hasOuter, saveState });
  const write = (letter: string): void => {
    engine.execute(`UPDATE t SET text = text || '${letter}'`);
    state += letter;
  };
  const assertWritten = (letters: string): void =>
    assert.deepEqual([engine.value('SELECT text FROM t'), state], [letters, letters]);
  const level = (name: string) => stack.find(name) ?? assert.fail(`no savepoint ${name}`);
  return { engine, stack, write, assertWritten, level };
};

test('a name means its innermost savepoint, which survives a rollback to it', (t) => {
  const { stack, write, assertWritten, level } = openStack(t, false);
  for (const [name, letter] of Object.entries({ same: 'a', other: 'b' })) {
    stack.push(name);
    write(letter);
  }
  stack.push('same');
  write('c');
  stack.push('later');
  stack.rollBackTo(level('same'));
  assertWritten('ab');
  assert.equal(stack.find('later'), undefined);
  write('d');
  stack.rollBackTo(level('same'));
  assertWritten('ab');
  stack.release(level('other'));
  stack.rollBackTo(level('same'));
  assertWritten('');
});

test('ending the transaction of the user leaves no savepoint in SQLite', (t) => {
  const { engine, stack, write, assertWritten } = openStack(t, false);
  write('a');
  stack.push();
  write('b');
  stack.push('inner');
  assert.equal(stack.isAutocommit, false);
  stack.rollBackUserLevels();
  assertWritten('a');
  assert.equal(stack.isAutocommit, true);
  assert.throws(() => engine.execute('RELEASE level1'), /no such savepoint/);
});

test('undoing an atomic step brings back a savepoint that the step released', (t) => {
  const { stack, write, assertWritten, level } = openStack(t, true);
  stack.push('early');
  write('a');
  stack.startAtomic('step');
  stack.release(level('early'));
  stack.releaseUnused();
  write('b');
  assert.equal(stack.undoAtomic(), true);
  stack.endCommand();
  assertWritten('a');
  assert.equal(stack.undoAtomic(), false);
  stack.rollBackTo(level('early'));
  assertWritten('');
});

test('a step that rolls back to an earlier savepoint has lost its start', (t) => {
  const { stack, level } = openStack(t, true);
  stack.push('early');
  stack.startAtomic('step');
  stack.push('late');
  stack.rollBackTo(level('late'));
  assert.equal(stack.hasLostAtomicStart, false);
  stack.rollBackTo(level('early'));
  assert.equal(stack.hasLostAtomicStart, true);
});
