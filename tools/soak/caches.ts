// Fills the caches that the clients would need most of the run to fill, which looks like a leak:
// SQLite's pages in writers and readers, and the captured changes.
import type { Nodes } from './nodes.ts';

/** A batch has about 1 MiB, and the largest of those caches 16. */
const batches = 20;
const insertBatch = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 256)
  INSERT INTO filler SELECT ? FROM n`;
/** One row for each page. It compresses well, which keeps backups cheap. */
const row = 'x'.repeat(3900);

/** Creates a table that is larger than any page cache. */
export const createFiller = async (nodes: Nodes): Promise<void> => {
  const inserts = Array.from({ length: batches }, () => [insertBatch, row]);
  for (const statement of ['CREATE TABLE filler (text)', ...inserts]) {
    const { status, body } = await nodes.request(0, '/db/execute', {
      body: JSON.stringify([statement]),
    });
    if (status !== 200 || body.includes('"error"')) throw new Error(body.toString());
  }
};

/**
 * Has every writer and a reader of every node scan that table. Call it after each fault, for the
 * processes that have restarted. That also keeps the readers from exiting.
 */
export const fillCaches = async (nodes: Nodes): Promise<void> => {
  await Promise.allSettled([
    nodes.request(0, '/db/execute', { body: `["DELETE FROM filler WHERE text = ''"]` }),
    ...nodes.all.map((index) => nodes.query(index, "SELECT 1 FROM filler WHERE text = ''")),
  ]);
};
