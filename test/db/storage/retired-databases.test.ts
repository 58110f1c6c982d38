// A large retired database is freed gradually, and never truncated while it has a reader.
import assert from 'node:assert/strict';
import { linkSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { FileSystem } from '#base/io/file-system.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { currentDatabaseFiles, generationsDirectory } from '#db/storage/database-files.ts';
import { encodeMaintenance } from '#protocol/maintenance-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import {
  effects,
  executeJson,
  queryJson,
  seedOf,
  temporaryDirectory,
  writerIn,
} from '#test/db/support.ts';

const mib = 2 ** 20;
const fullScan = ['SELECT length(hex(b)), count(*) FROM t'];

/** A writer with a manual clock, and 20 MB in a generation that `replace` retires. */
const largeDatabase = (t: TestContext, overrides: Partial<FileSystem> = {}) => {
  const directory = temporaryDirectory(t);
  const truncations: number[] = [];
  let nowMs = 0;
  const files: FileSystem = {
    ...effects.files,
    space: () => ({ freeBytes: 2 ** 40, totalBytes: 2 ** 41 }),
    open: (path, access) => {
      const file = effects.files.open(path, access);
      const truncate = (bytes: number): void => {
        truncations.push(file.status().bytes - bytes);
        file.truncate(bytes);
      };
      return { ...file, truncate };
    },
    ...overrides,
  };
  const open = () =>
    writerIn(t, directory, { files, clock: { ...effects.clock, monotonicMs: () => nowMs } });
  let writer = open();
  executeJson(writer, ['CREATE TABLE t AS SELECT zeroblob(20000000) AS b']);
  writer.reap();
  return {
    directory,
    truncations,
    names: () => readdirSync(generationsDirectory(directory)).sort(),
    replace: () => {
      const command = encodeMaintenance('vacuum');
      const data = encodeProposal({ timeMs: 1, clusterTimeMs: 0, seed: seedOf(2), command });
      writer.apply([{ index: 2, term: 1, kind: 'command', data, render: 0 }]);
      writer.removeLeftovers(false);
    },
    restart: () => {
      writer.close();
      writer = open();
    },
    advance: (steps: number, stepMs = 50) => {
      for (let step = 0; step < steps; step++) {
        nowMs += stepMs;
        writer.maintain();
      }
    },
  };
};

const withoutRetired = ['CURRENT', 'v2t1'];
const withRetired = ['CURRENT', 'retired-00000001', 'v2t1'];

test('a retired file shrinks by 4 MiB per step after its last reader, across writer restarts', (t) => {
  const database = largeDatabase(t);
  const reader = openReader({ dataDirectory: database.directory, ...effects });
  database.replace();
  database.advance(20);
  assert.deepEqual([database.names(), database.truncations], [withRetired, []]);
  assert.match(queryJson(reader, fullScan), /\[\[40000000,1\]\]/);
  database.restart();
  reader.close();
  database.advance(2);
  assert.deepEqual([database.names(), database.truncations], [withoutRetired, [4 * mib]]);
  database.advance(20, 0);
  assert.equal(database.truncations.length, 1, 'not with every batch');
  database.advance(20);
  assert.equal(database.truncations.length, 4);
});

test('a retired file with a long-lived reader is only unlinked', (t) => {
  const database = largeDatabase(t);
  const reader = openReader({ dataDirectory: database.directory, ...effects });
  t.after(() => reader.close());
  database.replace();
  database.advance(20, 10_000);
  assert.deepEqual([database.names(), database.truncations], [withoutRetired, []]);
  assert.match(queryJson(reader, fullScan), /\[\[40000000,1\]\]/);
});

test('a retired file with a hard link is not truncated', (t) => {
  const database = largeDatabase(t);
  const linkPath = join(database.directory, 'kept');
  linkSync(currentDatabaseFiles(database.directory, effects.files).database, linkPath);
  database.replace();
  database.advance(20);
  assert.deepEqual([database.names(), database.truncations], [withoutRetired, []]);
  assert.ok(statSync(linkPath).size > 20_000_000);
});

test('a retired file is removed at once if disk space is low', (t) => {
  const database = largeDatabase(t, { space: () => ({ freeBytes: 2 ** 37, totalBytes: 2 ** 40 }) });
  database.replace();
  database.advance(1);
  assert.deepEqual([database.names(), database.truncations], [withoutRetired, []]);
});

test('an undeletable retired file does not stop the writer', (t) => {
  const database = largeDatabase(t, {
    remove: (path) => {
      if (path.includes('retired-')) throw Object.assign(new Error('no'), { code: 'EPERM' });
      effects.files.remove(path);
    },
  });
  database.replace();
  database.advance(20);
  assert.deepEqual([database.names(), database.truncations], [withRetired, []]);
});

test('a missing CURRENT does not create an empty database next to the existing one', (t) => {
  const database = largeDatabase(t);
  database.replace();
  rmSync(join(generationsDirectory(database.directory), 'CURRENT'));
  assert.throws(() => database.restart(), /CURRENT is missing/);
  assert.deepEqual(database.names(), withRetired.slice(1));
});
