// Verification and restores while objects are deleted from the store.
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { restoreTarget, restoreUnhashed, runPlanned } from '#backup/restore/replay.ts';
import { verifyStore } from '#backup/restore/verify.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import { manifestNameOf, readManifest } from '#backup/store/object-names.ts';
import { CodedError } from '#base/errors.ts';
import { effects, temporaryDirectory } from '#test/db/support.ts';
import { stockade } from '#test/harness/command.ts';
import { ArchivedDatabase, dayMs, oneTable, refusal, startSqlite } from './support.ts';

/** Three backups, a day and two segments apart, and two segments after the last. */
const withThreeBackups = async (t: TestContext) => {
  const database = new ArchivedDatabase(t, oneTable);
  const backups: { readonly name: string; readonly index: number }[] = [];
  const segments: string[] = [];
  for (let day = 0; day < 3; day++) {
    database.advanceClock(dayMs);
    database.write([`CREATE TABLE t${day}(a)`]);
    segments.push(await database.archive());
    backups.push(await database.backUp());
    database.write([`INSERT INTO t${day} VALUES(1)`]);
    segments.push(await database.archive());
  }
  const [first = assert.fail(), second = assert.fail(), third = assert.fail()] = backups;
  /** Options whose store runs `interfere` once, before it downloads the object `name`. */
  const interfering = (name: string, interfere: () => unknown) => {
    let isDone = false;
    const store: BackupStore = {
      ...database.store,
      get: async function* (wanted) {
        if (wanted === name && !isDone) {
          isDone = true;
          await interfere();
        }
        yield* database.store.get(wanted);
      },
    };
    const path = join(temporaryDirectory(t), 'restored.sqlite');
    return { store, identities: [], path, effects, startSqlite, onProgress: () => undefined };
  };
  const expire = () => database.take({ intervalMs: dayMs, keep: { count: 1, periodMs: 1 } });
  const catalog = await readCatalog(database.store);
  return { database, catalog, first, second, third, segments, interfering, expire };
};

const describe = async (results: ReturnType<typeof verifyStore>): Promise<string[]> => {
  const lines: string[] = [];
  for await (const one of results) lines.push(one instanceof CodedError ? one.message : one.name);
  return lines;
};

test('verify succeeds for what is left when retention deletes the oldest backup', async (t) => {
  const { catalog, first, second, third, interfering, expire } = await withThreeBackups(t);
  const results = await describe(verifyStore(catalog, {}, interfering(first.name, expire)));
  assert.deepEqual(results, [second.name, third.name]);
});

test('verify reports a segment that is deleted meanwhile', async (t) => {
  const { catalog, first, second, third, segments, interfering } = await withThreeBackups(t);
  const options = interfering(first.name, () => rmSync(segments[1] ?? ''));
  const lost = first.index + 1;
  assert.deepEqual(await describe(verifyStore(catalog, {}, options)), [
    ...[first.name, second.name, third.name],
    `entries ${lost} to ${lost} of timeline 1 are missing from the store`,
  ]);
});

test('a restore that loses its backup takes another, or says why it cannot', async (t) => {
  const { database, catalog, first, second, third, interfering, expire } =
    await withThreeBackups(t);
  await assert.rejects(
    restoreTarget(catalog, { before: first.index + 1 }, interfering(first.name, expire)),
    refusal('not_found', /deleted during the restore/),
  );
  const options = interfering(third.name, () => database.store.remove(third.name));
  const { name, digest } = await restoreTarget(catalog, {}, options);
  assert.deepEqual([name, digest], [second.name, database.contentHash()]);
});

test('another value in a backup is found, by the digest of its file or by its rows', async (t) => {
  const database = new ArchivedDatabase(t, oneTable);
  const { store, storePath } = database;
  database.write(["CREATE TABLE birds AS SELECT 'red ' || 'kite' AS name"]);
  const { name } = await database.backUp({ compress: false });
  const file = readFileSync(join(storePath, name));
  file.write('red mite', file.indexOf('red kite'));
  writeFileSync(join(storePath, name), file);
  const manifest = { ...(await readManifest(store, name)), sha256: hash('sha256', file) };
  const storeManifest = (databaseSha256: string | undefined): void =>
    writeFileSync(
      join(storePath, manifestNameOf(name)),
      JSON.stringify({ ...manifest, databaseSha256 }),
    );
  const path = join(temporaryDirectory(t), 'restored.sqlite');
  const options = { store, identities: [], path, effects, startSqlite, onProgress: () => {} };
  const catalog = await readCatalog(store);
  const restore = () => runPlanned(catalog, {}, options, restoreUnhashed);

  storeManifest(manifest.databaseSha256);
  await assert.rejects(restore(), refusal('backup_invalid', /digest of the file differs/));
  // As before 1.6.
  storeManifest(undefined);
  await assert.rejects(restore(), refusal('backup_invalid', /content hash differs/));
  storeManifest(manifest.sha256);
  assert.match(String(await describe(verifyStore(catalog, {}, options))), /content hash differs/);
});

test('a manifest alone is no backup, and an empty store is an error', async (t) => {
  const { database, first, second } = await withThreeBackups(t);
  const { store, storePath, storeFile } = database;
  await store.remove(first.name);
  assert.equal(rangesOf(await readCatalog(store))[0]?.firstIndex, second.index);
  const verified = await stockade(['backups', 'verify', '--store', storeFile]);
  assert.equal(verified.code, 1);
  assert.ok(verified.stderr.includes(`the backup ${first.name} is missing`), verified.stderr);

  for (const name of readdirSync(storePath)) await store.remove(name);
  const listed = await stockade(['backups', '--store', storeFile]);
  assert.deepEqual([listed.code, listed.stdout], [1, '']);
  assert.match(listed.stderr, /holds nothing that can be restored/);
});
