// Rehearsals: a command is run and all of it is undone.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  type CommandOptions,
  commandEntry,
  effects,
  execute,
  executed,
  temporaryFolder,
  writerIn,
} from './support.ts';

test('nothing of a rehearsal stays when a statement of it ends the transaction', (t) => {
  const writer = writerIn(t, temporaryFolder(t));
  execute(writer, ['CREATE TABLE r(u UNIQUE ON CONFLICT ROLLBACK)']);
  execute(writer, ['CREATE TABLE plain(a)']);
  execute(writer, ['INSERT INTO r VALUES(1)']);
  const before = writer.state;
  for (const transaction of [false, true]) {
    const statements = ['INSERT INTO r VALUES(1)', 'INSERT INTO plain VALUES(1)'];
    writer.rehearse([commandEntry(4, statements, { schemaIndex: 2, transaction }).data]);
    const rows = executed(writer, ['SELECT count(*) FROM plain'], { render: 17 });
    assert.match(rows, /\[\[0\]\]/);
  }
  assert.equal(writer.state.appliedIndex, before.appliedIndex + 2);
});

/** More than SQLite asks memory for, where `when` holds; it says so at once. */
const tooMuchWhen = (when: string): string =>
  `SELECT concat_ws(hex(zeroblob(iif(${when}, 2000000, 1)))${', 1'.repeat(900)})`;

const standing = { ...effects.clock, monotonicMs: () => 1 };

test('each command of a rehearsal finds what its entry would', (t) => {
  const writer = writerIn(t, temporaryFolder(t), { clock: standing });
  execute(writer, ['CREATE TABLE t(a UNIQUE)']);
  const of = (texts: readonly string[], options: CommandOptions = {}) =>
    commandEntry(2, texts, { schemaIndex: 1, ...options }).data;
  const insert = 'INSERT INTO t VALUES (1)';
  const rowsAre = (count: number) => of([tooMuchWhen(`(SELECT count(*) FROM t) = ${count}`)]);
  const keyed = of(['INSERT INTO t VALUES (NULL)'], { key: 'k' });
  const noRowid = tooMuchWhen('last_insert_rowid() = 0');
  for (const commands of [
    [of([insert]), rowsAre(1)],
    [of([insert, insert], { transaction: true }), rowsAre(0)],
    [keyed, keyed, rowsAre(1)],
    [of([insert]), of([noRowid])],
    [of(['CREATE TABLE u(a)', insert, tooMuchWhen('last_insert_rowid() = 1')])],
  ]) {
    assert.match(writer.rehearse(commands), /SQLITE_NOMEM/);
  }
  assert.equal(writer.rehearse([rowsAre(1)]), '');
  const begun = t.mock.fn();
  const solo = of(['CREATE TABLE u(a)']);
  writer.rehearse([of([insert]), solo], begun);
  writer.rehearse([solo, of([insert])], begun);
  assert.equal(begun.mock.callCount(), 2);
});

test('a statement that a deferred key would undo hides nothing from those behind it', (t) => {
  const writer = writerIn(t, temporaryFolder(t), { foreignKeys: true });
  execute(writer, ['CREATE TABLE p(id INTEGER PRIMARY KEY)']);
  execute(writer, ['CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED)']);
  execute(writer, ['INSERT INTO p VALUES (1), (2)', 'INSERT INTO c VALUES (1)']);
  const tried = (texts: readonly string[], options: CommandOptions = {}) =>
    writer.rehearse([commandEntry(4, texts, { schemaIndex: 2, ...options }).data]);
  const [breaks, mends] = ['DELETE FROM p WHERE id = 1', 'INSERT INTO p VALUES (1)'];
  const poison = tooMuchWhen('EXISTS (SELECT 1 FROM p WHERE id = 1)');
  assert.match(tried([breaks, poison]), /deferred foreign key/);
  assert.match(tried([`${breaks}; ${poison}`]), /deferred foreign key/);
  assert.equal(tried([breaks, mends], { transaction: true }), '');
  assert.equal(tried([breaks, mends], { withoutForeignKeys: true }), '');
  const harmless = ['DELETE FROM p WHERE id = 2', 'INSERT INTO c VALUES (1)'];
  assert.equal(tried([...harmless, tooMuchWhen('last_insert_rowid() <> 2'), breaks]), '');
  // Behind a change of the schema all of it is read anew, the probe's tables too.
  assert.equal(tried(['ALTER TABLE c RENAME TO d', ...harmless.slice(0, 1)]), '');
  assert.match(tried([breaks, poison]), /deferred foreign key/);
  assert.match(executed(writer, ['SELECT count(*) FROM p'], { render: 17 }), /\[\[2\]\]/);
});

test('a trial plans by the statistics that its entry will, also those that a table has left behind', (t) => {
  for (const transaction of [false, true]) {
    const writer = writerIn(t, temporaryFolder(t));
    const table = [
      'CREATE TABLE a(x, y, z)',
      'CREATE INDEX ax ON a(x, z DESC)',
      'CREATE INDEX ay ON a(y, z)',
    ];
    const rows = JSON.stringify(Array.from({ length: 500 }, (_, at) => at));
    execute(writer, [...table, ['INSERT INTO a SELECT value, 1, value FROM json_each(?)', rows]]);
    execute(writer, ['ANALYZE']);
    execute(writer, ['ALTER TABLE a RENAME TO old', 'DROP TABLE old']);
    const anew = [...table, 'INSERT INTO a VALUES (1, 1, 0), (1, 1, 1)'];
    const first = '(SELECT z FROM a WHERE x = 1 AND y = 1 LIMIT 1)';
    const { appliedIndex, schemaIndex } = writer.state;
    const tried = commandEntry(appliedIndex + 1, [...anew, tooMuchWhen(first)], {
      schemaIndex,
      transaction,
    });
    const inTrial = writer.rehearse([tried.data]) === '' ? 0 : 1;
    const applied = executed(writer, [...anew, `SELECT ${first}`], { transaction, render: 17 });
    assert.equal(inTrial, transaction ? 0 : 1);
    assert.ok(applied.includes(`[[${inTrial}]]`), applied);
  }
});

test('and without those that went with an index', (t) => {
  const writer = writerIn(t, temporaryFolder(t));
  const rows = JSON.stringify(Array.from({ length: 100 }, (_, at) => at));
  execute(writer, ['CREATE TABLE a(x)', 'CREATE INDEX ax ON a(x)', 'CREATE TABLE b(x)']);
  execute(writer, ['INSERT INTO a VALUES (1)', ['INSERT INTO b SELECT 1 FROM json_each(?)', rows]]);
  execute(writer, ['ANALYZE']);
  execute(writer, ['INSERT INTO a VALUES (2)']);
  const second = '(SELECT a.x FROM b, a LIMIT 1 OFFSET 1)';
  const { appliedIndex, schemaIndex } = writer.state;
  const tried = ['DROP INDEX ax', tooMuchWhen(`${second} = 2`)];
  assert.match(
    writer.rehearse([commandEntry(appliedIndex + 1, tried, { schemaIndex }).data]),
    /NOMEM/,
  );
  assert.match(
    executed(writer, ['DROP INDEX ax', `SELECT ${second}`], { render: 17 }),
    /\[\[2\]\]/,
  );
});
