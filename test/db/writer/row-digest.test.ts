// Writes that have the same outcome on two engines, and store different values. An older SQLite
// stands for an engine with another version of an extension, because any write can show it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { deserialize, serialize } from 'node:v8';
import { codeCacheEnvironment } from '#base/io/code-cache.ts';
import { ownEngine } from '#db/determinism/engine-fingerprint.ts';
import type { AppliedBatch, CommittedEntry, RequestResult, Writer } from '#db/writer/writer.ts';
import { decodeProposal } from '#protocol/proposal.ts';
import { contentIn } from '../invariance/database-content.ts';
import {
  dataOf,
  entryTimeMs,
  outcomeOf,
  requestOf,
  resultsText,
  seedOf,
  temporaryDirectory,
  transactionIdOf,
  writerIn,
} from '../support.ts';

/** 2 with this SQLite, and 1 with the older one. */
const differing = "(1 + (date('2024-02-10', 'end of month') NOTNULL))";

/** A leader that keeps its log. */
class Log {
  readonly entries: CommittedEntry[] = [];
  readonly directory: string;
  readonly writer: Writer;

  constructor(t: TestContext) {
    this.directory = temporaryDirectory(t);
    this.writer = writerIn(t, this.directory, { foreignKeys: true });
  }

  /** Returns the results as text. */
  send(sql: string, digestsRows = true): string {
    const firstIndex = this.entries.length + 1;
    const requests = [this.#requestOf(sql)];
    const [result] = this.writer.execute({ term: 1, firstIndex, requests, digestsRows });
    this.#commit(result ?? assert.fail());
    return resultsText(outcomeOf(result));
  }

  transact(steps: readonly string[]): void {
    const [id, timeMs] = [transactionIdOf(1), entryTimeMs];
    this.writer.beginHeld({ id, user: 'ada', timeMs, seed: seedOf(1), digestsRows: true });
    for (const sql of steps) assert.equal(this.writer.stepHeld(this.#requestOf(sql)).kind, 'ran');
    const result = this.writer.finishHeld({ ticket: 1, term: 1, timeMs, requestId: 'r' });
    this.#commit({ ...result, wallMs: 0 });
  }

  #requestOf(sql: string) {
    const { schemaIndex } = this.writer.state;
    return requestOf(this.entries.length + 1, [sql], { schemaIndex, render: 17 });
  }

  #commit(result: RequestResult): void {
    assert.ok(result.kind === 'executed', JSON.stringify(result));
    const index = this.entries.length + 1;
    this.entries.push({ index, term: 1, kind: 'command', data: dataOf(result), render: 0 });
    this.writer.commit();
  }
}

const applyWithOlderSqlite = (t: TestContext, logs: readonly Log[]): readonly AppliedBatch[] => {
  const program = join(import.meta.dirname, 'older-sqlite-main.ts');
  const args = [program, temporaryDirectory(t)];
  const input = serialize(logs.map(({ entries }) => entries));
  return deserialize(
    execFileSync(process.execPath, args, { input, env: codeCacheEnvironment(program) }),
  );
};

const plain = 'CREATE TABLE t(a, b); INSERT INTO t VALUES (1, 0), (2, 0)';
const keyed = 'CREATE TABLE t(a PRIMARY KEY, b) WITHOUT ROWID; INSERT INTO t VALUES (1, 0), (2, 0)';
const wide = `CREATE TABLE t(${Array.from({ length: 1500 }, (_, at) => `c${at}`).join()})`;
const virtual = (module: string, columns: string, values: string): string =>
  `CREATE VIRTUAL TABLE t USING ${module}; INSERT INTO t(${columns}) VALUES (1, ${values}), (2, ${values})`;
const fts5 = virtual('fts5(b)', 'rowid, b', "'x'");
const fts4 = virtual('fts4(b)', 'rowid, b', "'x'");
const rtree = virtual('rtree(id, low, high, +note)', 'id, low, high', '0, 9');
const vec0 = virtual('vec0(v float[1], n integer)', 'rowid, v, n', "'[0]', 0");

/** A schema, and a write in which `$` stands for the value. */
const cases: Readonly<Record<string, readonly [string, string]>> = {
  INSERT: [plain, 'INSERT INTO t VALUES (3, $) RETURNING b'],
  'the type of a value': [plain, "INSERT INTO t VALUES (3, iif($ = 2, 1, '1'))"],
  UPDATE: [plain, 'UPDATE t SET b = $'],
  'the row that is updated': [plain, 'UPDATE t SET a = 7 WHERE a = $'],
  'the row that is deleted': [plain, 'DELETE FROM t WHERE a = $'],
  'rows that OR FAIL keeps': [keyed, 'INSERT OR FAIL INTO t VALUES (3, $), (1, 0)'],
  'an upsert without rowids': [
    keyed,
    'INSERT INTO t VALUES (1, 0) ON CONFLICT DO UPDATE SET b = $',
  ],
  'DELETE without rowids': [keyed, 'DELETE FROM t WHERE a = $'],
  'a default': ['CREATE TABLE t(a, b DEFAULT ($))', 'INSERT INTO t(a) VALUES (1)'],
  'a generated column': ['CREATE TABLE t(a, b AS ($) STORED)', 'INSERT INTO t VALUES (1)'],
  'column 1,500': [wide, 'INSERT INTO t(c1499) VALUES ($)'],
  'a trigger': [
    `${plain}; CREATE TABLE u(a); CREATE TRIGGER r AFTER DELETE ON t BEGIN INSERT INTO u VALUES ($); END`,
    'DELETE FROM t',
  ],
  'a TEMP table': [
    plain,
    'CREATE TEMP TABLE u AS SELECT $ AS a; UPDATE t SET b = (SELECT a FROM u)',
  ],
  'a new table': [plain, 'CREATE TABLE u(a); INSERT INTO u VALUES ($)'],
  'CREATE TABLE AS': [plain, 'CREATE TABLE u AS SELECT $ AS a'],
  'ADD COLUMN': [plain, 'ALTER TABLE t ADD c; UPDATE t SET c = $'],
  'DROP COLUMN and RENAME': [
    plain,
    'ALTER TABLE t DROP a; ALTER TABLE t RENAME TO u; UPDATE u SET b = $',
  ],
  'ALTER COLUMN': [plain, 'ALTER TABLE t ALTER COLUMN b TO b TEXT; UPDATE t SET b = $'],
  'a counter': [
    'CREATE TABLE t(a INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (1)',
    'UPDATE sqlite_sequence SET seq = $',
  ],
  'FTS5 INSERT': [fts5, 'INSERT INTO t VALUES ($)'],
  'FTS5 UPDATE': [fts5, "UPDATE t SET b = $; INSERT INTO t(t) VALUES ('integrity-check')"],
  'FTS5 DELETE': [
    fts5,
    "DELETE FROM t WHERE rowid = $; INSERT INTO t(t) VALUES ('integrity-check')",
  ],
  'a renamed FTS5 table': [fts5, 'ALTER TABLE t RENAME TO u; INSERT INTO u VALUES ($)'],
  'FTS4 UPDATE': [fts4, "UPDATE t SET b = $; INSERT INTO t(t) VALUES ('integrity-check')"],
  'R-tree INSERT': [rtree, 'INSERT INTO t VALUES (3, $, 9, 0)'],
  'R-tree UPDATE': [rtree, 'UPDATE t SET note = $'],
  'R-tree DELETE': [rtree, 'DELETE FROM t WHERE id = $'],
  geopoly: [
    'CREATE VIRTUAL TABLE t USING geopoly(a)',
    'INSERT INTO t(_shape, a) VALUES (geopoly_regular(0, 0, 1, 4), $)',
  ],
  'vec0 INSERT': [vec0, 'INSERT INTO t(rowid, v, n) VALUES (3, json_array($), 0)'],
  'vec0 with a text key': [
    'CREATE VIRTUAL TABLE t USING vec0(v float[1], id text primary key)',
    "INSERT INTO t(id, v) VALUES ('a', json_array($))",
  ],
  'vec0 UPDATE': [vec0, 'UPDATE t SET v = json_array($) WHERE rowid = 1'],
  'vec0 UPDATE by a trigger': [
    `${vec0}; CREATE TABLE u(a); CREATE TRIGGER r AFTER INSERT ON u BEGIN UPDATE t SET n = $ WHERE rowid = 1; END`,
    'INSERT INTO u VALUES (1)',
  ],
  'vec0 DELETE': [vec0, 'DELETE FROM t WHERE rowid = $'],
};

test('another SQLite build stops before a write if, and only if, it stores other values', async (t) => {
  const logs = Object.entries(cases).flatMap(([name, texts]) =>
    [differing, '2'].map((value) => {
      const log = new Log(t);
      for (const text of texts) {
        const results = log.send(text.replaceAll('$', value));
        if (!text.includes('OR FAIL')) assert.doesNotMatch(results, /error/, name);
      }
      return log;
    }),
  );
  const batches = applyWithOlderSqlite(t, logs);
  for (const [at, name] of Object.keys(cases).entries()) {
    await t.test(name, () => {
      const [different, same] = batches.slice(2 * at);
      assert.match(different?.blocked?.reason ?? 'not blocked', /stores other values$/);
      assert.equal(different?.appliedIndex, 1);
      assert.deepEqual([same?.blocked, same?.appliedIndex], [undefined, 2]);
    });
  }
});

test('an interactive transaction has one digest, of all its steps', (t) => {
  const logs = [differing, '2'].map((value) => {
    const log = new Log(t);
    log.send(plain, false);
    log.transact([`UPDATE t SET b = ${value}`, 'SELECT * FROM t', 'DELETE FROM t WHERE a = 1']);
    return log;
  });
  const batches = applyWithOlderSqlite(t, logs);
  assert.deepEqual(
    batches.map(({ blocked }) => blocked?.index),
    [2, undefined],
  );
});

test('a write without a digest is applied, and another build reports its engine', (t) => {
  const [log, large] = [new Log(t), new Log(t)];
  log.send(plain);
  log.send(`UPDATE t SET b = ${differing}`, false);
  log.send('INSERT INTO t VALUES (3, 3)');
  large.send(`CREATE VIRTUAL TABLE t USING vec0(v float[4096], chunk_size=8);
    WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300)
    INSERT INTO t(v) SELECT zeroblob(16384) FROM n`);
  assert.doesNotMatch(large.send('UPDATE t SET v = zeroblob(16384) WHERE rowid = 1'), /error/);
  for (const { blocked, otherEngines } of applyWithOlderSqlite(t, [log, large]))
    assert.deepEqual([blocked, otherEngines], [undefined, [ownEngine().id]]);
  assert.deepEqual(writerIn(t, temporaryDirectory(t)).apply(log.entries).otherEngines, []);
});

test('only the entries that ask for a digest run with its triggers, on every node', (t) => {
  const [log, follower] = [new Log(t), new Log(t)];
  log.send('CREATE TABLE t(a, b); CREATE INDEX i ON t(a); INSERT INTO t(a) VALUES (2), (1)', false);
  // With a trigger, SQLite visits the rows in the order of their rowids, not that of the index.
  const update = 'UPDATE t SET b = (SELECT count(b) FROM t AS u WHERE u.a <> t.a) WHERE a > 0';
  const orders = [false, true, false].map((isMixed) => {
    log.send('UPDATE t SET b = NULL', false);
    log.send(update, isMixed);
    const { execution } = decodeProposal(log.entries.at(-1)?.data ?? assert.fail());
    assert.equal(execution?.rowsDigest?.length, isMixed ? 16 : undefined);
    follower.writer.apply(log.entries.slice(follower.entries.length));
    assert.equal(contentIn(follower.directory), contentIn(log.directory));
    follower.entries.push(...log.entries.slice(follower.entries.length));
    return JSON.parse(log.send('SELECT b FROM t ORDER BY a', false))[0].values.join();
  });
  assert.deepEqual(orders, ['0,1', '1,0', '0,1']);
});
