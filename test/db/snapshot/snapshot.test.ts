// Creating and receiving snapshots of real databases. An invalid snapshot must leave the old state
// intact and no files behind.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  linkSync,
  readFileSync,
  rmSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import Database from 'better-sqlite3';
import { systemFiles } from '#base/io/file-system.ts';
import { createSnapshot } from '#db/snapshot/create-snapshot.ts';
import { IncomingSnapshot } from '#db/snapshot/receive-snapshot.ts';
import type { SnapshotOffer } from '#db/snapshot/snapshot-file.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import {
  addReceivedGeneration,
  keepDiverged,
  planToKeepDiverged,
} from '#db/storage/generations.ts';
import { writeQuarantine } from '#db/storage/quarantine-mark.ts';
import { decodeClusterRecord } from '#protocol/cluster-record-codec.ts';
import {
  effects,
  execute,
  resultsText,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  listSnapshotFiles,
  member,
  receiveSnapshot,
  refusalOf,
  snapshotOf,
} from './support.ts';

const rows: readonly TestStatement[] = [
  'CREATE TABLE names (name TEXT)',
  ...Array.from(
    { length: 50 },
    (_, at): TestStatement => ['INSERT INTO names VALUES (?)', `name ${at}`],
  ),
  'DELETE FROM names WHERE rowid % 7 = 0',
];

const select = (directory: string, sql: string): readonly unknown[] => {
  const database = new Database(currentDatabaseFiles(directory, systemFiles).database, {
    readonly: true,
  });
  try {
    return database.prepare(sql).all();
  } finally {
    database.close();
  }
};

test('an installed snapshot has the content and rowids of its source', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  const writer = filledWriter(t, origin, rows);
  const snapshot = await snapshotOf(t, origin);
  assert.deepEqual(listSnapshotFiles(origin)['snapshots'], []);
  filledWriter(t, follower).close();
  const received = await receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot));
  assert.deepEqual(received.membership.voters, ['n1', 'n2']);
  const record = decodeClusterRecord(Buffer.from(received.clusterRecord, 'base64'));
  assert.deepEqual(record.members, [member]);
  assert.equal(received.index, writer.state.appliedIndex);

  const installed = writerIn(t, follower, { cluster, generation: received.generation });
  assert.deepEqual(installed.state, writer.state);
  const sql = 'SELECT rowid, name FROM names ORDER BY rowid';
  assert.deepEqual(select(follower, sql), select(origin, sql));
  const insert: TestStatement = "INSERT INTO names VALUES ('next')";
  assert.equal(resultsText(execute(installed, [insert])), resultsText(execute(writer, [insert])));

  assert.deepEqual(listSnapshotFiles(follower)['db'], ['00000001', 'CURRENT', received.generation]);
  installed.removeLeftovers(false);
  assert.deepEqual(listSnapshotFiles(follower), {
    snapshots: [],
    incoming: [],
    db: ['CURRENT', received.generation],
  });
});

test('a snapshot includes the idempotency keys', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  const writer = filledWriter(t, origin, rows);
  const insert: TestStatement = ['INSERT INTO names VALUES (?) RETURNING rowid', 'once'];
  execute(writer, [insert], { key: 'k' });
  const snapshot = await snapshotOf(t, origin);
  filledWriter(t, follower).close();
  const received = await receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot));
  const installed = writerIn(t, follower, { cluster, generation: received.generation });
  const [onOrigin, onFollower] = [writer, installed].map((replica) =>
    execute(replica, [insert], { key: 'k' }),
  );
  assert.equal(onOrigin?.kind, 'repeated');
  assert.deepEqual(onFollower, onOrigin);
  assert.equal(resultsText(execute(installed, [insert], { key: 'k2' })).includes('52'), true);
});

test('concurrent writes are neither blocked by a snapshot nor included in it', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = filledWriter(t, directory, [
    'CREATE TABLE bulk (id INTEGER PRIMARY KEY, data BLOB)',
  ]);
  for (let at = 0; at < 40; at++) {
    execute(writer, [['INSERT INTO bulk (data) VALUES (zeroblob(?))', 400_000]]);
  }
  const before = writer.state.appliedIndex;
  let isDone = false;
  const pendingSnapshot = snapshotOf(t, directory).finally(() => {
    isDone = true;
  });
  let concurrentWrites = 0;
  while (!isDone) {
    execute(writer, ["INSERT INTO bulk (data) VALUES ('x')"]);
    writer.maintain();
    concurrentWrites += 1;
    await new Promise(setImmediate);
  }
  const { offer } = await pendingSnapshot;
  // The first of these came before the process had begun to read.
  assert.ok(concurrentWrites > 10, `only ${concurrentWrites} writes`);
  assert.ok(offer.index >= before && offer.index < writer.state.appliedIndex, `${offer.index}`);
});

test('every kind of schema object passes snapshot validation', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, [
    "CREATE TABLE a (id INTEGER PRIMARY KEY AUTOINCREMENT, x TEXT NOT NULL DEFAULT (datetime('now')), y INT CHECK (y > 0), z GENERATED ALWAYS AS (y * 2) STORED)",
    'CREATE TABLE b (k TEXT PRIMARY KEY, v REFERENCES a (id) DEFERRABLE INITIALLY DEFERRED) WITHOUT ROWID',
    'CREATE TABLE c (s ANY) STRICT',
    'CREATE UNIQUE INDEX a_y ON a (y) WHERE y IS NOT NULL',
    'CREATE INDEX a_lower ON a (lower(x))',
    'CREATE VIEW v AS WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 9) SELECT i FROM n',
    'CREATE TRIGGER t AFTER INSERT ON a BEGIN INSERT INTO c VALUES (new.x); SELECT RAISE(IGNORE) WHERE new.y > 9; END',
    'CREATE VIRTUAL TABLE f USING fts5(body)',
    "INSERT INTO f VALUES ('hello world')",
    'CREATE VIRTUAL TABLE r USING rtree(id, x1, x2)',
    'ALTER TABLE c RENAME TO "c 2"',
    'CREATE TABLE copied AS SELECT y, x FROM a',
    'CREATE VIEW lost AS SELECT * FROM not_there_yet',
    'ANALYZE',
  ]);
  const snapshot = await snapshotOf(t, origin);
  filledWriter(t, follower).close();
  const { active } = await receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot));
  assert.deepEqual([...active].sort(), ['table f', 'table r', 'trigger t', 'view lost', 'view v']);
});

interface Corruption {
  readonly offer?: (offer: SnapshotOffer) => SnapshotOffer;
  readonly bytes?: (bytes: Buffer) => Buffer;
  /** Modifies the snapshot's database file. The digest and sizes are updated to match. */
  readonly database?: (bytes: Buffer) => Buffer;
  /** The same with SQL. */
  readonly sql?: string;
  readonly reason: RegExp;
}

const flipByte = (bytes: Buffer, at: number): Buffer => {
  const changed = Buffer.from(bytes);
  changed[at] = (changed[at] ?? 0) ^ 0x55;
  return changed;
};

const offerOf = (
  offer: SnapshotOffer,
  database: Buffer,
): { offer: SnapshotOffer; bytes: Buffer } => {
  const bytes = zstdCompressSync(database);
  const digest = createHash('sha256').update(bytes).digest('hex');
  return { offer: { ...offer, bytes: bytes.length, rawBytes: database.length, digest }, bytes };
};

const modifyWithSql = (directory: string, bytes: Buffer, sql: string): Buffer => {
  const path = join(directory, 'changed.sqlite');
  systemFiles.create(path).close();
  const file = systemFiles.open(path, 'write');
  file.write([bytes], 0);
  file.close();
  const database = new Database(path);
  database.unsafeMode(true);
  database.exec(`PRAGMA writable_schema = ON; ${sql}`);
  database.close();
  const changed = readFileSync(path);
  systemFiles.remove(path);
  return changed;
};

const corruptions: Readonly<Record<string, Corruption>> = {
  'a flipped bit': { bytes: (bytes) => flipByte(bytes, bytes.length >> 1), reason: /digest/ },
  'a byte too few': { bytes: (bytes) => bytes.subarray(1), reason: /shorter than announced/ },
  'a byte too many': {
    bytes: (bytes) => Buffer.concat([bytes, Buffer.alloc(1)]),
    reason: /longer than announced/,
  },
  'another digest': {
    offer: (offer) => ({ ...offer, digest: '0'.repeat(64) }),
    reason: /digest/,
  },
  'another index': { offer: (offer) => ({ ...offer, index: offer.index + 1 }), reason: /ends at/ },
  'another term': { offer: (offer) => ({ ...offer, term: 2 }), reason: /ends at entry/ },
  'more in it than announced (FRM-12)': {
    offer: (offer) => ({ ...offer, rawBytes: offer.rawBytes - 1 }),
    reason: /unpacks to more/,
  },
  'less in it than announced': {
    offer: (offer) => ({ ...offer, rawBytes: offer.rawBytes + 1 }),
    reason: /unpacks to less/,
  },
  'more than the disk has space for': {
    offer: (offer) => ({ ...offer, rawBytes: 2 ** 50 }),
    reason: /disk_full/,
  },
  'no zstd': {
    bytes: () => Buffer.from('hello'),
    offer: (offer) => ({
      ...offer,
      bytes: 5,
      digest: createHash('sha256').update('hello').digest('hex'),
    }),
    reason: /cannot be unpacked/,
  },
  'no database': { database: () => Buffer.alloc(8192), reason: /not a database/ },
  'a truncated database': {
    database: (bytes) => bytes.subarray(0, bytes.length - 4096),
    reason: /header says/,
  },
  'a database without its write-ahead log': {
    database: (bytes) => {
      const changed = Buffer.from(bytes);
      changed[18] = 2;
      changed[19] = 2;
      return changed;
    },
    reason: /is in WAL mode/,
  },
  'damaged pages': {
    database: (bytes) => {
      const changed = Buffer.from(bytes);
      changed.fill(0x55, 4096 + 8, 8192);
      return changed;
    },
    reason: /damaged|SQLite says/,
  },
  'the data of another cluster': {
    sql: "UPDATE _stockade_values SET value = 'x' WHERE name = 'cluster'",
    reason: /another cluster/,
  },
  'another format': {
    sql: "UPDATE _stockade_values SET value = 99 WHERE name = 'format'",
    reason: /^format_too_new: .*format version 99/,
  },
  'no configuration': {
    sql: "DELETE FROM _stockade_values WHERE name = 'configuration'",
    reason: /names no voters/,
  },
  'a view in the place of an internal table': {
    sql: 'DROP TABLE _stockade_meta; CREATE VIEW _stockade_meta AS SELECT 0, 9 AS applied_index, 1 AS applied_term',
    reason: /not a Stockade database/,
  },
  'a trigger that writes to an internal table': {
    sql: 'CREATE TRIGGER evil AFTER INSERT ON names BEGIN UPDATE _stockade_meta SET applied_index = 9; END',
    reason: /holds evil, which is not allowed/,
  },
  'a default that differs between nodes': {
    sql: 'CREATE TABLE evil (x DEFAULT (fts5_source_id()))',
    reason: /holds evil, which is not allowed/,
  },
};

const assertUnchanged = async (
  t: TestContext,
  { offer, bytes, database, sql, reason }: Corruption,
) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, rows).close();
  filledWriter(t, follower, ['CREATE TABLE own (x)']).close();
  const before = readFileSync(currentDatabaseFiles(follower, systemFiles).database);
  const snapshot = await snapshotOf(t, origin);
  let transfer = { offer: snapshot.offer, bytes: bytesOf(snapshot) };
  if (database !== undefined) {
    transfer = offerOf(transfer.offer, database(zstdDecompressSync(transfer.bytes)));
  }
  if (sql !== undefined) {
    const changed = modifyWithSql(origin, zstdDecompressSync(transfer.bytes), sql);
    transfer = offerOf(transfer.offer, changed);
  }
  const refusal = await refusalOf(
    receiveSnapshot(
      follower,
      offer?.(transfer.offer) ?? transfer.offer,
      bytes?.(transfer.bytes) ?? transfer.bytes,
    ),
  );
  assert.match(refusal, reason);
  assert.deepEqual(listSnapshotFiles(follower), {
    snapshots: [],
    incoming: [],
    db: ['00000001', 'CURRENT'],
  });
  assert.deepEqual(readFileSync(currentDatabaseFiles(follower, systemFiles).database), before);
  // A valid snapshot is still accepted.
  assert.equal(
    await refusalOf(receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot))),
    'accepted',
  );
};

for (const [description, corruptSnapshot] of Object.entries(corruptions)) {
  test(`FRM-10 a snapshot with ${description} is refused, the old state stays, nothing is left over`, (t) =>
    assertUnchanged(t, corruptSnapshot));
}

test('a schema that an earlier version allowed passes snapshot validation', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, [
    'CREATE TABLE docs(a)',
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    `CREATE TRIGGER tidy AFTER INSERT ON docs WHEN new.rowid % 1000 = 0
       BEGIN INSERT INTO ft(ft) VALUES('optimize'); END`,
    'CREATE TABLE c(a REFERENCES ft_data(id))',
  ]);
  const snapshot = await snapshotOf(t, origin);
  filledWriter(t, follower).close();
  assert.equal(
    await refusalOf(receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot))),
    'accepted',
  );
});

test('an aborted snapshot, or one that is not an ordinary file, leaves no files', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, rows).close();
  filledWriter(t, follower).close();
  const snapshot = await snapshotOf(t, origin);
  const bytes = bytesOf(snapshot);
  const options = { dataDirectory: follower, offer: snapshot.offer, cluster, files: systemFiles };
  const aborted = IncomingSnapshot.open(options);
  aborted.write(bytes.subarray(0, 100));
  aborted.clear();
  const key = join(follower, 'key');
  writeFileSync(key, 'secret');
  for (const forge of [
    (path: string) => symlinkSync(key, path),
    (path: string) => linkSync(key, path),
    (path: string) => ['', '-wal'].map((suffix) => writeFileSync(path + suffix, '')),
  ]) {
    const incoming = IncomingSnapshot.open(options);
    incoming.write(bytes);
    const { generation } = await incoming.finish();
    const path = join(follower, 'incoming', generation, 'state.sqlite');
    rmSync(path);
    forge(path);
    assert.throws(() => addReceivedGeneration(follower, generation, systemFiles), /ordinary file/);
    incoming.clear();
  }
  assert.deepEqual(listSnapshotFiles(follower), {
    snapshots: [],
    incoming: [],
    db: ['00000001', 'CURRENT'],
  });
});

test('no snapshot is created without enough disk space', async (t) => {
  const directory = temporaryDirectory(t);
  filledWriter(t, directory, rows).close();
  const { bsize } = statfsSync(directory);
  const full = { ...systemFiles, space: () => ({ freeBytes: bsize, totalBytes: 2 ** 40 }) };
  const attempt = createSnapshot({ dataDirectory: directory, files: full, nowMs: () => 0 });
  assert.match(await refusalOf(attempt), /disk_full/);
  assert.deepEqual(listSnapshotFiles(directory)['snapshots'], []);
});

test('a database of another cluster is not opened', (t) => {
  const [source, other] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, source).close();
  writerIn(t, other, { cluster: 'f'.repeat(32) }).close();
  const [from, to] = [source, other].map((directory) =>
    currentDatabaseFiles(directory, systemFiles),
  );
  copyFileSync(from?.database ?? '', to?.database ?? '');
  assert.throws(() => writerIn(t, other, { cluster: 'f'.repeat(32) }), /another cluster/);
});

test('cleanup keeps a validated snapshot that awaits installation', async (t) => {
  const [origin, dataDirectory] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, []);
  const snapshot = await snapshotOf(t, origin);
  const writer = writerIn(t, dataDirectory);
  const incoming = IncomingSnapshot.open({
    dataDirectory,
    offer: snapshot.offer,
    cluster,
    files: systemFiles,
  });
  incoming.write(bytesOf(snapshot));
  addReceivedGeneration(dataDirectory, (await incoming.finish()).generation, systemFiles);
  assert.equal(writer.reap().generations, 0);
  incoming.clear();
  assert.equal(writer.reap().generations, 1);
});

test('snapshot validation does not evaluate virtual columns', async (t) => {
  const [origin, follower] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, [
    `CREATE TABLE t AS WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c LIMIT 99999)
      SELECT 100000000 AS n FROM c`,
    'ALTER TABLE t ADD b INTEGER AS (length(hex(zeroblob(n))))',
  ]);
  const snapshot = await snapshotOf(t, origin);
  filledWriter(t, follower).close();
  assert.equal(
    (await receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot))).index,
    snapshot.offer.index,
  );
});

test('a diverged database is kept after its replacement if disk space allows', async (t) => {
  const origin = temporaryDirectory(t);
  filledWriter(t, origin, rows);
  const snapshot = await snapshotOf(t, origin);
  for (const freeBytes of [2 ** 39, 2 ** 37]) {
    const follower = temporaryDirectory(t);
    filledWriter(t, follower, ['CREATE TABLE own (x)']).close();
    writeQuarantine(follower, { reason: 'it differs', index: 2, sinceMs: 0 }, effects);
    planToKeepDiverged(follower, effects);
    const { generation } = await receiveSnapshot(follower, snapshot.offer, bytesOf(snapshot));
    const files = { ...systemFiles, space: () => ({ freeBytes, totalBytes: 2 ** 40 }) };
    const writer = writerIn(t, follower, { cluster, generation, files });
    keepDiverged(follower, files);
    writer.removeLeftovers(false);
    assert.deepEqual(listSnapshotFiles(follower)['db'], ['CURRENT', generation]);
    const divergedFile = systemFiles.status(join(follower, 'diverged', 'state.sqlite'));
    assert.equal(divergedFile !== undefined, freeBytes === 2 ** 39);
  }
});
