// VACUUM and ANALYZE as log entries. Content and rowids are preserved, replicas agree whether or
// not they could vacuum, and a crash leaves a complete file.

import assert from 'node:assert/strict';
import { cpSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { FileSystem } from '#base/io/file-system.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import { readQuarantine, writeQuarantine } from '#db/storage/quarantine-mark.ts';
import type { Writer } from '#db/writer/writer.ts';
import { encodeMaintenance, type MaintenanceKind } from '#protocol/maintenance-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { writerWithEverything } from '#test/db/backup/support.ts';
import { effects, executeJson, temporaryDirectory, writerIn } from '#test/db/support.ts';

// Directories are copied here, and a database that others can read is refused.
process.umask(0o077);

const timeMs = Date.UTC(2100, 0, 1);

const entryOf = (
  writer: Writer,
  kind: MaintenanceKind,
  overrides: Partial<{ command: Buffer }> = {},
) => {
  const command = overrides.command ?? encodeMaintenance(kind);
  const data = encodeProposal({ timeMs, clusterTimeMs: 0, seed: Buffer.alloc(16), command });
  const index = writer.state.appliedIndex + 1;
  return { index, term: 1, kind: 'command', data, render: 1 } as const;
};

const hashOf = (directory: string) => {
  const reader = openReader({ dataDirectory: directory, ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

const createFragmented = (
  t: TestContext,
): { readonly directory: string; readonly writer: Writer } => {
  const directory = temporaryDirectory(t);
  const writer = writerWithEverything(t, directory);
  // Without a key or an index, an in-place VACUUM would renumber these rows.
  executeJson(writer, ['CREATE TABLE plain(a)']);
  executeJson(writer, ['INSERT INTO plain(rowid, a) VALUES(5, 1), (90, 2), (700, 3)']);
  executeJson(writer, ['CREATE TABLE gone AS SELECT zeroblob(900000) AS b']);
  executeJson(writer, ['DROP TABLE gone']);
  return { directory, writer };
};

test('a vacuum shrinks the file, keeps content and rowids, and advances the position', (t) => {
  const { directory, writer } = createFragmented(t);
  const before = hashOf(directory);
  const { schemaIndex } = writer.state;
  const batch = writer.apply([entryOf(writer, 'vacuum')]);
  assert.equal(batch.replaced, true);
  assert.equal(batch.outcomes.length, 1);
  const after = hashOf(directory);
  assert.equal(after.digest, before.digest, 'rowids are part of it');
  assert.equal(after.appliedIndex, before.appliedIndex + 1);
  assert.equal(writer.state.schemaIndex, schemaIndex, 'authorizations stay valid');
  assert.deepEqual(writer.maintained(), { lastMs: { vacuum: timeMs }, vacuumsSkipped: 0 });
  executeJson(writer, ['INSERT INTO plain VALUES(4)']);
  const reader = openReader({ dataDirectory: directory, ...effects });
  t.after(() => reader.close());
  assert.deepEqual(
    readdirSync(join(directory, 'db')).filter((name) => /^v\d+t1$/.test(name)).length,
    1,
  );
  writer.removeLeftovers(false);
  writer.apply([entryOf(writer, 'vacuum')]);
  assert.equal(writer.maintained().lastMs['vacuum'], timeMs);
});

test('replicas agree despite different page layouts, restarts and batches', (t) => {
  const original = createFragmented(t);
  const other = createFragmented(t);
  other.writer.close();
  const writer = writerIn(t, other.directory);
  const chain = (replica: Writer): string =>
    Buffer.from(replica.state.outcomeChain).toString('hex');
  const steps: readonly MaintenanceKind[] = ['vacuum', 'optimize', 'vacuum', 'vacuum', 'optimize'];
  for (const kind of steps) {
    for (const replica of [original.writer, writer]) {
      replica.apply([entryOf(replica, kind)]);
      executeJson(replica, [
        'INSERT INTO plain VALUES(9)',
        "INSERT INTO a(x) VALUES('logged by a trigger')",
      ]);
    }
    assert.equal(chain(original.writer), chain(writer), kind);
    assert.equal(hashOf(original.directory).digest, hashOf(other.directory).digest, kind);
  }
  original.writer.close();
  const restarted = writerIn(t, original.directory);
  assert.equal(restarted.state.appliedIndex, writer.state.appliedIndex);
  for (const replica of [restarted, writer]) replica.apply([entryOf(replica, 'optimize')]);
  assert.equal(hashOf(original.directory).digest, hashOf(other.directory).digest);
});

/** Read from the file, as a new connection would. */
const schemaIn = (directory: string): unknown => {
  const { database } = currentDatabaseFiles(directory, effects.files);
  const engine = openEngine(database, { readonly: true, busyTimeoutMs: 1000 });
  try {
    const text = 'SELECT rowid, type, name, sql FROM sqlite_schema ORDER BY rowid';
    return engine.prepare(text).all({ anonymous: [] }, false);
  } finally {
    engine.close();
  }
};

const outOfSpace = (): never => {
  throw Object.assign(new Error('ENOSPC: no space left on device'), { code: 'ENOSPC' });
};

const disks: readonly (readonly [when: string, files: FileSystem])[] = [
  [
    'before',
    { ...effects.files, space: (path) => ({ ...effects.files.space(path), freeBytes: 1 }) },
  ],
  [
    'during',
    {
      ...effects.files,
      rename: (from, to) => (/v\d+t1$/.test(to) ? outOfSpace() : effects.files.rename(from, to)),
    },
  ],
];

for (const [when, files] of disks) {
  test(`a replica that runs out of space ${when} a vacuum keeps its file and does not diverge`, (t) => {
    const small = createFragmented(t);
    const large = createFragmented(t);
    small.writer.close();
    const full = writerIn(t, small.directory, { files });
    const writers = [full, large.writer];
    // Views and triggers come before tables and indexes. A plain VACUUM would reverse that.
    const statements = ['CREATE TABLE late(a)', 'CREATE INDEX late_a ON late(a)', 'DROP VIEW seen'];
    for (const replica of writers) executeJson(replica, statements);
    const replaced = writers.map((replica) => replica.apply([entryOf(replica, 'vacuum')]).replaced);
    assert.deepEqual(replaced, [false, true]);
    assert.deepEqual(schemaIn(small.directory), schemaIn(large.directory));
    assert.deepEqual(full.maintained(), { lastMs: { vacuum: timeMs }, vacuumsSkipped: 1 });
    for (const replica of writers) {
      executeJson(replica, [
        "INSERT INTO a(x) VALUES('logged by a trigger')",
        'INSERT INTO late VALUES(1)',
      ]);
      replica.apply([entryOf(replica, 'optimize')]);
      executeJson(replica, ['CREATE TABLE last(a)', 'INSERT INTO plain VALUES(4)']);
    }
    assert.deepEqual(schemaIn(small.directory), schemaIn(large.directory));
    assert.equal(hashOf(small.directory).digest, hashOf(large.directory).digest);
    const chains = writers.map((replica) =>
      Buffer.from(replica.state.outcomeChain).toString('hex'),
    );
    assert.equal(chains[0], chains[1]);
    const leftovers =
      effects.files.status(join(small.directory, 'loading')) === undefined
        ? []
        : readdirSync(join(small.directory, 'loading'));
    assert.deepEqual(leftovers, []);
  });
}

/** The real file system, which simulates a crash at the given call. */
const crashingFiles = (last: number): FileSystem => {
  let calls = 0;
  return new Proxy(effects.files, {
    get: (target, key, receiver) => {
      const method: unknown = Reflect.get(target, key, receiver);
      if (typeof method !== 'function') return method;
      return (...args: readonly unknown[]): unknown => {
        calls += 1;
        if (calls >= last) throw new Error('crash');
        return Reflect.apply(method, target, args);
      };
    },
  });
};

test('a crash at any step of a vacuum recovers to the same database', (t) => {
  const { directory, writer } = createFragmented(t);
  const entry = entryOf(writer, 'vacuum');
  const optimize = { ...entryOf(writer, 'optimize'), index: entry.index + 1 };
  writer.close();
  const results = new Set<string>();
  let crashes = 0;
  for (let crashed = true; crashed;) {
    const copy = temporaryDirectory(t);
    cpSync(directory, copy, { recursive: true });
    // No crash is injected while the writer opens.
    let files: FileSystem = effects.files;
    const proxy = new Proxy(effects.files, { get: (_, key) => Reflect.get(files, key) });
    const first = writerIn(t, copy, { files: proxy });
    files = crashingFiles(crashes + 1);
    crashed = false;
    try {
      first.apply([entry]);
    } catch {
      crashed = true;
      crashes += 1;
    }
    files = effects.files;
    first.close();
    const reopened = writerIn(t, copy);
    reopened.apply([entry, optimize].filter(({ index }) => index > reopened.state.appliedIndex));
    const chain = Buffer.from(reopened.state.outcomeChain).toString('hex');
    results.add(`${chain} ${hashOf(copy).digest}`);
    reopened.removeLeftovers(true);
    assert.equal(readdirSync(join(copy, 'db')).length, 2, 'CURRENT and one generation');
    reopened.close();
  }
  assert.ok(crashes > 15, `${crashes} places to crash at`);
  assert.equal(results.size, 1);
});

test('an optimize leaves statistics', (t) => {
  const { directory, writer } = createFragmented(t);
  executeJson(writer, ['CREATE INDEX plain_a ON plain(a)']);
  const before = hashOf(directory);
  writer.apply([entryOf(writer, 'optimize')]);
  const stats = (hash: ReturnType<typeof hashOf>) =>
    hash.tables.find(({ name }) => name === 'sqlite_stat1')?.rows ?? 0;
  assert.ok(stats(hashOf(directory)) > stats(before));
});

test('an optimize advances the schema index, so that readers load the statistics', (t) => {
  const { writer } = createFragmented(t);
  writer.apply([entryOf(writer, 'optimize')]);
  assert.equal(writer.state.schemaIndex, writer.state.appliedIndex);
});

test('statistics exclude shadow tables', (t) => {
  const writer = writerIn(t, temporaryDirectory(t));
  executeJson(writer, [
    'CREATE TABLE t(a)',
    'CREATE INDEX i ON t(a)',
    'INSERT INTO t VALUES(1), (2)',
    'CREATE VIRTUAL TABLE ft USING fts5(a)',
    "INSERT INTO ft VALUES('x')",
  ]);
  // Shadow table contents depend on more than the indexed rows, and statistics affect plans.
  executeJson(writer, ['ANALYZE']);
  const tables = executeJson(writer, ['SELECT DISTINCT tbl FROM sqlite_stat1'], { render: 17 });
  assert.match(tables, /\["t"\]/);
  assert.doesNotMatch(tables, /ft_/);
});

test('an unknown kind of maintenance stops the writer and changes nothing', (t) => {
  const { directory, writer } = createFragmented(t);
  const before = hashOf(directory);
  const command = Buffer.from(encodeMaintenance('vacuum'));
  command[3] = 9;
  assert.throws(() => writer.apply([entryOf(writer, 'vacuum', { command })]), /unknown kind/);
  assert.equal(hashOf(directory).digest, before.digest);
  assert.deepEqual(writer.maintained().lastMs, {});
});

test('entries after a vacuum in the same batch are applied to the new file', (t) => {
  const { directory, writer } = createFragmented(t);
  const vacuum = entryOf(writer, 'vacuum');
  const next = { ...entryOf(writer, 'optimize'), index: vacuum.index + 1 };
  const batch = writer.apply([vacuum, next]);
  assert.equal(batch.appliedIndex, next.index);
  assert.equal(batch.replaced, true);
  assert.equal(batch.outcomes.length, 2);
  assert.equal(hashOf(directory).appliedIndex, next.index);
});

test('a vacuum keeps the counters when the last AUTOINCREMENT table is gone', (t) => {
  const directory = temporaryDirectory(t);
  const writer = writerIn(t, directory);
  executeJson(writer, ['CREATE TABLE n(a INTEGER PRIMARY KEY AUTOINCREMENT)', 'DROP TABLE n']);
  const { digest } = hashOf(directory);
  assert.equal(writer.apply([entryOf(writer, 'vacuum')]).replaced, true);
  assert.equal(hashOf(directory).digest, digest);
});

test('a vacuum preserves the quarantine mark', (t) => {
  const { directory, writer } = createFragmented(t);
  const mark = { reason: 'it differs', index: 3, sinceMs: 1 };
  writeQuarantine(directory, mark, effects);
  assert.equal(writer.apply([entryOf(writer, 'vacuum')]).replaced, true);
  assert.deepEqual(readQuarantine(directory, effects.files), mark);
});

test('a writer stops writing after a failed switch of generations', (t) => {
  const directory = temporaryDirectory(t);
  const [events, real] = [[] as string[], effects.files];
  let isFailing = false;
  const files: FileSystem = {
    ...real,
    syncDirectory: (path) => {
      if (isFailing && currentDatabaseFiles(directory, real).database.includes('v2t1')) {
        isFailing = false;
        throw Object.assign(new Error('EIO: fsync'), { code: 'EIO', syscall: 'fsync' });
      }
      events.push(path);
      real.syncDirectory(path);
    },
    // A retry would have no space for its copy, and would continue in the old file.
    space: (path) => ({ ...real.space(path), ...(isFailing ? {} : { freeBytes: 0 }) }),
  };
  const writer = writerIn(t, directory, { files });
  executeJson(writer, ['CREATE TABLE t(a)']);
  isFailing = true;
  assert.throws(() => writer.apply([entryOf(writer, 'vacuum')]), { code: 'storage_failed' });
  writer.close();
  events.length = 0;
  assert.equal(writerIn(t, directory, { files }).state.appliedIndex, 2);
  assert.ok(events.includes(join(directory, 'db')), 'the next writer syncs the directory');
});
