// Cluster settings are stored in every database, and a node that disagrees does not start.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { createLogger } from '#base/telemetry/logger.ts';
import { settingsOfFile } from '#db/load/convert-file.ts';
import { settingsIn, settingsOfNewCluster, withSettings } from '#db/storage/cluster-settings.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { WriterSupervisor } from '#db/workers/writer/writer-supervisor.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import { decodeClusterRecord, encodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import { encodeConfiguration } from '#protocol/configuration-codec.ts';
import { noClusterRecord } from '#protocol/member.ts';
import { executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

const members = encodeClusterRecord({
  ...noClusterRecord,
  members: [{ name: 'a', storeId: 's', keyPin: 'k', peerAddress: 'h:1', apiUrl: 'https://h:2' }],
});

const configuration = (index: number, context: Uint8Array): CommittedEntry => ({
  index,
  term: 1,
  kind: 'configuration',
  data: encodeConfiguration({
    voters: ['a'],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    context,
  }),
  render: 0,
});

const defaults = { foreignKeys: true, areKeysUnasked: true, replicaWrites: false };
const recordWithForeignKeys = withSettings(members, defaults);

/** Field 3 as 1.7 writes it: the version, and `foreign_keys` if it is set. */
const oldRecords = {
  off: Buffer.concat([members, Buffer.from([0x1a, 2, 0x08, 1])]),
  on: Buffer.concat([members, Buffer.from([0x1a, 4, 0x08, 1, 0x10, 1])]),
};

const isMismatchError = (error: unknown): boolean =>
  error instanceof CodedError &&
  error.code === 'config_invalid' &&
  error.details.hint?.includes('db.foreignKeys to true') === true;

const tables = ['CREATE TABLE p(id INTEGER PRIMARY KEY)', 'CREATE TABLE c(p REFERENCES p(id))'];

test('settings survive a membership change', () => {
  assert.deepEqual(settingsIn(recordWithForeignKeys), defaults);
  const opposite = { foreignKeys: false, areKeysUnasked: false, replicaWrites: true };
  assert.deepEqual(settingsIn(withSettings(members, opposite)), opposite);
  assert.equal(settingsIn(members), undefined);
  const record = decodeClusterRecord(recordWithForeignKeys);
  assert.deepEqual(record.members, decodeClusterRecord(members).members);
  const changed = encodeClusterRecord({ ...record, members: [] });
  assert.deepEqual(settingsIn(changed), defaults);
});

test('a new cluster takes what is set, then what its backup records, then the defaults', () => {
  const old = { foreignKeys: false, areKeysUnasked: false, replicaWrites: true };
  assert.deepEqual(settingsIn(oldRecords.off), old);
  assert.deepEqual(settingsIn(oldRecords.on), { ...old, foreignKeys: true });
  assert.deepEqual(settingsOfNewCluster({}), defaults);
  for (const backup of [old, defaults]) {
    assert.deepEqual(settingsOfNewCluster({}, backup), backup);
    assert.deepEqual(
      settingsOfNewCluster({ foreignKeys: false, replicaWrites: true }, backup),
      old,
    );
    assert.deepEqual(settingsOfNewCluster({ foreignKeys: true, replicaWrites: false }, backup), {
      ...defaults,
      areKeysUnasked: false,
    });
  }
});

test('an empty database without the setting follows its first entry, and no later one', (t) => {
  for (const record of [recordWithForeignKeys, oldRecords.on, oldRecords.off]) {
    const directory = temporaryDirectory(t);
    const isOn = record !== oldRecords.off;
    // An earlier start had the wrong value.
    writerIn(t, directory, { foreignKeys: !isOn }).close();
    const writer = writerIn(t, directory);
    writer.apply([configuration(1, record)]);
    executeJson(writer, tables);
    assert.equal(executeJson(writer, ['INSERT INTO c VALUES(9)']).includes('FOREIGN KEY'), isOn);
    const other = configuration(4, isOn ? oldRecords.off : oldRecords.on);
    assert.throws(() => writer.apply([other]), { code: 'config_invalid' });
    writer.close();
    const { database } = currentDatabaseFiles(directory, systemFiles);
    assert.deepEqual(settingsOfFile(database), settingsIn(record));
  }
});

test('a node applies nothing until its settings match those of the cluster', (t) => {
  const directory = temporaryDirectory(t);
  const wrong = writerIn(t, directory, { foreignKeys: false });
  assert.throws(() => wrong.apply([configuration(1, recordWithForeignKeys)]), isMismatchError);
  wrong.close();
  const right = writerIn(t, directory, { foreignKeys: true });
  assert.equal(right.state.appliedIndex, 0);
  right.apply([configuration(1, recordWithForeignKeys)]);
  executeJson(right, tables);
  assert.match(executeJson(right, ['INSERT INTO c VALUES(9)']), /FOREIGN KEY constraint failed/);
});

test('stored settings are the default, and a conflicting configuration is refused', (t) => {
  const directory = temporaryDirectory(t);
  const first = writerIn(t, directory, { foreignKeys: true });
  first.apply([configuration(1, recordWithForeignKeys)]);
  executeJson(first, tables);
  // A later change of the members carries no settings.
  first.apply([configuration(3, members)]);
  first.close();
  assert.throws(() => writerIn(t, directory, { foreignKeys: false }), isMismatchError);
  const reopened = writerIn(t, directory);
  assert.match(executeJson(reopened, ['INSERT INTO c VALUES(9)']), /FOREIGN KEY constraint failed/);
});

test('an unknown settings version stops the writer before it applies the entry', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  // Field 3 with the message { 1: 2 }: version 2.
  const unknown = Buffer.concat([members, Buffer.from([0x1a, 2, 0x08, 2])]);
  assert.throws(
    () => writer.apply([configuration(1, unknown)]),
    (error) => error instanceof CodedError && error.code === 'config_invalid',
  );
});

test('a settings mismatch stops the node instead of restarting the writer', async (t) => {
  const { supervisor, writer } = await WriterSupervisor.open(
    { directory: temporaryDirectory(t), cluster: 'c', foreignKeys: false, changeBytes: 0 },
    createLogger('silent', 'json', { node: 'n', part: 'writer' }),
  );
  t.after(() => supervisor.stop(5000));
  const fatal = new Promise((resolve) => {
    supervisor.attach({ onReady: () => undefined, onLost: () => undefined, onFatal: resolve });
  });
  writer.notify.apply([configuration(1, recordWithForeignKeys)]);
  assert.ok(isMismatchError(await fatal));
  assert.equal(supervisor.pid, 0);
});
