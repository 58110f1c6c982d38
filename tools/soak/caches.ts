// Fills the caches that the clients would need most of the run to fill, which looks like a leak:
// SQLite's pages in writers and readers, and the captured changes.
import type { Cluster } from '#test/harness/cluster.ts';
import { within } from './nodes.ts';

/** A batch has about 1 MiB, and the largest of those caches 16. */
const batches = 20;
const insertBatch = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 256)
  INSERT INTO filler SELECT ? FROM n`;
/** One row for each page. It compresses well, which keeps backups cheap. */
const row = 'x'.repeat(3900);

/** Creates a table that is larger than any page cache. */
export const createFiller = async (cluster: Cluster): Promise<void> => {
  const inserts = Array.from({ length: batches }, () => [insertBatch, row]);
  for (const statement of ['CREATE TABLE filler (text)', ...inserts]) {
    const { status, text } = await cluster.request(0, '/db/execute', {
      ...within(),
      body: JSON.stringify([statement]),
    });
    if (status !== 200 || text.includes('"error"')) throw new Error(text);
  }
};

/**
 * Has every writer and a reader of every node scan that table. Call it after each fault, for the
 * processes that have restarted. That also keeps the readers from exiting.
 */
export const fillCaches = async (cluster: Cluster): Promise<void> => {
  await Promise.allSettled([
    cluster.request(0, '/db/execute', {
      ...within(),
      body: `["DELETE FROM filler WHERE text = ''"]`,
    }),
    ...cluster.indexes.map((index) =>
      cluster.query(index, "SELECT 1 FROM filler WHERE text = ''", 'none'),
    ),
  ]);
};
