// A hijacked writer moves the position of its database, so that a backup would hide later writes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { writeObject } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { findLosses } from '#backup/store/damage.ts';
import { formatBackupName, manifestNameOf, readManifest } from '#backup/store/object-names.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { startLeader } from './leader.ts';
import { ArchivedDatabase, cluster, dayMs } from './support.ts';

const farIndex = 1_000_000_000;

const changeDatabase = ({ directory }: ArchivedDatabase, sql: string): void => {
  const { database } = currentDatabaseFiles(directory, systemFiles);
  using engine = openEngine(database, { readonly: false });
  engine.execute(sql);
};

test('a leader', async (t) => {
  const leader = await startLeader(t, {});
  const { database, server, alarms } = leader;
  await leader.untilHealthy();

  await t.test('IPC-06 raises an alarm while a stored backup is beyond its log', async (step) => {
    const settings = readStoreSettings(database.storeFile, systemFiles);
    const store = await openStore(settings, systemFiles, step.signal);
    step.after(() => store.close());
    const position = { cluster: cluster.slice(0, 8), timeline: 1, index: farIndex };
    const name = formatBackupName({ ...position, createdMs: Date.now() });
    const names = [name, manifestNameOf(name)];
    for (const object of names) await writeObject(store, object, Buffer.from('{}'));
    await leader.untilRaised(/^backup_damaged/);
    assert.match(
      alarms.active[0]?.message ?? '',
      /-1000000000\.sqlite claims entries beyond the log/,
    );
    for (const object of names) await store.remove(object);
    await leader.untilHealthy();
  });

  await t.test('IPC-06 stores no backup that is beyond its log, and raises an alarm', async () => {
    const isStored = () =>
      [...server.objects.keys()].some((name) => name.includes(`-${farIndex}.`));
    const failure = () => alarms.active.find(({ name }) => name === 'backup_failed');
    changeDatabase(database, `UPDATE _stockade_meta SET applied_index = ${farIndex}`);
    // After a load, a backup is needed although none is due by the wall clock.
    changeDatabase(database, "REPLACE INTO _stockade_values VALUES ('loaded', 'other')");
    leader.pass(dayMs);
    await leader.until(
      'the backup is refused or stored',
      () => isStored() || failure() !== undefined,
    );
    assert.equal(isStored(), false);
    assert.match(
      failure()?.message ?? '',
      /entry 1000000000 of term 1, which does not match the log/,
    );
  });
});

test('IPC-06 a backup that claims an earlier entry than the node has applied is refused', async (t) => {
  const database = new ArchivedDatabase(t);
  changeDatabase(database, 'UPDATE _stockade_meta SET applied_index = applied_index - 1');
  await assert.rejects(database.take(), /does not match the log/);
});

test('IPC-06 stored backups with false positions fail a check, and make no other expire', async (t) => {
  const database = new ArchivedDatabase(t);
  const { store } = database;
  const passDay = async (): Promise<void> => {
    database.advanceClock(dayMs);
    database.write(['CREATE TABLE IF NOT EXISTS days(a)']);
    await database.archive();
  };
  await passDay();
  const { name } = await database.backUp();
  assert.deepEqual(findLosses(await readCatalog(store)), []);
  const manifest = await readManifest(store, name);
  for (const days of [0, 9]) {
    const position = { cluster: cluster.slice(0, 8), timeline: 1, index: farIndex + days };
    const forged = formatBackupName({ ...position, createdMs: database.clock.wallMs() });
    const text = JSON.stringify({ ...manifest, name: forged, elapsedMs: days * dayMs });
    await writeObject(store, forged, Buffer.from('forged'));
    await writeObject(store, manifestNameOf(forged), Buffer.from(text));
  }
  await passDay();
  await passDay();
  const real = await database.backUp({ keep: { count: 1, periodMs: dayMs } });
  const catalog = await readCatalog(store);
  assert.ok(catalog.backups.some((backup) => backup.name === real.name));
  assert.match(findLosses(catalog)[0]?.message ?? '', /its position is false/);
});
