// Scheduled backups of a real database into real stores, with a simulated clock.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { fetchBackup, fetchChunks } from '#backup/fetch-backup.ts';
import {
  type BackupProgress,
  type BackupResult,
  type BackupTask,
  takeBackup,
} from '#backup/scheduled/take-backup.ts';
import type { BackupStore } from '#backup/store/backup-store.ts';
import {
  completeBackups,
  expiredObjects,
  manifestNameOf,
  parseBackupName,
  readManifest,
} from '#backup/store/catalog.ts';
import { openDirectoryStore } from '#backup/store/directory-store.ts';
import { openStore, readStoreSettings } from '#backup/store/open-store.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { CodedError } from '#errors.ts';
import { systemFiles } from '#io/file-system.ts';
import { S3Server } from '#test/backup/store/s3-server.ts';
import { writerWithEverything } from '#test/db/backup/support.ts';
import { effects, executeJson, temporaryDirectory } from '#test/db/support.ts';

const cluster = '0123456789abcdef0123456789abcdef';
const dayMs = 24 * 3_600_000;
const wholeSecond = (ms: number): number => Math.floor(ms / 1000) * 1000;

const createTask = (directory: string, overrides: Partial<BackupTask> = {}): BackupTask => ({
  directory,
  cluster,
  node: 'n1',
  version: '0',
  compress: true,
  vacuum: false,
  readBack: true,
  intervalMs: 1,
  keep: { count: 0, ageMs: undefined },
  ...overrides,
});

interface Fixture {
  readonly directory: string;
  readonly writer: ReturnType<typeof writerWithEverything>;
  readonly take: (
    store: BackupStore,
    overrides?: Partial<BackupTask>,
    onProgress?: (progress: BackupProgress) => void,
  ) => Promise<BackupResult>;
  /** Lets time pass. */
  readonly advanceClock: (ms: number) => void;
  /** Moves only the wall clock. */
  readonly jumpClock: (ms: number) => void;
}

const setUp = (t: TestContext): Fixture => {
  const directory = temporaryDirectory(t);
  let nowMs = effects.clock.wallMs();
  let errorMs = 0;
  const clock = { ...effects.clock, wallMs: () => nowMs + errorMs, monotonicMs: () => nowMs };
  const writer = writerWithEverything(t, directory, { clock });
  return {
    directory,
    writer,
    take: (store, overrides = {}, onProgress = () => undefined) =>
      takeBackup(createTask(directory, overrides), store, { ...effects, clock }, onProgress),
    advanceClock: (ms) => {
      nowMs += ms;
    },
    jumpClock: (ms) => {
      errorMs += ms;
    },
  };
};

const assertStored = (result: BackupResult): Extract<BackupResult, { kind: 'stored' }> => {
  assert.ok(result.kind === 'stored', JSON.stringify(result));
  return result;
};

/** The hash of user data only. Replicas also compare ANALYZE statistics. */
const contentHashOf = (directory: string): string => {
  const { database } = currentDatabaseFiles(directory, systemFiles);
  const engine = openEngine(database, { readonly: true, busyTimeoutMs: 0 });
  try {
    return hashContent(engine, false).digest;
  } finally {
    engine.close();
  }
};

const refusal = (code: string, pattern: RegExp) => (error: unknown) => {
  assert.ok(error instanceof CodedError, String(error));
  assert.equal(error.code, code, error.message);
  assert.match(error.message, pattern);
  return true;
};

test('a backup matches its manifest, and unchanged data is not stored again', async (t) => {
  const { directory, writer, take, advanceClock } = setUp(t);
  const storePath = temporaryDirectory(t);
  const store = openDirectoryStore(storePath, systemFiles);
  const phases: string[] = [];
  const first = assertStored(await take(store, {}, ({ phase }) => phases.push(phase)));
  assert.deepEqual(
    [...new Set(phases)],
    ['checking', 'copying', 'sending', 'verifying', 'pruning'],
  );
  assert.equal(first.content, contentHashOf(directory));
  assert.deepEqual(readdirSync(join(directory, 'backups')), []);
  assert.deepEqual(parseBackupName(first.name), {
    createdMs: first.lastMs,
    cluster: cluster.slice(0, 8),
    index: writer.state.appliedIndex,
    compressed: true,
  });
  const path = join(temporaryDirectory(t), 'x.sqlite');
  const fetched = await fetchBackup(store, undefined, path, systemFiles);
  assert.equal(fetched.name, first.name);
  assert.equal(fetched.digest, first.content);
  assert.equal(fetched.bytes, first.databaseBytes);
  assert.deepEqual(readFileSync(path), gunzipSync(readFileSync(join(storePath, first.name))));

  assert.equal(
    (await take(store, { intervalMs: dayMs })).kind,
    'early',
    'the time of the last backup comes from the store',
  );
  advanceClock(2000);
  assert.equal((await take(store)).kind, 'unchanged', 'no new entries');
  executeJson(writer, ['CREATE TABLE once(a)']);
  executeJson(writer, ['DROP TABLE once']);
  assert.equal((await take(store)).kind, 'unchanged', 'new entries, but the same content');
  executeJson(writer, ['CREATE TABLE more(a)', 'INSERT INTO more VALUES(1)']);
  const second = assertStored(
    await take(store, { vacuum: true, compress: false, readBack: false }),
  );
  assert.notEqual(second.content, first.content);
  assert.equal(second.content, contentHashOf(directory));
  assert.match(second.name, /\.sqlite$/);
  assert.equal((await readManifest(store, second.name)).content, second.content);
  await assert.rejects(
    fetchChunks(
      store.get(second.name),
      await readManifest(store, first.name),
      `${path}.other`,
      systemFiles,
    ),
    refusal('backup_invalid', /longer|digest|bytes/),
  );
});

test('retention by count and age keeps the newest backup and those of other clusters', async (t) => {
  const { writer, take, advanceClock } = setUp(t);
  const storePath = temporaryDirectory(t);
  const store = openDirectoryStore(storePath, systemFiles);
  const foreign = 'stockade-20200101T000000Z-ffffffff-7.sqlite.gz';
  const unfinished = `stockade-20200101T000000Z-${cluster.slice(0, 8)}-7.sqlite.gz`;
  for (const name of [foreign, `${foreign}.json`, 'notes.txt', unfinished]) {
    writeFileSync(join(storePath, name), 'x');
  }
  const names: string[] = [];
  for (let at = 0; at < 4; at++) {
    executeJson(writer, [`CREATE TABLE t${at}(a)`]);
    names.push(assertStored(await take(store, { keep: { count: 2, ageMs: undefined } })).name);
    advanceClock(dayMs);
  }
  const expectedFiles = (...backups: readonly string[]): readonly string[] =>
    [
      foreign,
      `${foreign}.json`,
      'notes.txt',
      ...backups.flatMap((name) => [name, `${name}.json`]),
    ].sort();
  assert.deepEqual(readdirSync(storePath).sort(), expectedFiles(...names.slice(2)));
  advanceClock(30 * dayMs);
  executeJson(writer, ['CREATE TABLE late(a)']);
  const last = assertStored(await take(store, { keep: { count: 0, ageMs: dayMs } }));
  assert.equal(last.removed, 4);
  assert.deepEqual(readdirSync(storePath).sort(), expectedFiles(last.name));
  const expiredAt = (ms: number) => expiredObjects(store, cluster, { count: 1, ageMs: 1 }, ms);
  assert.deepEqual(await expiredAt(Date.now() + 999 * dayMs), [], 'the newest is kept at any age');
  writeFileSync(join(storePath, unfinished), '');
  assert.deepEqual(await expiredAt(Date.now()), [unfinished]);
});

test('a backup corrupted by the store gets no manifest and is removed', async (t) => {
  const { take } = setUp(t);
  const storePath = temporaryDirectory(t);
  const plain = openDirectoryStore(storePath, systemFiles);
  const damaging: BackupStore = {
    ...plain,
    put: async (name, file, onSent) => {
      await plain.put(name, file, onSent);
      const bytes = readFileSync(join(storePath, name));
      bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1);
      writeFileSync(join(storePath, name), bytes);
    },
  };
  await assert.rejects(take(damaging), (error) => error instanceof CodedError);
  assert.deepEqual(readdirSync(storePath), []);
});

test('a corrupt, truncated, oversized, mismatching or non-database backup is refused', async (t) => {
  const { take, directory } = setUp(t);
  const storePath = temporaryDirectory(t);
  const store = openDirectoryStore(storePath, systemFiles);
  const { name } = assertStored(await take(store));
  const manifest = await readManifest(store, name);
  const good = readFileSync(join(storePath, name));
  const path = join(directory, 'fetched.sqlite');
  const fetchBytes = (bytes: Buffer, overrides: object | undefined) => {
    const chunks = async function* () {
      for (let at = 0; at < bytes.length; at += 1000) yield bytes.subarray(at, at + 1000);
    };
    const testManifest = overrides === undefined ? undefined : { ...manifest, ...overrides };
    return fetchChunks(chunks(), testManifest, path, systemFiles);
  };
  assert.equal((await fetchBytes(good, {})).digest, manifest.content);
  rmSync(path);
  const damaged = Buffer.from(good);
  damaged.writeUInt8(damaged.readUInt8(3000) ^ 8, 3000);
  const cases: readonly (readonly [Buffer, object | undefined, RegExp])[] = [
    [damaged, {}, /uncompress|digest|valid database/],
    [good.subarray(0, 2000), {}, /uncompress|bytes/],
    [Buffer.concat([good, good]), {}, /longer/],
    [good, { databaseBytes: manifest.databaseBytes - 1 }, /larger database/],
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
  const { take, writer, directory, advanceClock } = setUp(t);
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
  const { name, content } = assertStored(await take(store));
  assert.deepEqual([...server.objects.keys()].sort(), [`a/b/${name}`, `a/b/${name}.json`]);
  assert.equal(content, contentHashOf(directory));
  executeJson(writer, ['CREATE TABLE other(a)']);
  advanceClock(2000);
  server.fault = ({ method, url }) =>
    method === 'PUT' && url.includes('.json') ? { status: 403, code: 'AccessDenied' } : undefined;
  await assert.rejects(take(store), refusal('store_failed', /AccessDenied/));
  assert.deepEqual([...server.objects.keys()].sort(), [`a/b/${name}`, `a/b/${name}.json`]);
  server.fault = ({ method }) =>
    method === 'DELETE' ? { status: 403, code: 'AccessDenied' } : undefined;
  const result = assertStored(await take(store, { keep: { count: 1, ageMs: undefined } }));
  assert.match(result.pruneError, /AccessDenied/, 'the backup still succeeds');
  assert.equal(completeBackups(await store.list()).length, 2);
});

test('a malformed manifest is refused', async (t) => {
  const { take } = setUp(t);
  const storePath = temporaryDirectory(t);
  const store = openDirectoryStore(storePath, systemFiles);
  const { name } = assertStored(await take(store));
  const path = join(storePath, manifestNameOf(name));
  const good = JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>;
  const cases = [
    '{',
    '1',
    { ...good, format: 2 },
    { ...good, bytes: -1 },
    { ...good, sha256: 'x' },
    { ...good, cluster: 1 },
    { ...good, compressed: 1 },
    'x'.repeat(100_000),
  ];
  for (const content of cases) {
    writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
    await assert.rejects(readManifest(store, name), refusal('backup_invalid', /manifest of/));
  }
  assert.ok(wholeSecond(Number(good['createdMs'])) === good['createdMs']);
});

for (const [direction, jumpMs] of [
  ['forwards', 400 * dayMs],
  ['backwards', -400 * dayMs],
] as const) {
  test(`a clock that jumps ${direction} and is corrected expires no backup early`, async (t) => {
    const { writer, take, advanceClock, jumpClock } = setUp(t);
    const store = openDirectoryStore(temporaryDirectory(t), systemFiles);
    const names: string[] = [];
    for (const [day, errorMs] of [0, 0, jumpMs, 0, -jumpMs, 0, 0].entries()) {
      advanceClock(dayMs);
      jumpClock(errorMs);
      executeJson(writer, [`CREATE TABLE t${day}(a)`]);
      names.push(assertStored(await take(store, { keep: { count: 3, ageMs: 7 * dayMs } })).name);
      const stored = completeBackups(await store.list()).map(({ name }) => name);
      assert.deepEqual(stored.sort(), names.slice(-3).sort(), `day ${day}`);
      const path = join(temporaryDirectory(t), 'newest.sqlite');
      assert.equal((await fetchBackup(store, undefined, path, systemFiles)).name, names.at(-1));
    }
  });
}
