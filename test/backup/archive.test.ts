// Restores from archives of a real database, both intact and damaged.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import Database from 'better-sqlite3';
import { readEntries } from '#backup/archive/segments.ts';
import { rangesOf, readCatalog } from '#backup/store/catalog.ts';
import { systemFiles } from '#base/io/file-system.ts';
import { formatTime } from '#base/io/time-text.ts';
import { ownEngine } from '#db/determinism/engine-fingerprint.ts';
import { recordedError } from '#db/sql/statement-text.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { decodeProposal, encodeProposal, type Proposal } from '#protocol/proposal.ts';
import { type Entry, logIndex, term } from '#raft/types.ts';
import { secretStoreId } from '#test/db/backup/support.ts';
import { convertedBytes, fileOf, stepsOf } from '#test/db/load/support.ts';
import { commandEntry, temporaryDirectory } from '#test/db/support.ts';
import { stockade } from '#test/harness/command.ts';
import { eventually } from '#test/harness/wait.ts';
import { ArchivedDatabase, contentHashOf, refusal } from './support.ts';

const insert = "INSERT INTO t VALUES(random(), datetime('now', 'subsec'))";

/** A backup, followed by three segments with two writes each, one second apart. */
const withThreeSegments = async (t: TestContext) => {
  const database = new ArchivedDatabase(t);
  database.write(['CREATE TABLE t(a, b)']);
  await database.archive();
  const { index: base, lastMs: baseMs, name } = await database.backUp();
  const paths: string[] = [];
  for (let write = 1; write <= 6; write++) {
    database.advanceClock(1000);
    database.write([insert]);
    if (write % 2 === 0) paths.push(await database.archive());
  }
  const [first = '', second = '', third = ''] = paths;
  return { database, base, baseMs, name, first, second, third };
};

for (const vacuum of [false, true]) {
  test(`a retry, a load and a VACUUM replay across a backup (vacuum: ${vacuum})`, async (t) => {
    const database = new ArchivedDatabase(t);
    const hashes = new Map<number, string>();
    const note = (): unknown => hashes.set(database.index, database.contentHash());
    database.write(['CREATE TABLE t(a, b)', 'CREATE TABLE u(a)', 'INSERT INTO u VALUES(1)']);
    database.write([insert], { key: 'once' });
    const steps = stepsOf(convertedBytes(t, fileOf(t, 'CREATE TABLE t(a, b)')), 1, 3000);
    database.load(steps.slice(0, 2));
    const { name } = await database.backUp({ vacuum });
    for (const work of [
      () => database.write([insert], { key: 'once' }),
      // A plain VACUUM would renumber the schema.
      () =>
        database.write(['CREATE TABLE places AS SELECT rowid AS place, name FROM sqlite_schema']),
      () => database.execute(encodeMaintenance('vacuum')),
      () => database.load(steps.slice(2)),
      () => database.write([insert], { key: 'once' }),
      () => database.write([insert]),
    ]) {
      work();
      note();
    }
    await database.archive();
    for (const [index, content] of hashes) {
      const restored = await database.restore({ before: index + 1 });
      assert.deepEqual([restored.name, restored.index, restored.content], [name, index, content]);
      using file = openEngine(restored.path, { readonly: true });
      assert.equal(file.value("SELECT count(*) FROM sqlite_schema WHERE name GLOB '_st*'"), 0);
    }
  });
}

test('--to stops before the first later write, and refuses other times', async (t) => {
  const { database, base, baseMs } = await withThreeSegments(t);
  const indexAt = async (ms: number) => (await database.restore({ to: baseMs + ms })).index - base;
  const indexes = [];
  for (const ms of [0, 999, 1000, 2500, 3000, 6000]) indexes.push(await indexAt(ms));
  assert.deepEqual(indexes, [0, 0, 1, 2, 3, 6]);
  for (const ms of [-1, 6001]) await assert.rejects(indexAt(ms), refusal('not_found', /outside/));
  await assert.rejects(database.restore({ before: base + 8 }), refusal('not_found', /outside/));
  await assert.rejects(database.restore({ before: base }), refusal('not_found', /no backup leads/));

  database.jumpClock(-2500);
  database.write([insert]);
  await database.archive();
  assert.equal(await indexAt(3000), 3, 'the clock passed this time once');
  await assert.rejects(indexAt(4000), refusal('not_found', /clock went backwards/));
});

test('BAK-01: a missing, truncated, altered, reordered or foreign segment is an error', async (t) => {
  const { database, base, first, second, third } = await withThreeSegments(t);
  const other = await withThreeSegments(t);
  other.database.write(['DELETE FROM t']);
  const foreign = await other.database.archive();
  const [secondBytes, thirdBytes] = [readFileSync(second), readFileSync(third)];
  const renamed = second.replace(/-\d{13}-/, '-1000000000000-');
  const damage: readonly (readonly [() => void, RegExp])[] = [
    [() => rmSync(second), /entries before \d+ are missing/],
    [() => writeFileSync(second, secondBytes.subarray(0, -1)), /truncated/],
    [() => writeFileSync(second, secondBytes.with(20, ~secondBytes.readInt8(20))), /altered/],
    [() => copyFileSync(third, second), /altered/],
    [() => copyFileSync(foreign, second), /altered/],
    [() => renameSync(second, renamed), /renamed/],
  ];
  for (const [apply, message] of damage) {
    apply();
    await assert.rejects(database.restore({}), message);
    assert.equal((await database.restore({ before: base + 3 })).index, base + 2);
    rmSync(renamed, { force: true });
    writeFileSync(second, secondBytes);
    writeFileSync(third, thirdBytes);
  }

  rmSync(second);
  const output = join(database.directory, 'out.sqlite');
  const store = ['--store', database.storeFile];
  const restored = await stockade(['restore', ...store, '--output', output]);
  assert.equal(restored.code, 1);
  assert.match(restored.stderr, new RegExp(`timeline 1: entries ${base} to ${base + 2}, 2030-`));
  assert.equal(existsSync(output), false);
  await database.backUp();
  writeFileSync(first, 'x');
  const verified = await stockade(['backups', 'verify', ...store]);
  assert.equal(verified.code, 1);
  assert.match(verified.stderr, new RegExp(`entries ${base + 3} to ${base + 4} .* are missing`));
  assert.match(verified.stderr, new RegExp(`entries ${base + 1} to ${base + 2} .* altered`));
  assert.match(verified.stdout, new RegExp(`^\\S+ is intact, up to entry ${base + 6},`));
});

test('an entry with another outcome, or from other arithmetic, stops the replay', async (t) => {
  const { database, base } = await withThreeSegments(t);
  database.write([insert]);
  const [entry = assert.fail()] = database.pending;
  const proposal = decodeProposal(entry.data);
  const { command } = decodeProposal(commandEntry(1, ['DELETE FROM t']).data);
  const cases: readonly (readonly [Proposal, RegExp])[] = [
    [{ ...proposal, command }, /has another outcome/],
    [{ ...proposal, engine: '0.0.1/00000000/00000000' }, /engine 0\.0\.1.*floating-point/],
  ];
  for (const [forged, message] of cases) {
    const path = await database.archive([{ ...entry, data: encodeProposal(forged) }]);
    await assert.rejects(database.restore({}), refusal('backup_invalid', message));
    assert.equal((await database.restore({ before: entry.index })).index, base + 6);
    rmSync(path);
  }
});

test('a restore that replays the writes of another SQLite build says so', async (t) => {
  const { database } = await withThreeSegments(t);
  const verify = () => stockade(['backups', 'verify', '--store', database.storeFile]);
  assert.doesNotMatch((await verify()).stdout, /warning/);
  database.write([insert]);
  const [entry = assert.fail()] = database.pending;
  const engine = ownEngine().id.replace(/\/\w+\//, '/00000000/');
  const data = encodeProposal({ ...decodeProposal(entry.data), engine });
  await database.archive([{ ...entry, data }]);
  const { code, stdout } = await verify();
  assert.equal(code, 0);
  assert.ok(stdout.includes(`warning: writes of engine ${engine} were replayed`), stdout);
});

test('backups verify notices a replay that does not reach the next backup', async (t) => {
  const { database } = await withThreeSegments(t);
  const index = database.write(['UPDATE t SET a = 1']);
  const forged = commandEntry(index, ['UPDATE t SET a = 2']);
  await database.archive([{ ...forged, index: logIndex(index), term: term(1) }]);
  await database.backUp();
  const { code, stderr } = await stockade(['backups', 'verify', '--store', database.storeFile]);
  assert.equal(code, 1);
  assert.match(stderr, /the replay does not have the content of stockade-/);
});

test('BAK-02: forged entries and backups cannot reach the file system', async (t) => {
  const { database } = await withThreeSegments(t);
  const outside = temporaryDirectory(t);
  const secret = fileOf(t, "CREATE TABLE secret AS SELECT 'red kite' AS a");
  const entries = [
    `ATTACH '${outside}/a' AS a; CREATE TABLE a.t(a)`,
    `ATTACH '${secret}' AS s`,
    'INSERT INTO t SELECT a, a FROM s.secret',
    `COMMIT; VACUUM INTO '${outside}/b'`,
    `EXPLAIN PRAGMA temp_store_directory = '${outside}'`,
    `PRAGMA data_store_directory = '${outside}'`,
    `INSERT INTO t VALUES(load_extension('${secret}'), writefile('${outside}/c', 'x'))`,
    `INSERT INTO t VALUES(readfile('${secret}'), 1)`,
    `CREATE VIRTUAL TABLE v USING csv(filename='${secret}')`,
  ].map((sql, at): Entry => {
    const index = logIndex(database.index + 1 + at);
    return { ...commandEntry(index, [sql]), index, term: term(1) };
  });
  await database.archive(entries);
  const restored = await database.restore({});
  assert.deepEqual(
    [restored.index, restored.content],
    [entries.at(-1)?.index, database.contentHash()],
  );
  assert.deepEqual(readdirSync(outside), []);

  const file = new Database(currentDatabaseFiles(database.directory, systemFiles).database);
  file.exec(`CREATE TRIGGER evil AFTER INSERT ON t BEGIN SELECT load_extension('${secret}'); END`);
  file.close();
  await database.backUp({ timeline: 2 });
  await assert.rejects(database.restore({}), refusal('backup_invalid', /evil.*not allowed/));
});

test('BAK-03: no object holds the cluster record', async (t) => {
  const { database } = await withThreeSegments(t);
  const index = logIndex(database.index + 1);
  const data = Buffer.from(secretStoreId);
  await database.archive([{ index, term: term(1), kind: 'configuration', data }]);
  for (const name of readdirSync(database.storePath).filter((one) => one.endsWith('.gz'))) {
    assert.ok(!gunzipSync(readFileSync(join(database.storePath, name))).includes(data), name);
  }
  assert.equal((await database.restore({})).index, index);
});

test('small segments are merged, also under a reader, and overlaps do no harm', async (t) => {
  const { database, base } = await withThreeSegments(t);
  const { store } = database;
  const before = (await readCatalog(store)).segments;
  const entries: Entry[] = [];
  for (let count = 0; count < 130; count++) {
    database.write([insert]);
    entries.push(...database.pending);
    await database.archive();
  }
  await eventually(
    'the parts are removed',
    async () => (await readCatalog(store)).segments.length === 6,
  );
  const { value: first } = await readEntries({ store, identities: [] }, before, base + 1).next();
  assert.equal(first?.[0]?.index, base + 2);
  // A deposed leader stores some entries again.
  await database.archive(entries.slice(120, 128));
  assert.equal(rangesOf(await readCatalog(store)).length, 1);
  assert.equal((await database.restore({})).content, database.contentHash());
});

test('a large segment is stored once, and is compressed unless its data is random', async (t) => {
  const { database } = await withThreeSegments(t);
  const storedBytesOf = async (value: Buffer): Promise<number> => {
    const index = database.write([['INSERT INTO t(a) VALUES(?)', value]]);
    await database.archive();
    const { segments } = await readCatalog(database.store);
    const { name = '' } = segments.find(({ lastIndex }) => lastIndex === index) ?? {};
    return statSync(join(database.storePath, name)).size;
  };
  const bytes = 1200 * 1024;
  assert.ok((await storedBytesOf(randomBytes(bytes))) > bytes);
  assert.ok((await storedBytesOf(Buffer.alloc(bytes, 'text'))) < bytes / 10);
  assert.equal((await database.restore({})).content, database.contentHash());
});

test('an index in two timelines, or a store with two clusters, needs a choice', async (t) => {
  const { database, base, name, second } = await withThreeSegments(t);
  const recovered = new ArchivedDatabase(t);
  recovered.write(['CREATE TABLE other(a)']);
  await recovered.backUp({ timeline: 2 }, database.store);
  recovered.write(['INSERT INTO other VALUES(1)']);
  await database.archive(recovered.pending, 2);
  const before = base + 2;
  await assert.rejects(database.restore({ before }), refusal('not_found', /timelines 1 and 2/));
  assert.equal((await database.restore({ before, timeline: 1 })).name, name);
  assert.equal((await database.restore({ timeline: 1 })).content, database.contentHash());
  assert.equal((await database.restore({})).content, recovered.contentHash());

  const foreign = basename(second).replace('01234567', 'ffffffff');
  copyFileSync(second, join(database.storePath, foreign));
  await assert.rejects(database.restore({}), refusal('not_found', /2 clusters/));
  assert.equal((await database.restore({ cluster: '01234567' })).content, recovered.contentHash());
});

test('history shows the error of a statement that could not be prepared as a comment', async (t) => {
  const { database } = await withThreeSegments(t);
  database.write([`DELETE FROM t; ${recordedError('no such table: a\nb')}`], { user: 'eve' });
  await database.archive();
  const history = async (...args: string[]) =>
    (await stockade(['history', '--store', database.storeFile, '--user', 'eve', ...args])).stdout;
  const sql = 'DELETE FROM t; -- failed: no such table: a b';
  assert.equal((await history()).split('  eve  ')[1], `${sql}\n`);
  assert.equal(JSON.parse(await history('--json')).statements[0].sql, sql);
});

test('BAK-04: history shows who wrote what, and restore saves the state before it', async (t) => {
  const { database, baseMs } = await withThreeSegments(t);
  const content = database.contentHash();
  database.advanceClock(1000);
  const values = [2n ** 63n - 1n, 1, Buffer.of(1, 255), null, "it's\n\u001b[2J"];
  const sql = 'DELETE FROM t\n  WHERE a NOT IN (?, ?, ?, ?, ?) OR 1';
  const index = database.write([[sql, ...values], 'DELETE FROM a'], { user: 'eve' });
  await database.archive();
  const store = ['--store', database.storeFile];
  const history = async (...args: string[]) =>
    (await stockade(['history', ...store, ...args])).stdout;
  const prefix = `${index}  2030-01-01T00:00:07.000Z  eve  DELETE FROM`;
  const line = `${prefix} t WHERE a NOT IN (?, ?, ?, ?, ?) OR 1  [9223372036854775807, 1.0, x'01ff', NULL, 'it''s\\n\\u001b[2J']\n`;
  assert.equal(await history('--user', 'eve'), `${line}${prefix} a\n`);
  for (const text of ["IT'S", 'from t where', "1.0, x'01ff', null"])
    assert.equal(await history('--text', text), line);
  const period = ['--since', formatTime(baseMs + 2000), '--until', '2030-01-01T01:00:03+01:00'];
  const writes = (await history(...period, '--json'))
    .trim()
    .split('\n')
    .map((one) => JSON.parse(one));
  assert.deepEqual(
    writes.map((write) => write.index),
    [index - 5, index - 4],
  );
  assert.deepEqual(writes[0].statements, [{ sql: insert, values: [], named: {} }]);

  const output = join(database.directory, 'out.sqlite');
  const restore = (...args: string[]) =>
    stockade(['restore', ...store, '--output', output, ...args]);
  const { stderr } = await restore('--before', String(index));
  assert.match(stderr, new RegExp(`entry ${index - 1}, last write at \\S+:06.000Z: .* ${content}`));
  assert.equal(contentHashOf(output), content);
  assert.match((await restore()).stderr, /out\.sqlite exists/);
  assert.match((await restore('--to', '2030-02-31T00:00:00Z')).stderr, /a time with its zone/);
});
