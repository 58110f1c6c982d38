// The writer on real SQLite: opening, fencing, transactions and results.
import assert from 'node:assert/strict';
import { copyFileSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { CodedError } from '#base/errors.ts';
import { InvariantError } from '#base/invariant.ts';
import { firstSqlite } from '#base/sqlite-versions.ts';
import { ownEngine } from '#db/determinism/engine-fingerprint.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { renderBits } from '#protocol/outcome.ts';
import {
  commandEntry,
  execute,
  executeJson,
  queryJson,
  readerIn,
  requestOf,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const databaseIn = (directory: string): string => join(directory, 'db', '00000001', 'state.sqlite');

const hasCode = (code: string) => (error: unknown) =>
  error instanceof CodedError && error.code === code && error.details.hint !== undefined;

test('a second writer on the same directory is refused until the first one closes', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory);
  assert.throws(() => writerIn(t, directory), hasCode('data_directory_in_use'));
  executeJson(first, ['CREATE TABLE t(a)']);
  first.close();
  assert.equal(writerIn(t, directory).state.appliedIndex, 1);
});

test('all directories and files are private, including those that SQLite creates', (t) => {
  const directory = join(temporaryDirectory(t), 'data');
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  const mode = (path: string): number => statSync(join(directory, path)).mode & 0o777;
  for (const path of ['', 'db', 'db/00000001']) assert.equal(mode(path), 0o700, path);
  const state = 'db/00000001/state.sqlite';
  for (const path of ['lock.sqlite', 'db/CURRENT', state, `${state}-wal`, `${state}-shm`]) {
    assert.equal(mode(path), 0o600, path);
  }
});

test('a data directory that others can enter is refused', (t) => {
  const directory = join(temporaryDirectory(t), 'data');
  mkdirSync(directory, { mode: 0o755 });
  assert.throws(() => writerIn(t, directory), hasCode('file_permissions'));
});

test('a CURRENT that names no generation and a database of another format are refused', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  writer.close();
  const database = new Database(databaseIn(directory));
  database.exec("UPDATE _stockade_values SET value = value + 1 WHERE name = 'format'");
  database.close();
  assert.throws(() => writerIn(t, directory), hasCode('format_too_new'));
  writeFileSync(join(directory, 'db', 'CURRENT'), '../elsewhere\n');
  assert.throws(() => writerIn(t, directory), hasCode('data_directory_foreign'));
});

test('state reports the applied position, also after a restart', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  assert.deepEqual(writer.state.membership.voters, []);
  const clusterRecord = encodeClusterRecord({
    ...noClusterRecord,
    members: [
      { name: 'a', storeId: 's1', keyPin: 'ab', peerAddress: 'h:1', apiUrl: 'https://h:2' },
    ],
  });
  const configuration: CommittedEntry = {
    index: 1,
    term: 3,
    kind: 'configuration',
    data: encodeConfiguration({
      voters: ['a', 'b'],
      votersOutgoing: ['a'],
      learners: ['c'],
      learnersNext: [],
      autoLeave: true,
      context: clusterRecord,
    }),
    render: 0,
  };
  const barrier: CommittedEntry = {
    index: 2,
    term: 4,
    kind: 'barrier',
    data: Buffer.alloc(0),
    render: 0,
  };
  const table = commandEntry(3, ['CREATE TABLE t(a)']);
  const batch = writer.apply([configuration, barrier, table]);
  assert.deepEqual(
    {
      ...batch,
      outcomeChain: batch.outcomeChain.length,
      outcomes: batch.outcomes.map(({ index }) => index),
    },
    {
      outcomeChain: 32,
      appliedIndex: 3,
      appliedTerm: 1,
      schemaIndex: 3,
      marks: [],
      outcomes: [3],
      replaced: false,
      mismatches: [],
      otherEngines: [],
    },
  );
  const expected = {
    appliedIndex: 3,
    appliedTerm: 1,
    schemaIndex: 3,
    outcomeChain: batch.outcomeChain,
    membership: {
      voters: ['a', 'b'],
      votersOutgoing: ['a'],
      learners: ['c'],
      learnersNext: [],
      autoLeave: true,
    },
    clusterRecord: clusterRecord.toString('base64'),
    clusterTimeMs: 0,
    sqlite: firstSqlite,
    engineId: ownEngine().id,
    fingerprint: ownEngine().fingerprint,
  };
  assert.deepEqual(writer.state, expected);
  writer.close();
  assert.deepEqual(writerIn(t, directory).state, expected);
});

test('an entry out of order stops the writer and changes nothing', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)']);
  for (const index of [1, 3]) {
    const entry = commandEntry(index, ['INSERT INTO t VALUES(1)'], { schemaIndex: 1 });
    assert.throws(() => writer.apply([entry]), InvariantError);
  }
  writer.close();
  assert.equal(writerIn(t, directory).state.appliedIndex, 1);
});

test('a writer whose file was taken over stops before it writes', (t) => {
  const directory = temporaryDirectory(t);
  const orphan = writerIn(t, directory);
  executeJson(orphan, ['CREATE TABLE t(a)']);
  // What a new writer does first, in its own transaction.
  const successor = new Database(databaseIn(directory));
  successor.exec("UPDATE _stockade_values SET value = value + 1 WHERE name = 'epoch'");
  const entry = commandEntry(2, ['INSERT INTO t VALUES(1)'], { schemaIndex: 1 });
  assert.throws(() => orphan.apply([entry]), InvariantError);
  assert.equal(successor.prepare('SELECT count(*) FROM t').pluck().get(), 0);
  successor.close();
});

test('a command begins with the same changes() and last_insert_rowid(), whatever came before it', (t) => {
  const countersAfter = (batches: readonly (readonly number[])[]): readonly string[] => {
    const writer = writerIn(t, temporaryDirectory(t));
    executeJson(writer, ['CREATE TABLE t(a, b)']);
    const texts = [
      'INSERT INTO t(a) VALUES(1), (2), (3)',
      'INSERT INTO t SELECT changes(), last_insert_rowid()',
    ];
    for (const batch of batches) {
      writer.apply(batch.map((at) => commandEntry(2 + at, [texts[at] ?? ''], { schemaIndex: 1 })));
    }
    return [executeJson(writer, ['SELECT a, b FROM t WHERE b IS NOT NULL'], { render: 17 })];
  };
  assert.deepEqual(countersAfter([[0, 1]]), countersAfter([[0], [1]]));
  assert.match(String(countersAfter([[0, 1]])), /"values":\[\[1,0\]\]/);
});

test('each start of a writer raises the epoch', (t) => {
  const directory = temporaryDirectory(t);
  writerIn(t, directory).close();
  writerIn(t, directory).close();
  const database = new Database(databaseIn(directory), { readonly: true });
  const epoch = database.prepare("SELECT value FROM _stockade_values WHERE name = 'epoch'");
  assert.equal(epoch.pluck().get(), 2);
  database.close();
});

test('without a transaction a failing statement leaves an error and the later ones run', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, ['CREATE TABLE t(id INTEGER PRIMARY KEY)']);
  assert.equal(
    executeJson(writer, [
      'INSERT INTO t VALUES(1)',
      'INSERT INTO t VALUES(1)',
      'INSERT INTO t VALUES(2)',
    ]),
    '[{"last_insert_id":1,"rows_affected":1},{"error":"UNIQUE constraint failed: t.id"},{"last_insert_id":2,"rows_affected":1}]',
  );
});

test('with a transaction a failing statement undoes earlier ones and skips later ones', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(id INTEGER PRIMARY KEY)', 'INSERT INTO t VALUES(1)']);
  for (const second of ['INSERT INTO t VALUES(1)', 'INSERT OR FAIL INTO t VALUES(7), (1)']) {
    assert.equal(
      executeJson(writer, ['INSERT INTO t VALUES(5)', second, 'INSERT INTO t VALUES(6)'], {
        transaction: true,
      }),
      '[{"last_insert_id":5,"rows_affected":1},{"error":"UNIQUE constraint failed: t.id"}]',
    );
  }
  assert.match(queryJson(readerIn(t, directory), ['SELECT id FROM t']), /"values":\[\[1\]\]/);
});

test('the schema of a transaction that failed is undone, and the schema index stays', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const statements = ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(1)', 'nonsense'];
  assert.match(executeJson(writer, statements, { transaction: true }), /^\[\{\},\{"last/);
  assert.equal(writer.state.schemaIndex, 0);
  assert.equal(executeJson(writer, ['DROP TABLE t']), '[{"error":"no such table: t"}]');
});

test('a request authorized for another schema is neither executed nor logged', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, ['CREATE TABLE t(a)']);
  const stale = execute(writer, ['INSERT INTO t VALUES(1)', 'DROP TABLE t'], { schemaIndex: 0 });
  assert.deepEqual(stale, { kind: 'schema-changed', schemaIndex: 1 });
  const data = execute(writer, ['INSERT INTO t VALUES(1)'], { schemaIndex: 0 });
  assert.deepEqual(data, { kind: 'schema-changed', schemaIndex: 1 });
  assert.equal(writer.state.appliedIndex, 1);
  assert.match(executeJson(writer, ['SELECT count(*) FROM t'], { render: 17 }), /\[\[0\]\]/);
});

test('a COMMIT that fails is the result of its command, which leaves nothing behind', (t) => {
  const writer = writerIn(t, temporaryDirectory(t), { foreignKeys: true });
  executeJson(writer, [
    'CREATE TABLE p(id INTEGER PRIMARY KEY)',
    'CREATE TABLE c(p REFERENCES p(id) DEFERRABLE INITIALLY DEFERRED)',
  ]);
  const statements = ['INSERT INTO p VALUES(1)', 'INSERT INTO c VALUES(99)'];
  assert.equal(
    executeJson(writer, statements, { transaction: true }),
    '[] error: FOREIGN KEY constraint failed',
  );
  // Without a transaction only the statement that cannot be committed fails.
  assert.equal(
    executeJson(writer, [...statements, 'INSERT INTO c VALUES(1)']),
    '[{"last_insert_id":1,"rows_affected":1},{"error":"FOREIGN KEY constraint failed"},{"last_insert_id":1,"rows_affected":1}]',
  );
  assert.equal(writer.state.appliedIndex, 3);
});

test('a statement that rolls back its transaction does not affect other requests', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, [
    'CREATE TABLE t(a)',
    "CREATE TRIGGER g BEFORE INSERT ON t WHEN new.a = 7 BEGIN SELECT RAISE(ROLLBACK, 'seven'); END",
  ]);
  const { schemaIndex } = writer.state;
  const entries = [1, 7, 2].map((value, at) =>
    commandEntry(at + 2, [`INSERT INTO t VALUES(${value})`], { schemaIndex, render: 0 }),
  );
  writer.apply(entries);
  assert.match(executeJson(writer, ['SELECT a FROM t'], { render: 17 }), /\[\[1\],\[2\]\]/);
});

test('foreign keys are enforced only when the setting says so', (t) => {
  const statements = [
    'CREATE TABLE p(id INTEGER PRIMARY KEY)',
    'CREATE TABLE c(p REFERENCES p(id))',
  ];
  const off = writerIn(t, temporaryDirectory(t));
  executeJson(off, statements);
  assert.match(executeJson(off, ['INSERT INTO c VALUES(9)']), /rows_affected/);
  const on = writerIn(t, temporaryDirectory(t), { foreignKeys: true });
  executeJson(on, statements);
  assert.match(executeJson(on, ['INSERT INTO c VALUES(9)']), /FOREIGN KEY constraint failed/);
});

test('several statements in one text run in order to the first error; the last one is the result', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  assert.equal(
    executeJson(writer, [
      'CREATE TABLE t(a); INSERT INTO t VALUES(1); INSERT INTO t VALUES(2),(3)',
    ]),
    '[{"last_insert_id":3,"rows_affected":2}]',
  );
  assert.equal(
    executeJson(writer, [
      'INSERT INTO t VALUES(4); INSERT INTO nope VALUES(1); INSERT INTO t VALUES(5)',
    ]),
    '[{"error":"no such table: nope"}]',
  );
  assert.equal(
    executeJson(writer, [['INSERT INTO t VALUES(?); INSERT INTO t VALUES(?)', 10n, 11n]]),
    '[{"last_insert_id":6,"rows_affected":1}]',
  );
  assert.equal(
    executeJson(writer, [['INSERT INTO t VALUES(?); INSERT INTO t VALUES(?)', 12n]]),
    '[{"error":"not enough args to execute query: want 1 got 1"}]',
  );
  assert.match(
    executeJson(writer, ['SELECT a FROM t'], { render: 17 }),
    /\[\[1\],\[2\],\[3\],\[4\],\[10\],\[11\],\[12\]\]/,
  );
});

test('exceeding a result limit is an error, and a write is then refused', (t) => {
  const writer = writerIn(t, temporaryDirectory(t), { rowsMax: 2 });
  executeJson(writer, ['CREATE TABLE t(a)']);
  assert.throws(
    () => executeJson(writer, ['INSERT INTO t VALUES(1),(2),(3) RETURNING a']),
    /at most 2 rows.*rolled back/,
  );
  assert.match(executeJson(writer, ['SELECT count(*) FROM t'], { render: 17 }), /\[\[0\]\]/);
  const small = writerIn(t, temporaryDirectory(t), { bytesMax: 20 });
  assert.equal(
    executeJson(small, ["SELECT 'a text of more than twenty bytes'"], { render: 17 }),
    '[{"error":"result too large: more than 20 bytes; select less, or raise db.maxBytes"}]',
  );
  // The limit applies to all results of a command together.
  const two = writerIn(t, temporaryDirectory(t), { bytesMax: 80 });
  assert.equal(
    executeJson(two, ["SELECT 'ü' AS a", "SELECT 'üü' AS b"], { render: 17 }),
    '[{"columns":["a"],"types":["text"],"values":[["ü"]]},{"error":"result too large: more than 28 bytes; select less, or raise db.maxBytes"}]',
  );
});

test('outcomes include their duration and are rendered only on request', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  const outcome = execute(writer, ['CREATE TABLE t(a)'], {
    render: renderBits.wanted | renderBits.timings,
  });
  assert.ok(outcome.kind === 'results' && outcome.microseconds > 0);
  const entry = commandEntry(2, ['INSERT INTO t VALUES(1)'], { schemaIndex: 1, render: 0 });
  assert.deepEqual(writer.apply([entry]).outcomes, []);
});

test('a copy of the files contains everything up to durableIndex', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE t(a)', 'INSERT INTO t VALUES(1)']);
  assert.equal(writer.durableIndex(), 1);
  const copy = join(temporaryDirectory(t), 'state.sqlite');
  for (const suffix of ['', '-wal']) copyFileSync(databaseIn(directory) + suffix, copy + suffix);
  const database = new Database(copy);
  assert.equal(database.prepare('SELECT applied_index FROM _stockade_meta').pluck().get(), 1);
  database.close();
});

test('a batch that is rolled back leaves no trace, whatever it did', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [
    'CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE ON CONFLICT ROLLBACK)',
    'INSERT INTO t(a) VALUES(1)',
  ]);
  const before = writer.state;
  const commands = [
    ['INSERT INTO t(a) VALUES(2)', 'UPDATE t SET a = a + 10'],
    ['INSERT INTO t(a) VALUES(3), (1)'],
    // The second statement ends the transaction, and the third must not autocommit.
    ['INSERT INTO t(a) VALUES(2)', 'INSERT INTO t(a) VALUES(1)', 'INSERT INTO t(a) VALUES(5)'],
    ['INSERT INTO t(a) VALUES(1); INSERT INTO t(a) VALUES(5)', 'DELETE FROM t', 'ANALYZE'],
    ['nonsense', 'DROP TABLE t', 'CREATE TABLE u(a)', 'INSERT INTO u VALUES(1)'],
    ['INSERT INTO t(id) VALUES(9223372036854775807)'],
  ];
  for (const statements of commands) {
    for (const transaction of [true, false]) {
      const requests = [requestOf(2, statements, { transaction, schemaIndex: 1 })];
      assert.equal(writer.execute({ term: 1, firstIndex: 2, requests })[0]?.kind, 'executed');
      writer.rollback();
      assert.deepEqual(writer.state, before);
    }
  }
  assert.equal(
    queryJson(readerIn(t, directory), [
      'SELECT id, a FROM t',
      'SELECT count(*) AS n FROM sqlite_schema',
    ]),
    '[{"columns":["id","a"],"types":["integer","integer"],"values":[[1,1]]},{"columns":["n"],"types":["integer"],"values":[[2]]}]',
  );
  assert.equal(
    executeJson(writer, ['INSERT INTO t(a) VALUES(2)']),
    '[{"last_insert_id":2,"rows_affected":1}]',
  );
});
