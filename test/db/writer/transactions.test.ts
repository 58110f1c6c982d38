// Once Raft has committed an entry, no statement may fail its COMMIT.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { noBindings, openEngine } from '#db/sqlite/connection.ts';
import { TransactionControl } from '#db/writer/transactions.ts';

for (const [kind, constraint, prelude] of [
  ['its declaration', 'DEFERRABLE INITIALLY DEFERRED', ''],
  ['the pragma', '', 'PRAGMA defer_foreign_keys = ON;'],
]) {
  test(`COMMIT is forced and reported if a key deferred by ${kind} is violated`, (t) => {
    const engine = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
    t.after(() => engine.close());
    engine.execute(`PRAGMA foreign_keys = ON;
      CREATE TABLE parent(id PRIMARY KEY);
      CREATE TABLE child(parent REFERENCES parent ${constraint})`);
    const transactions = new TransactionControl(engine);

    transactions.begin();
    engine.execute(`${prelude} INSERT INTO child VALUES ('missing')`);
    assert.equal(transactions.commit(), false);
    assert.equal(transactions.open, false);
    assert.deepEqual(engine.prepare('SELECT * FROM child').all(noBindings, false), [['missing']]);

    transactions.begin();
    engine.execute("INSERT INTO parent VALUES ('other')");
    assert.equal(transactions.commit(), true);
  });
}
