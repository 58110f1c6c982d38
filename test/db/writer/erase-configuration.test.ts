// The switch to data format 3 removes the members and users from every file of the database.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openEngine } from '#db/sqlite/connection.ts';
import type { WriterOptions } from '#db/writer/open-writer.ts';
import type { Writer } from '#db/writer/writer.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { emptyMembership } from '#raft/configuration.ts';
import {
  captureSettings,
  execute,
  executeJson,
  ManualClock,
  requestOf,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import { filesWith } from '#test/support/secret-files.ts';

process.umask(0o077);

const secrets = Array.from({ length: 400 }, (_, at) => hash('sha256', String(at)));

const configure = (writer: Writer, voters: readonly string[], users: readonly string[]): void => {
  const context = encodeClusterRecord({ ...noClusterRecord, users: users.join() });
  const data = encodeConfiguration({ ...emptyMembership, voters, context });
  const index = writer.state.appliedIndex + 1;
  writer.apply([{ index, term: 1, kind: 'configuration', data, render: 0 }]);
};

/** A database of format 2 whose users have grown and shrunk, before and after a checkpoint. */
const setUp = (t: TestContext, options: Partial<WriterOptions> = {}) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory, options);
  execute(writer, ['CREATE TABLE t (a)']);
  for (const [from, to] of [
    [0, 3],
    [0, 300],
    [290, 310],
    [300, 400],
    [395, 400],
  ] as const) {
    configure(writer, ['n1'], secrets.slice(from, to));
    execute(writer, ['INSERT INTO t VALUES (randomblob(5000))']);
    if (to === 310) writer.reap();
  }
  const found = (root = directory): number => filesWith(secrets, root).length;
  assert.equal(found(), 2, 'the database and its WAL');
  return { directory, writer, found };
};

const countSql = ['INSERT INTO t SELECT count(*) FROM t RETURNING a'];

test('USR-05 no hash stays in the database, its free pages, its WAL or an earlier generation', (t) => {
  const { directory, writer, found } = setUp(t, { changes: captureSettings });
  execFileSync('cp', ['-r', join(directory, 'db', '00000001'), join(directory, 'db', 'i1t1')]);
  const before = writer.state;
  assert.equal(writer.eraseConfiguration(), false, 'an earlier generation is left');
  writer.removeLeftovers(false);
  assert.equal(writer.eraseConfiguration(), true);
  assert.equal(found(), 0);
  assert.deepEqual(writer.state, { ...before, membership: emptyMembership, clusterRecord: '' });

  configure(writer, [], []);
  assert.equal(writer.state.clusterRecord, '');
  assert.match(executeJson(writer, countSql), /"values":\[\[5\]\]/);
  assert.equal(writer.captured?.gaps, 0);
  assert.equal(writer.captured?.storedIndex, writer.state.appliedIndex);
});

test('the erasure waits for an open batch and for a reader, and survives a crash meanwhile', (t) => {
  const clock = new ManualClock();
  const { directory, writer, found } = setUp(t, { clock });
  using reader = openEngine(join(directory, 'db', '00000001', 'state.sqlite'), { readonly: true });
  reader.execute('BEGIN; SELECT count(*) FROM t');
  const { appliedIndex, schemaIndex } = writer.state;
  const requests = [requestOf(appliedIndex + 1, countSql, { schemaIndex })];
  writer.execute({ term: 1, firstIndex: appliedIndex + 1, requests });
  assert.equal(writer.eraseConfiguration(), false);
  writer.commit();
  writer.maintain();
  assert.equal(writer.state.clusterRecord, '');
  assert.equal(writer.eraseConfiguration(), false);

  const crashed = temporaryDirectory(t);
  execFileSync('cp', ['-r', join(directory, 'db'), crashed]);
  assert.notEqual(found(crashed), 0);
  assert.equal(writerIn(t, crashed).eraseConfiguration(), true);
  assert.equal(found(crashed), 0);

  reader.execute('ROLLBACK');
  clock.advance(1000);
  writer.maintain();
  assert.equal(found(), 0);
  assert.equal(writer.eraseConfiguration(), true);
});
