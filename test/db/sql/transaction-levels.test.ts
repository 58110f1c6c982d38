// Compares the levels of every short script of transaction control with SQLite.
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { type Control, controlFrom, followControl } from '#db/sql/transaction-levels.ts';

const statements = [
  'BEGIN IMMEDIATE TRANSACTION a',
  'end transaction',
  'ROLLBACK TRANSACTION "to"',
  'SAVEPOINT A',
  'SAVEPOINT ""',
  "RELEASE SAVEPOINT 'a'",
  'RELEASE []',
  'ROLLBACK TRANSACTION t TO SAVEPOINT [a]',
  'rollback /* it */ to ""',
];

const scriptsOf = (length: number): readonly (readonly string[])[] =>
  length === 0
    ? [[]]
    : scriptsOf(length - 1).flatMap((head) => statements.map((last) => [...head, last]));

test('each statement fails, and ends the transaction, exactly when it does in SQLite', () => {
  using database = new DatabaseSync(':memory:');
  const errorOf = (text: string): string | undefined => {
    try {
      database.exec(text);
      return undefined;
    } catch (error) {
      return (error as Error).message;
    }
  };
  for (const script of scriptsOf(4)) {
    const levels: Control[] = [];
    for (const text of script) {
      assert.equal(followControl(levels, controlFrom(text)), errorOf(text), script.join('; '));
      assert.equal(levels.length > 0, database.isTransaction, script.join('; '));
    }
    if (database.isTransaction) database.exec('ROLLBACK');
  }
});
