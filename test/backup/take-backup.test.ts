// Scheduled backups of a real database into real stores, with a simulated clock.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { fetchChunks } from '#backup/fetch-backup.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import { readCatalog } from '#backup/store/catalog.ts';
import { backupFrom, manifestNameOf, readManifest } from '#backup/store/object-names.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { CodedError } from '#base/errors.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { writeVerifiedCopy } from '#db/backup/verified-copy.ts';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { convertedBytes, fileOf, stepsOf } from '#test/db/load/support.ts';
import { effects } from '#test/db/support.ts';
import { ArchivedDatabase, cluster, dayMs, refusal, startSqlite } from './support.ts';

test('a backup matches its manifest, and unchanged data is not stored again', async (t) => {
  const database = new ArchivedDatabase(t);
  const { directory, store, storePath } = database;
  const phases: string[] = [];
  const first = await database.backUp({}, store, ({ phase }) => phases.push(phase));
  assert.deepEqual(
    [...new Set(phases)],
    ['checking', 'copying', 'sending', 'verifying', 'pruning'],
  );
  assert.equal(first.content, database.contentHash());
  assert.deepEqual(readdirSync(join(directory, 'backups')), []);
  assert.deepEqual(backupFrom(first.name), {
    name: first.name,
    createdMs: first.lastMs,
    cluster: cluster.slice(0, 8),
    timeline: 1,
    index: database.index,
  });
  assert.equal(gunzipSync(readFileSync(join(storePath, first.name))).length, first.databaseBytes);
  const restored = await database.restore({});
  assert.deepEqual([restored.name, restored.content], [first.name, first.content]);

  database.advanceClock(2000);
  assert.equal((await database.take()).result.kind, 'unchanged', 'no new entries');
  database.write(['CREATE TABLE more(a)', 'INSERT INTO more VALUES(1)']);
  assert.equal(
    (await database.take({ intervalMs: dayMs })).result.kind,
    'early',
    'the time of the last backup comes from the store',
  );
  const second = await database.backUp({ vacuum: true, compress: false, readBack: false });
  assert.notEqual(second.content, first.content);
  assert.equal(second.content, database.contentHash());
  assert.match(second.name, /\.sqlite$/);
  assert.equal((await readManifest(store, second.name)).content, second.content);
  await using job = startSqlite({ directory: join(directory, 'other') });
  await assert.rejects(
    fetchChunks(store.get(second.name), await readManifest(store, first.name), job, systemFiles),
    refusal('backup_invalid', /longer|digest|bytes/),
  );
});

test('a load, a new timeline, another engine or a damaged manifest forces a backup', async (t) => {
  const database = new ArchivedDatabase(t);
  const notDue = { intervalMs: dayMs };
  const force = async (overrides = {}): Promise<string> => {
    database.advanceClock(1);
    const { name } = await database.backUp({ ...notDue, ...overrides });
    assert.equal((await database.take({ ...notDue, ...overrides })).result.kind, 'early');
    return join(database.storePath, manifestNameOf(name));
  };
  await force();
  database.load(stepsOf(convertedBytes(t, fileOf(t, 'CREATE TABLE loaded(a)'))));
  const path = await force();
  writeFileSync(path, readFileSync(path, 'utf8').replace(/"engine": "/, '$&0.0.1/'));
  writeFileSync(await force(), '{');
  await force();
  await force({ timeline: 2 });
});

test('retention keeps what its period needs, the newest backups and other objects', async (t) => {
  const database = new ArchivedDatabase(t);
  const { store, storePath } = database;
  const foreign = 'stockade-20200101T000000.000Z-ffffffff-1-7.sqlite.gz';
  const unfinished = foreign.replace('ffffffff', cluster.slice(0, 8));
  const others = [foreign, `${foreign}.json`, 'notes.txt'];
  for (const name of [...others, unfinished]) writeFileSync(join(storePath, name), 'x');
  const days: { readonly name: string; readonly index: number }[] = [];
  const passDay = async (count: number): Promise<void> => {
    database.advanceClock(dayMs);
    database.write([`CREATE TABLE t${days.length}(a)`]);
    await database.archive();
    days.push(await database.backUp({ keep: { count, periodMs: 2.5 * dayMs } }));
  };
  const assertKept = async (backups: number, segments: number): Promise<void> => {
    const catalog = await readCatalog(store, cluster);
    const expected = days.slice(-backups).map(({ name }) => name);
    assert.deepEqual(
      catalog.backups.map(({ name }) => name),
      expected,
    );
    assert.equal(catalog.segments.length, segments);
    assert.equal(
      readdirSync(storePath).length,
      others.length + 2 * backups + segments + catalog.markers.length,
    );
  };
  for (let day = 0; day < 6; day++) await passDay(5);
  await assertKept(5, 4);
  await passDay(1);
  await assertKept(4, 4);
  const periodStartMs = database.clock.wallMs() - 2.5 * dayMs;
  const restored = await database.restore({ cluster, to: periodStartMs });
  assert.equal(restored.index, days.at(-4)?.index);

  database.advanceClock(1000 * dayMs);
  await database.take({ keep: { count: 1, periodMs: undefined } });
  await assertKept(4, 4);
  await database.take({ keep: { count: 1, periodMs: 1 } });
  await assertKept(1, 1);
});

test('a backup corrupted by the store gets no manifest and is removed', async (t) => {
  const database = new ArchivedDatabase(t);
  const { store: plain, storePath } = database;
  const damaging: BackupStore = {
    ...plain,
    put: async (name, file, onSent) => {
      await plain.put(name, file, onSent);
      const bytes = readFileSync(join(storePath, name));
      bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1);
      writeFileSync(join(storePath, name), bytes);
    },
  };
  await assert.rejects(database.take({}, damaging), (error) => error instanceof CodedError);
  assert.deepEqual(readdirSync(storePath), ['stockade-retention-01234567-0-1']);
});

test('a corrupt, truncated, oversized, mismatching or non-database backup is refused', async (t) => {
  const database = new ArchivedDatabase(t);
  const { directory, store, storePath } = database;
  const { name } = await database.backUp();
  const manifest = await readManifest(store, name);
  const good = readFileSync(join(storePath, name));
  const path = join(directory, 'fetched');
  const fetchBytes = async (bytes: Buffer, overrides: object | undefined) => {
    const chunks = async function* () {
      for (let at = 0; at < bytes.length; at += 1000) yield bytes.subarray(at, at + 1000);
    };
    const testManifest = overrides === undefined ? undefined : { ...manifest, ...overrides };
    await using job = startSqlite({ directory: path });
    return await fetchChunks(chunks(), testManifest, job, systemFiles);
  };
  assert.equal((await fetchBytes(good, {})).digest, manifest.content);
  const damaged = Buffer.from(good);
  damaged.writeUInt8(damaged.readUInt8(3000) ^ 8, 3000);
  const cases: readonly (readonly [Buffer, object | undefined, RegExp])[] = [
    [damaged, {}, /uncompress|digest|valid database/],
    [good.subarray(0, 2000), {}, /uncompress|bytes/],
    [Buffer.concat([good, good]), {}, /longer/],
    [good, { databaseBytes: manifest.databaseBytes - 1 }, /larger database/],
    [good, { databaseSha256: '0'.repeat(64) }, /digest of the file differs/],
    [good, { content: '0'.repeat(64) }, /content hash differs/],
    [Buffer.from('not a database at all'.repeat(100)), undefined, /not a valid database/],
    [Buffer.alloc(0), {}, /0 bytes/],
  ];
  for (const [bytes, overrides, pattern] of cases) {
    await assert.rejects(fetchBytes(bytes, overrides), pattern);
    assert.equal(systemFiles.status(path), undefined, 'no files remain');
  }
});

test('an S3 backup is signed and verified, and a failure leaves no objects', async (t) => {
  const database = new ArchivedDatabase(t);
  const { directory } = database;
  const server = await S3Server.start(t);
  writeFileSync(join(directory, 'ca.pem'), server.ca);
  writeFileSync(
    join(directory, 'store.json'),
    JSON.stringify(server.settings({ ca: 'ca.pem', prefix: 'a/b' })),
    { mode: 0o600 },
  );
  const settings = readStoreSettings(join(directory, 'store.json'), systemFiles);
  const store = await openStore(settings, systemFiles, new AbortController().signal);
  t.after(() => store.close());
  const { name, content } = await database.backUp({}, store);
  const objects = [name, `${name}.json`, 'stockade-retention-01234567-0-1'].map(
    (one) => `a/b/${one}`,
  );
  assert.deepEqual([...server.objects.keys()].sort(), objects);
  assert.equal(content, database.contentHash());
  database.advanceClock(2000);
  database.write(['CREATE TABLE other(a)']);
  server.fault = ({ method, url }) =>
    method === 'PUT' && url.includes('.json') ? { status: 403, code: 'AccessDenied' } : undefined;
  await assert.rejects(database.take({}, store), refusal('store_failed', /AccessDenied/));
  assert.deepEqual([...server.objects.keys()].sort(), objects);
  server.fault = ({ method }) =>
    method === 'DELETE' ? { status: 403, code: 'AccessDenied' } : undefined;
  const keep = { count: 1, periodMs: 1 };
  await database.backUp({ keep }, store);
  database.advanceClock(2000);
  database.write(['CREATE TABLE third(a)']);
  const { result, pruneError } = await database.take({ keep }, store);
  assert.match(pruneError, /AccessDenied/);
  assert.equal(result.kind, 'stored', 'the backup still succeeds');
  assert.equal((await readCatalog(store)).backups.length, 3);
});

test('a malformed manifest is refused', async (t) => {
  const database = new ArchivedDatabase(t);
  const { store, storePath } = database;
  const { name } = await database.backUp();
  const path = join(storePath, manifestNameOf(name));
  const good = JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>;
  const cases = [
    '{',
    '1',
    { ...good, format: 1 },
    { ...good, bytes: -1 },
    { ...good, sha256: 'x' },
    { ...good, cluster: 1 },
    { ...good, name: 'another' },
    'x'.repeat(100_000),
  ];
  for (const content of cases) {
    writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
    await assert.rejects(readManifest(store, name), refusal('backup_invalid', /manifest of/));
  }
});

for (const [direction, jumpMs] of [
  ['forwards', 400 * dayMs],
  ['backwards', -400 * dayMs],
] as const) {
  test(`a clock that jumps ${direction} and is corrected expires nothing early`, async (t) => {
    const database = new ArchivedDatabase(t);
    const days: { readonly name: string; readonly index: number }[] = [];
    for (const [day, errorMs] of [0, 0, jumpMs, 0, -jumpMs, 0, 0].entries()) {
      database.advanceClock(dayMs);
      database.jumpClock(errorMs);
      database.write([`CREATE TABLE t${day}(a)`]);
      await database.archive();
      days.push(await database.backUp({ keep: { count: 1, periodMs: 2.5 * dayMs } }));
      const { name, index } = days.slice(-4)[0] ?? assert.fail();
      const oldest = await database.restore({ name, before: database.index + 1 });
      assert.equal(oldest.content, database.contentHash(), `day ${day}, from entry ${index}`);
      assert.equal((await database.restore({})).name, days.at(-1)?.name);
    }
  });
}

/** Returns the queries that the source has run. `onOpen` runs before the copy is compared. */
const copyWith = async (t: TestContext, onOpen: (path: string) => void) => {
  const { directory } = new ArchivedDatabase(t, ["CREATE TABLE t AS SELECT 'original' AS a"]);
  const path = join(directory, 'copy');
  const open: typeof systemFiles.open = (name, mode) => {
    if (name.endsWith('-wal')) onOpen(path);
    return systemFiles.open(name, mode);
  };
  const source = { ...effects, dataDirectory: directory, files: { ...systemFiles, open } };
  const scans: string[] = [];
  await writeVerifiedCopy(source, path, false, (snapshot) => {
    const { prepare } = snapshot;
    Object.assign(snapshot, {
      prepare: (sql: string) => {
        scans.push(sql);
        return prepare(sql);
      },
    });
  });
  return scans;
};

const changeRow = (path: string): void =>
  writeFileSync(path, readFileSync(path, 'latin1').replace('original', 'modified'), 'latin1');

test('a copy is compared with its source by pages, and a changed row fails the backup', async (t) => {
  assert.deepEqual(await copyWith(t, () => undefined), [], 'no row of the source is read');
  await assert.rejects(copyWith(t, changeRow), refusal('backup_invalid', /content hash differs/));
});
