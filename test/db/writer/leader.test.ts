// Executing before the log: open batches, refusals, digests and the marker.
import assert from 'node:assert/strict';
import { cpSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import Database from 'better-sqlite3';
import { Marker } from '#db/writer/marker.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { contentIn } from '../invariance/database-content.ts';
import {
  dataOf,
  effects,
  executeJson,
  outcomeOf,
  requestOf,
  temporaryDirectory,
  writerIn,
} from '../support.ts';
import { Replicas } from './support.ts';

const table = 'CREATE TABLE t(a UNIQUE)';
const insert = (value: number): string => `INSERT OR ROLLBACK INTO t VALUES (${value})`;
const databaseIn = (directory: string): string => join(directory, 'db/00000001/state.sqlite');

test('no call but commit makes an open batch visible or durable', (t) => {
  const db = new Replicas(t, table);
  const { leader } = db;
  db.send(['INSERT INTO t VALUES (zeroblob(1000000))', 'DELETE FROM t']);
  const [state, content] = [leader.state, contentIn(db.directory)];
  assert.equal(db.execute([[insert(1)], [insert(2)]]).length, 2);
  assert.equal(leader.durableIndex(), 2);
  assert.equal(leader.maintain(), false);
  assert.equal(leader.reap().checkpoints, 0);
  assert.deepEqual(leader.state, state);
  leader.close();
  assert.equal(contentIn(db.directory), content);
});

test('OR ROLLBACK is recorded in its entry, and the rest of the batch commits', (t) => {
  const db = new Replicas(t, table);
  const results = db.execute([[insert(1)], [insert(2), insert(1), insert(3)], [insert(4)]]);
  db.commit(results);
  assert.deepEqual(
    results.map(
      (result) => result.kind === 'executed' && decodeProposal(dataOf(result)).execution?.failures,
    ),
    [
      [],
      [
        {
          statement: 1,
          code: 'SQLITE_CONSTRAINT_UNIQUE',
          message: 'UNIQUE constraint failed: t.a',
        },
      ],
      [],
    ],
  );
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1], [2], [3], [4]]);
});

test('PILL-01 a value of 2 GiB is refused, takes no index and leaves the batch intact', (t) => {
  const db = new Replicas(t, `${table}; CREATE TABLE long AS SELECT hex(zeroblob(2200000)) AS a`);
  const poison = `INSERT INTO t SELECT concat(${Array(500).fill('a').join()}) FROM long`;
  const results = db.execute([[insert(1)], [insert(2), poison], [insert(3)]]);
  db.commit(results);
  assert.throws(() => outcomeOf(results[1]), { code: 'statement_too_expensive' });
  assert.equal(db.leader.state.appliedIndex, 3);
  assert.deepEqual(db.rows('SELECT a FROM t'), [[1], [3]]);
});

test('a repeated idempotency key is found within one batch, and a rollback frees it', (t) => {
  const db = new Replicas(t, table);
  for (let round = 0; round < 2; round++) {
    const results = db.execute([[insert(1)], [insert(1)], [insert(2)]], { key: 'k' });
    assert.deepEqual(
      results.map((result) => outcomeOf(result).kind),
      ['results', 'repeated', 'key-reused'],
    );
    db.leader.rollback();
  }
});

test('DDL is a batch by itself', (t) => {
  const db = new Replicas(t, table);
  for (const batch of [
    [[insert(1)], ['DROP TABLE t']],
    [['DROP TABLE t'], [insert(1)]],
  ]) {
    assert.equal(db.execute(batch).length, 1);
    db.leader.rollback();
  }
});

test('maintenance is a batch by itself, and runs at its commit', (t) => {
  const { leader } = new Replicas(t, table);
  const barrier = { ...requestOf(2, []), command: Buffer.alloc(0) };
  const vacuum = { ...barrier, command: encodeMaintenance('vacuum') };
  assert.equal(leader.execute({ term: 1, firstIndex: 2, requests: [barrier, vacuum] }).length, 1);
  assert.equal(leader.commit().replaced, false);
  assert.equal(leader.execute({ term: 1, firstIndex: 3, requests: [vacuum, barrier] }).length, 1);
  const { replaced, outcomes } = leader.commit();
  assert.deepEqual([replaced, outcomes.map(({ index }) => index)], [true, [3]]);
});

test("a follower whose outcome differs from the leader's reports the index and continues", (t) => {
  const db = new Replicas(t, table);
  new Database(databaseIn(db.directory)).exec('INSERT INTO t VALUES (5)').close();
  const entries = db.execute([['DELETE FROM t'], [insert(1)]]).map((result, at) => {
    assert.ok(result.kind === 'executed');
    return { index: 2 + at, term: 1, kind: 'command' as const, data: dataOf(result), render: 0 };
  });
  const { appliedIndex, mismatches } = db.follower.apply(entries);
  assert.deepEqual([appliedIndex, mismatches], [3, [2]]);
});

for (const [difference, engine, blockedIndex] of [
  ['another build', (own: string) => own.replace(/\/\w+\//, '/00000000/'), 3],
  ['other arithmetic', (own: string) => own.replace(/\w+$/, '00000000'), 2],
] as const) {
  test(`a follower stops before an entry of ${difference} that it cannot reproduce`, (t) => {
    const db = new Replicas(t, table);
    new Database(databaseIn(db.directory)).exec('INSERT INTO t VALUES (5)').close();
    const batch = [['SELECT 1'], [insert(1), 'DELETE FROM t WHERE rowid = 5'], [insert(2)]];
    const entries = db.execute(batch).map((result, at) => {
      assert.ok(result.kind === 'executed');
      const proposal = decodeProposal(dataOf(result));
      const data = encodeProposal({ ...proposal, engine: engine(proposal.engine ?? '') });
      return { index: 2 + at, term: 1, kind: 'command' as const, data, render: 0 };
    });
    // The second call stands for a frame that was already in flight.
    for (const frame of [entries.slice(0, 2), entries.slice(2)]) {
      const { appliedIndex, blocked, mismatches } = db.follower.apply(frame);
      assert.deepEqual(
        [appliedIndex, blocked?.index, mismatches],
        [blockedIndex - 1, blockedIndex, []],
      );
    }
    const follower = new Database(databaseIn(db.followerDirectory));
    t.after(() => follower.close());
    assert.deepEqual(follower.prepare('SELECT * FROM t').all(), []);
  });
}

test('the marker names each request while it executes, and a slow one ends the batch', (t) => {
  const directory = temporaryDirectory(t);
  const marker = new Marker(directory);
  t.after(() => marker.close());
  const seen = new Set<number>();
  const monotonicMs = (): number => (seen.add(marker.read()).has(8) ? 50 : 1);
  const writer = writerIn(t, directory, { clock: { ...effects.clock, monotonicMs } });
  const requests = [7, 8, 9].map((ticket) => requestOf(ticket, ['SELECT 1']));
  const results = writer.execute({ term: 1, firstIndex: 1, requests });
  assert.deepEqual(
    results.map(({ wallMs }) => wallMs),
    [0, 49],
  );
  assert.deepEqual([...seen, marker.read()], [0, 7, 8, 0]);
});

test('the uncommitted frames of a killed writer are cut off, and the committed ones stay', (t) => {
  const db = new Replicas(t, `CREATE TABLE t(a); ${insert(1)}`);
  db.execute([['INSERT INTO t VALUES (zeroblob(30000000))']]);
  const copy = temporaryDirectory(t);
  writerIn(t, copy).close();
  for (const suffix of ['', '-wal'])
    cpSync(databaseIn(db.directory) + suffix, databaseIn(copy) + suffix);
  const walBytes = (): number => statSync(`${databaseIn(copy)}-wal`).size;
  assert.ok(walBytes() > 10e6);
  const next = writerIn(t, copy);
  assert.ok(walBytes() < 1e6);
  assert.match(executeJson(next, ['SELECT a FROM t'], { render: 17 }), /\[\[1\]\]/);
});
