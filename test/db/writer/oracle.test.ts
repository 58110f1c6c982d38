// Random requests give the same results and rows as on plain SQLite, with a new connection for
// each. This pins the emulation of ROLLBACK and the probe for deferred keys, which rely on its
// internals.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { type Draw, drawFrom } from '../invariance/draw.ts';
import { outcomeOf, temporaryDirectory } from '../support.ts';
import { Replicas } from './support.ts';

const seeds = Number(process.env['STOCKADE_ORACLE_SEEDS'] ?? 20);

const schemaOf = (draw: Draw): string => {
  const conflict = (): string => draw.pick(['ROLLBACK', 'ABORT', 'FAIL', 'IGNORE', 'REPLACE']);
  const deferred = draw.pick([
    '',
    'DEFERRABLE INITIALLY DEFERRED',
    'DEFERRABLE INITIALLY DEFERRED',
  ]);
  return `CREATE TABLE p(id INTEGER PRIMARY KEY, v UNIQUE ON CONFLICT ${conflict()});
    CREATE TABLE c(id INTEGER PRIMARY KEY, v REFERENCES p ${draw.pick(['', 'ON DELETE CASCADE'])} ${deferred});
    CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v NOT NULL ON CONFLICT ${conflict()});
    CREATE ${draw.pick(['TABLE f(v)', 'VIRTUAL TABLE f USING fts5(v)'])};
    CREATE TRIGGER stop AFTER INSERT ON t WHEN new.v = 3
      BEGIN SELECT RAISE(${draw.pick(['ROLLBACK', 'ABORT', 'FAIL'])}, 'three'); END;
    CREATE TRIGGER trail AFTER DELETE ON p BEGIN INSERT INTO f VALUES (old.v); END`;
};

const control = [
  'BEGIN',
  'BEGIN IMMEDIATE',
  'COMMIT',
  'END',
  'ROLLBACK',
  'SAVEPOINT a',
  'SAVEPOINT "B"',
  'RELEASE A',
  'RELEASE SAVEPOINT b',
  'ROLLBACK TO a',
  'ROLLBACK TRANSACTION TO SAVEPOINT b',
];

const definitions = [
  'CREATE TEMP TABLE s AS SELECT * FROM p',
  'INSERT INTO t(v) SELECT v FROM s',
  'CREATE UNIQUE INDEX i ON c(v)',
  'DROP INDEX i',
  'CREATE TEMP TRIGGER g AFTER UPDATE ON c BEGIN INSERT INTO f VALUES (new.id); END',
];

const statementOf = (draw: Draw): string => {
  const value = (): string => (draw.chance(15) ? 'NULL' : String(1 + draw.below(5)));
  const table = draw.pick(['p', 'c', 'c', 't']);
  const or = draw.pick(['', '', '', 'OR ROLLBACK', 'OR FAIL', 'OR REPLACE', 'OR IGNORE']);
  if (draw.chance(6)) return draw.pick(definitions);
  return draw.pick([
    `INSERT ${or} INTO ${table} VALUES (${value()}, ${value()})`,
    `INSERT ${or} INTO ${table}(v) VALUES (${value()}), (${value()})`,
    `UPDATE ${or} ${table} SET v = ${value()} WHERE id > ${value()}`,
    `DELETE FROM ${table} WHERE id >= ${value()}`,
    `SELECT count(*), sum(v), json(${draw.pick(['1', '1', "'x'"])}) FROM ${table}`,
  ]);
};

const requestOf = (draw: Draw, transaction: boolean): readonly string[] => {
  const texts = Array.from({ length: 1 + draw.below(7) }, () =>
    !transaction && draw.chance(25) ? draw.pick(control) : statementOf(draw),
  );
  const pragma = `PRAGMA ${draw.pick(['defer_foreign_keys', 'recursive_triggers'])} = ON`;
  // After a pragma, a failed BEGIN or COMMIT ends the request, which SQLite would continue.
  if (transaction) return draw.chance(40) ? [pragma, ...texts] : texts;
  return draw.chance(40) ? ['BEGIN', ...texts, 'COMMIT'] : texts;
};

const resultOn = (database: Database.Database, text: string): object => {
  try {
    const statement = database.prepare(text);
    if (statement.reader) return { values: statement.raw().all() };
    const { changes, lastInsertRowid } = statement.run();
    if (changes === 0 || !/^(INSERT|UPDATE|DELETE)/.test(text)) return {};
    return {
      rows_affected: changes,
      ...(text.startsWith('INSERT') ? { last_insert_id: lastInsertRowid } : {}),
    };
  } catch (error) {
    assert.ok(error instanceof Database.SqliteError);
    return { error: error.message };
  }
};

const onPlainSqlite = (path: string, texts: readonly string[], transaction: boolean) => {
  const database = new Database(path);
  try {
    database.exec('PRAGMA foreign_keys = ON; PRAGMA synchronous = OFF');
    const results: object[] = [];
    if (transaction) database.exec('BEGIN');
    for (const text of texts) {
      const result = resultOn(database, text);
      results.push(result);
      if (transaction && 'error' in result) return { results, failed: false };
    }
    if (transaction && 'error' in resultOn(database, 'COMMIT'))
      return { results: [], failed: true };
    return { results, failed: database.inTransaction };
  } finally {
    database.close();
  }
};

test('random requests in random batches do what they do on plain SQLite', (t) => {
  let allOutput = '';
  for (let seed = 1; seed <= seeds; seed++) {
    const draw = drawFrom(seed);
    const schema = schemaOf(draw);
    const replicas = new Replicas(t, schema);
    const path = join(temporaryDirectory(t), 'plain.sqlite');
    const plain = new Database(path).exec(`PRAGMA synchronous = OFF; ${schema}`);
    for (let round = 0; round < 25; round++) {
      const transaction = draw.chance(30);
      const batch = Array.from({ length: 1 + draw.below(4) }, () => requestOf(draw, transaction));
      const batchResults = replicas.execute(batch, { transaction });
      replicas.commit(batchResults);
      for (const [at, result] of batchResults.entries()) {
        const outcome = outcomeOf(result);
        assert.ok(outcome.kind === 'results');
        const json = `[${Buffer.from(outcome.json).toString()}]`;
        allOutput += json + outcome.error;
        const results: unknown = JSON.parse(json, (key, value: unknown) =>
          key === 'columns' || key === 'types' ? undefined : value,
        );
        const texts = batch[at] ?? [];
        const context = { seed, schema, texts, transaction };
        assert.deepEqual(
          { results, failed: outcome.error !== '', context },
          { ...onPlainSqlite(path, texts, transaction), context },
        );
      }
    }
    for (const table of ['p', 'c', 't', 'f', 'sqlite_sequence']) {
      const query = `SELECT rowid, * FROM ${table} ORDER BY 1`;
      assert.deepEqual(
        replicas.rows(query),
        plain.prepare(query).raw().all(),
        `seed ${seed}, ${table}`,
      );
    }
    for (const open of [plain, replicas.leader, replicas.follower]) open.close();
  }
  for (const kind of [
    'three',
    'UNIQUE',
    '"FOREIGN KEY',
    '[]FOREIGN KEY',
    'no such savepoint',
    'ended inside',
  ]) {
    assert.ok(allOutput.includes(kind), kind);
  }
});
