// The node's own copy of the members and users, on a real disk. test/sim/data-format.ts runs it in
// a cluster.
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { clusterIdFrom, nodeNameFrom } from '#base/identity/names.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { openConfigurationFile } from '#config/data-directory/configuration-file.ts';
import { newIdentity } from '#config/data-directory/identity-file.ts';
import { readDirectoryIdentity, writeIdentity } from '#config/data-directory/node-files.ts';
import { settingsIn, settingsOfNewCluster, withSettings } from '#db/storage/cluster-settings.ts';
import { encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { decodeConfiguration, encodeConfiguration } from '#protocol/configuration-codec.ts';
import { type ClusterRecord, noClusterRecord } from '#protocol/member.ts';
import { emptyMembership } from '#raft/configuration.ts';
import { type Entry, logIndex, nodeId, term } from '#raft/types.ts';
import { ConfigurationStore, recordIn } from '#replication/configuration-store.ts';
import type { RecoveredLog } from '#replication/raft-log/durable-log.ts';
import { effects, temporaryDirectory } from '#test/db/support.ts';

const membership = { ...emptyMembership, voters: [nodeId('n1')] };

const contextOf = (record: Partial<ClusterRecord>): Buffer =>
  withSettings(encodeClusterRecord({ ...noClusterRecord, ...record }), settingsOfNewCluster({}));

const entryOf = (index: number, record: Partial<ClusterRecord>): Entry => ({
  index: logIndex(index),
  term: term(1),
  kind: 'configuration',
  data: encodeConfiguration({ ...membership, context: contextOf(record) }),
});

const switchEntry = entryOf(11, { users: 'from the log', dataFormat: 3 });

/** A log without configuration entries, all of which the database has applied. */
const logUpTo = (index: number): RecoveredLog => ({
  hardState: { term: term(1), votedFor: undefined, commitIndex: logIndex(index) },
  compactedIndex: logIndex(index),
  compactedTerm: term(1),
  terms: [],
  lastIndex: logIndex(index),
  recentEntries: [],
  configurationEntries: [],
});

const setUp = (t: TestContext) => {
  const directory = temporaryDirectory(t);
  mkdirSync(join(directory, 'raft'), { mode: 0o700 });
  const identity = newIdentity(nodeNameFrom('n1'), clusterIdFrom('a'.repeat(32)), effects.random);
  writeIdentity(directory, identity, effects);
  const start = (index: number, files: FileSystem = effects.files): ConfigurationStore => {
    const stored = readDirectoryIdentity(directory, effects.files);
    const file = openConfigurationFile(directory, stored, { ...effects, files });
    const clusterRecord = contextOf({ users: 'from the writer' }).toString('base64');
    const database = { appliedIndex: index, appliedTerm: 1, membership, clusterRecord };
    return new ConfigurationStore(file, logUpTo(index), database);
  };
  return { directory, start, path: join(directory, 'raft', 'configuration.json') };
};

const usersOf = ({ current }: ConfigurationStore) => recordIn(current.data).users;

const commit = (store: ConfigurationStore, entry: Entry): void => {
  store.appended([entry]);
  store.committedTo(entry.index);
};

test('USR-05 from the commit of the switch on, the writer neither gets nor supplies users', (t) => {
  const { start } = setUp(t);
  const store = start(10);
  store.appended([switchEntry]);
  assert.deepEqual(store.dataForWriter(switchEntry.data), switchEntry.data);
  assert.equal(usersOf(start(10)), 'from the writer');

  store.committedTo(11);
  assert.equal(usersOf(start(11)), 'from the log');
  const stripped = store.dataForWriter(switchEntry.data);
  const { voters, context } = decodeConfiguration(stripped);
  assert.deepEqual([voters, recordIn(stripped).users], [[], undefined]);
  assert.deepEqual(settingsIn(context), settingsOfNewCluster({}));

  // A leader with 1.0 drops the field that it does not know.
  commit(store, entryOf(12, { users: 'later' }));
  assert.equal(usersOf(start(12)), 'later');
  assert.equal(recordIn(store.at(11) ?? assert.fail()).users, 'from the log');
  assert.equal(store.at(13), undefined);
});

test("a snapshot's configuration counts only if the log has restarted after it", (t) => {
  const { start } = setUp(t);
  assert.equal(start(10).prepareSnapshot(entryOf(50, { users: 'from the offer' })), true);
  assert.equal(start(10).isSwitched, true);
  assert.equal(usersOf(start(10)), 'from the writer');
  assert.equal(usersOf(start(50)), 'from the offer');
});

test('a snapshot that only repairs the database also switches the format', (t) => {
  const { start } = setUp(t);
  assert.equal(start(10).prepareSnapshot(entryOf(9, { users: 'older' })), true);
  assert.equal(start(10).isSwitched, true);
  assert.equal(usersOf(start(10)), 'from the writer');
});

test('a configuration is pending from its append until it is committed and durable', (t) => {
  const store = setUp(t).start(10);
  store.appended([switchEntry]);
  assert.deepEqual([store.isPendingUpTo(10), store.isPendingUpTo(11)], [false, true]);
  store.committedTo(11);
  assert.equal(store.isPendingUpTo(11), false);
});

test('a disk that fills between the two files postpones the switch', (t) => {
  const { start } = setUp(t);
  let fullAt = 'identity.json';
  const store = start(10, {
    ...effects.files,
    create: (path, mode) => {
      if (path.includes(fullAt)) throw Object.assign(new Error('full'), { code: 'ENOSPC' });
      return effects.files.create(path, mode);
    },
  });
  commit(store, switchEntry);
  assert.deepEqual([store.isSwitched, start(11).isSwitched], [false, false]);
  fullAt = 'nothing';
  store.committedTo(12);
  assert.equal(usersOf(start(12)), 'from the log');

  fullAt = 'configuration.json';
  commit(store, entryOf(13, { users: 'later' }));
  assert.equal(store.flush(), false);
  fullAt = 'nothing';
  assert.equal(store.flush(), true);
  assert.equal(usersOf(start(13)), 'later');
});

test('a node does not start with a damaged or missing configuration file', (t) => {
  const { start, path } = setUp(t);
  commit(start(10), switchEntry);
  writeFileSync(path, readFileSync(path, 'utf8').replace('"index":11', '"index":10'));
  assert.throws(() => start(11), { code: 'log_damaged', message: /checksum/ });
  rmSync(path);
  assert.throws(() => start(11), { code: 'log_damaged', message: /configuration.json is missing/ });
});
