// A killed process keeps its unsynced writes, so install-crash.test.ts cannot see a missing sync.
// This test follows what a power failure could undo at each step of an installation.
import assert from 'node:assert/strict';
import { dirname, join, relative } from 'node:path';
import { test } from 'node:test';
import { type FileSystem, type OpenFile, systemFiles } from '#base/io/file-system.ts';
import {
  bytesOf,
  cluster,
  filledWriter,
  receiveSnapshot,
  snapshotOf,
} from '#test/db/snapshot/support.ts';
import { temporaryDirectory, writerIn } from '#test/db/support.ts';

/** The real file system, which remembers the contents and names that have not been synced. */
const trackSyncs = (root: string) => {
  const [contents, names] = [new Set<string>(), new Set<string>()];
  /** For each target of a rename, what was unsynced in its source. */
  const renames = new Map<string, readonly string[]>();
  const unsyncedIn = (path: string): readonly string[] => [
    ...[...contents]
      .filter((one) => `${one}/`.startsWith(`${path}/`))
      .map((one) => `the content of ${relative(root, one)}`),
    ...[...names]
      .filter((one) => one.startsWith(`${path}/`))
      .map((one) => `the name of ${relative(root, one)}`),
  ];
  const track = (file: OpenFile, path: string): OpenFile => ({
    ...file,
    write: (parts, position) => {
      file.write(parts, position);
      contents.add(path);
    },
    syncData: () => {
      file.syncData();
      contents.delete(path);
    },
  });
  const files: FileSystem = {
    ...systemFiles,
    open: (path, access) => track(systemFiles.open(path, access), path),
    create: (path, mode) => {
      names.add(path);
      return track(systemFiles.create(path, mode), path);
    },
    rename: (from, to) => {
      systemFiles.rename(from, to);
      renames.set(relative(root, to), unsyncedIn(from));
      names.delete(from);
      names.add(to);
    },
    syncDirectory: (directory) => {
      systemFiles.syncDirectory(directory);
      for (const name of names) if (dirname(name) === directory) names.delete(name);
    },
  };
  return { files, renames, unsyncedIn };
};

test('each step of a snapshot installation is durable before the next relies on it', async (t) => {
  const [origin, directory] = [temporaryDirectory(t), temporaryDirectory(t)];
  filledWriter(t, origin, ['CREATE TABLE new (x)']).close();
  filledWriter(t, directory).close();
  const snapshot = await snapshotOf(t, origin);
  const { files, renames, unsyncedIn } = trackSyncs(directory);

  const { generation } = await receiveSnapshot(directory, snapshot.offer, bytesOf(snapshot), files);
  assert.deepEqual(renames.get(`db/${generation}`), [], 'it is durable before it is renamed');
  assert.deepEqual(unsyncedIn(join(directory, 'db')), [], 'it is durable before the log restarts');

  writerIn(t, directory, { cluster, generation, files });
  assert.deepEqual(renames.get('db/CURRENT'), [], 'CURRENT is durable before it is renamed');
  assert.ok(
    !unsyncedIn(join(directory, 'db')).includes('the name of db/CURRENT'),
    'CURRENT is durable before the old database is removed',
  );
});
