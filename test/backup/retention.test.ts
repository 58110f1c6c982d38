// Retention deletes only what an intact backup replaces, under the policy that was last stated.
import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { ConfiguredRetention } from '#backup/lineage/policy.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { ArchivedDatabase, dayMs, flipByte, oneTable } from './support.ts';

const week = { count: 1, periodMs: 7 * dayMs };

/** Backups of different states, which are all older than a week. */
const withOldBackups = async (t: TestContext, count: number) => {
  const database = new ArchivedDatabase(t, oneTable);
  const names: string[] = [];
  const addBackup = async (): Promise<void> => {
    database.write(['UPDATE one SET a = random()']);
    await database.archive();
    names.push((await database.backUp()).name);
    database.advanceClock(8 * dayMs);
  };
  while (names.length < count) await addBackup();
  return {
    database,
    names,
    addBackup,
    pathOf: (at: number) => join(database.storePath, names[at] ?? ''),
    /** The positions in `names` of those that the store has. */
    kept: async () =>
      (await readCatalog(database.store)).backups.map(({ name }) => names.indexOf(name)),
  };
};

test('a damaged backup is reported and replaces nothing, until an intact one is as old', async (t) => {
  const { database, names, addBackup, pathOf, kept } = await withOldBackups(t, 3);
  flipByte(pathOf(2));
  const { corrupt, pruneError } = await database.take({ keep: week });
  assert.deepEqual([corrupt.map(({ name }) => name), pruneError], [[names[2]], '']);
  assert.deepEqual(await kept(), [1, 2]);
  const restored = await database.restore({ name: names[1], before: database.index + 1 });
  assert.equal(restored.content, database.contentHash());
  await addBackup();
  await database.take({ keep: week });
  assert.deepEqual(await kept(), [3]);
});

test('a backup whose manifest has a wrong digit replaces nothing', async (t) => {
  const { database, pathOf, kept } = await withOldBackups(t, 2);
  const path = `${pathOf(1)}.json`;
  const text = readFileSync(path, 'utf8');
  for (const field of ['content', 'databaseBytes', 'databaseSha256', 'bytes', 'sha256']) {
    const digit = new RegExp(`(?<="${field}": "?)\\w`);
    writeFileSync(
      path,
      text.replace(digit, (old) => (old === '1' ? '2' : '1')),
    );
    assert.equal((await database.take({ keep: week })).corrupt.length, 1, field);
    assert.deepEqual(await kept(), [0, 1]);
  }
});

test('a backup that is known to be corrupt does not count towards keep', async (t) => {
  const { database, names, pathOf, kept } = await withOldBackups(t, 4);
  flipByte(pathOf(2));
  await database.take({ keep: { ...week, count: 2 }, corrupt: names.slice(2, 3) });
  assert.deepEqual(await kept(), [1, 2, 3]);
});

test('a backup is downloaded only before a deletion, and must still be there', async (t) => {
  const { database, names, pathOf, kept } = await withOldBackups(t, 2);
  const store: BackupStore = {
    ...database.store,
    get: (name) => {
      if (name === names[1]) rmSync(pathOf(1), { force: true });
      return database.store.get(name);
    },
  };
  // The first run deletes a segment. The second has nothing to delete.
  await database.take({ keep: { ...week, count: 2 } });
  await database.take({ keep: { ...week, count: 2 } }, store);
  assert.deepEqual(await kept(), [0, 1]);
  await database.take({ keep: week }, store);
  assert.deepEqual(await kept(), [0]);
});

test('a setting that is not set keeps the larger of its default and the last that was', async (t) => {
  const database = new ArchivedDatabase(t, oneTable);
  const applied = async (keep: ConfiguredRetention) => (await database.take({ keep })).policy.keep;
  const unset = { ...week, unset: ['periodMs', 'count'] } as const;
  assert.deepEqual(await applied(unset), week);
  for (const [stated, afterwards] of [
    [{ count: 3, periodMs: 90 * dayMs }],
    [{ count: 1, periodMs: undefined }],
    [
      { count: 2, periodMs: dayMs },
      { ...week, count: 2 },
    ],
  ] as const) {
    assert.deepEqual(await applied(stated), stated);
    assert.deepEqual(await applied(unset), afterwards ?? stated);
  }
  const { backups, markers } = await readCatalog(database.store);
  assert.deepEqual([backups.length, markers.length], [1, 1]);
});
