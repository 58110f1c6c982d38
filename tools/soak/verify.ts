// The final checks of the soak test: every acknowledged write exists exactly once, and all replicas
// and a restore from the archive are equal.
import { join } from 'node:path';
import { systemFiles } from '#base/io/file-system.ts';
import { hashContent } from '#db/reader/content-hash.ts';
import { openEngine } from '#db/sqlite/connection.ts';
import { currentDatabaseFiles } from '#db/storage/database-files.ts';
import type { Cluster } from '#test/harness/cluster.ts';
import { runCommand, statusOf, waitUntil } from './nodes.ts';

/** Call this when no write is in flight. */
export const waitUntilSettled = (cluster: Cluster): Promise<void> =>
  waitUntil('all nodes and the archive have the same entries', async () => {
    const all = await Promise.all(cluster.indexes.map((index) => statusOf(cluster, index)));
    const chains = new Set(all.map(({ store }) => JSON.stringify(store.outcome_chain)));
    return (
      chains.size === 1 &&
      all.every(({ archive, store }) => archive.archived_index >= store.outcome_chain.index)
    );
  });

/** Compares the database files of stopped nodes with a restore, and returns their content hash. */
export const requireSameContent = async (cluster: Cluster, storeFile: string): Promise<string> => {
  const restored = join(cluster.directory, 'restored.sqlite');
  await runCommand(cluster, 'restore', '--store', storeFile, '--output', restored);
  await runCommand(cluster, 'backups', 'verify', '--store', storeFile);
  const replicas = cluster.indexes.map(
    (index) => currentDatabaseFiles(cluster.node(index).data, systemFiles).database,
  );
  const hashes = [...replicas, restored].map((path) => {
    using engine = openEngine(path, { readonly: true });
    return hashContent(engine, false).digest;
  });
  if (new Set(hashes).size > 1) throw new Error(`content hashes differ: ${hashes.join(', ')}`);
  return hashes[0] ?? '';
};
