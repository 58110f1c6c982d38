// The content hash depends on all logical content and not on the file layout.
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import type { ContentHash } from '#db/reader/reply-schemas.ts';
import { startReaderProcess } from '#db/workers/reader/reader-process.ts';
import type { CommittedEntry } from '#db/writer/writer.ts';
import {
  commandEntry,
  executeJson,
  queryJson,
  readerIn,
  type TestStatement,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

/** Executes each statement as a separate command and hashes the database. */
const hashAfter = (t: TestContext, statements: readonly TestStatement[]): ContentHash => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  for (const statement of statements) {
    assert.doesNotMatch(executeJson(writer, [statement]), /error/);
  }
  return readerIn(t, directory).contentHash();
};

const table = 'CREATE TABLE t(a, b)';

test('any difference in value, type, rowid, column order or schema changes the hash', (t) => {
  const variants: readonly (readonly TestStatement[])[] = [
    [table],
    [table, 'INSERT INTO t VALUES(1, NULL)'],
    [table, 'INSERT INTO t VALUES(1.0, NULL)'],
    [table, "INSERT INTO t VALUES('1', NULL)"],
    [table, "INSERT INTO t VALUES(x'31', NULL)"],
    [table, 'INSERT INTO t VALUES(NULL, 1)'],
    [table, 'INSERT INTO t(rowid, a) VALUES(2, 1)'],
    [table, 'INSERT INTO t VALUES(9007199254740993, NULL)'],
    [table, 'INSERT INTO t VALUES(9007199254740992, NULL)'],
    [table, "INSERT INTO t VALUES('ab', 'c')"],
    [table, "INSERT INTO t VALUES('a', 'bc')"],
    [table, "INSERT INTO t VALUES('', NULL)"],
    [table, 'INSERT INTO t VALUES(1, NULL), (1, NULL)'],
    [table, 'CREATE INDEX i ON t(a)'],
    ['CREATE TABLE t(a, b INT)'],
    ['CREATE TABLE u(a, b)'],
    [table, 'INSERT INTO t VALUES(zeroblob(300000), NULL)'],
    [table, 'INSERT INTO t VALUES(zeroblob(300001), NULL)'],
    [table, ['INSERT INTO t VALUES(?, NULL)', 'é'.repeat(200_000)]],
    [table, ['INSERT INTO t VALUES(?, NULL)', 'é'.repeat(200_001)]],
    ['CREATE TABLE t(a, b)', 'CREATE TABLE s(i INTEGER PRIMARY KEY AUTOINCREMENT)'],
  ];
  const digests = variants.map((statements) => hashAfter(t, statements).digest);
  assert.equal(new Set(digests).size, variants.length, digests.join('\n'));
});

test('the digest follows the documented format', (t) => {
  const { tables, schemaDigest, digest } = hashAfter(t, [
    table,
    "INSERT INTO t VALUES(-2, 'é'), (0.5, x'ff')",
  ]);
  const sha = (...parts: readonly Buffer[]): string =>
    createHash('sha256').update(Buffer.concat(parts)).digest('hex');
  const integer = (value: bigint): Buffer => {
    const bytes = Buffer.alloc(9, 1);
    bytes.writeBigInt64BE(value, 1);
    return bytes;
  };
  const withLength = (code: number, bytes: Buffer): Buffer => {
    const head = Buffer.alloc(9, code);
    head.writeBigUInt64BE(BigInt(bytes.length), 1);
    return Buffer.concat([head, bytes]);
  };
  const text = (value: string): Buffer => withLength(3, Buffer.from(value));
  const half = Buffer.alloc(9, 2);
  half.writeDoubleBE(0.5, 1);
  const rows = sha(
    integer(1n),
    integer(-2n),
    text('é'),
    integer(2n),
    half,
    withLength(4, Buffer.from([255])),
  );
  assert.deepEqual(tables, [{ name: 't', rows: 2, digest: rows }]);
  assert.equal(schemaDigest, sha(text('table'), text('t'), text('t'), text(table)));
  assert.equal(
    digest,
    sha(text('stockade content 1'), text(schemaDigest), text('t'), integer(2n), text(rows)),
  );
});

test('batching does not affect the hash, even with full-text and R-tree tables', (t) => {
  const schema = commandEntry(1, [
    'CREATE VIRTUAL TABLE words USING fts5(body)',
    'CREATE VIRTUAL TABLE boxes USING rtree(id, x0, x1)',
    'CREATE TABLE pairs(k TEXT COLLATE NOCASE, v, PRIMARY KEY(k DESC)) WITHOUT ROWID',
    'CREATE TABLE odd(rowid, _rowid_, oid)',
    'CREATE TABLE sums(a)',
  ]);
  const options = { schemaIndex: 1 };
  const entries: CommittedEntry[] = Array.from({ length: 60 }, (_, at) =>
    commandEntry(
      at + 2,
      [
        ['INSERT INTO words VALUES(?)', `word ${at} of many`],
        ['INSERT INTO boxes VALUES(?, ?, ?)', BigInt(at), at, at + 1],
        ['INSERT INTO pairs VALUES(?, ?)', `Key${(at * 7) % 60}`, at],
        ['INSERT INTO odd VALUES(?, random(), NULL)', at],
        'INSERT INTO sums VALUES(-9223372036854775808)',
      ],
      options,
    ),
  );
  // Its value overflows in every row: reading it fails.
  const generated = 'ALTER TABLE sums ADD COLUMN b GENERATED ALWAYS AS (abs(a)) VIRTUAL';
  entries.push(commandEntry(62, [generated], options));
  const hashOf = (batch: number): ContentHash => {
    const directory = temporaryDirectory(t);
    const writer = writerIn(t, directory);
    writer.apply([schema]);
    for (let at = 0; at < entries.length; at += batch) {
      writer.apply(entries.slice(at, at + batch));
    }
    const reader = readerIn(t, directory);
    assert.match(queryJson(reader, ['SELECT b FROM sums']), /integer overflow/);
    return reader.contentHash();
  };
  const unbatched = hashOf(1);
  assert.deepEqual(
    unbatched.tables.map(({ name, rows }) => [name, rows]),
    [
      ['boxes', 60],
      ['odd', 60],
      ['pairs', 60],
      ['sums', 60],
      ['words', 60],
    ],
  );
  assert.equal(unbatched.appliedIndex, 62);
  assert.deepEqual(hashOf(17), unbatched);
});

test('a reader process returns the hash at its applied index while the writer is open', async (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, [table]);
  executeJson(writer, ['INSERT INTO t VALUES(1, 2)']);
  const localReader = readerIn(t, directory);
  const before = localReader.contentHash();
  const ready = Promise.withResolvers<void>();
  const reader = startReaderProcess(
    { directory, doubleQuotedStrings: false },
    {
      onReady: ready.resolve,
      onFailed: (reason) => ready.reject(new Error(reason)),
      onExit: () => ready.reject(new Error('the reader exited')),
    },
  );
  t.after(() => reader.kill());
  await ready.promise;
  const snapshots: number[] = [];
  reader.channel.serve({ snapshotOpen: (appliedIndex: number) => snapshots.push(appliedIndex) });
  assert.deepEqual(await reader.calls.hashContent(), before);
  executeJson(writer, ['UPDATE t SET b = 3']);
  const after = await reader.calls.hashContent();
  assert.deepEqual(snapshots, [before.appliedIndex, after.appliedIndex]);
  assert.equal(after.appliedIndex, before.appliedIndex + 1);
  assert.equal(after.outcomeChain, Buffer.from(writer.state.outcomeChain).toString('hex'));
  assert.notEqual(after.digest, before.digest);
  assert.equal(after.schemaDigest, before.schemaDigest);
});
