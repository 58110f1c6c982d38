// A large database for measurements: made, loaded, and written to by one client.
import { createReadStream, readFileSync } from 'node:fs';
import { request } from 'node:https';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { percentile } from '../../tools/bench/figures.ts';
import type { Cluster } from './cluster.ts';

/** A database file with so many rows of some 75 bytes. */
export const makeDatabase = (directory: string, rows: number): string => {
  const file = join(directory, 'large.sqlite');
  const database = new DatabaseSync(file);
  database.exec(`CREATE TABLE big(id INTEGER PRIMARY KEY, a INTEGER, text TEXT);
    INSERT INTO big(a, text) WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ${rows})
      SELECT x * 7919 % 1000003, printf('%060d', x) FROM c`);
  database.close();
  return file;
};

/** Sends a file to be loaded. */
export const load = (cluster: Cluster, at: number, file: string): Promise<void> =>
  new Promise((resolve, reject) => {
    const url = new URL('/db/load', cluster.file.nodes[at]?.url);
    const ca = readFileSync(cluster.file.ca);
    const headers = { 'content-type': 'application/octet-stream' };
    const auth = `admin:${cluster.password}`;
    const asked = request(url, { method: 'POST', ca, headers, auth }, (answer) => {
      answer.resume();
      answer.on('end', () => {
        if (answer.statusCode === 200) resolve();
        else reject(new Error(`not loaded: ${answer.statusCode}`));
      });
    });
    asked.on('error', reject);
    createReadStream(file).pipe(asked);
  });

/** Writes one after the other until `over`; how long each took. */
export const writesUntil = async (
  cluster: Cluster,
  node: number,
  over: Promise<unknown>,
): Promise<string> => {
  let open = true;
  void over.finally(() => {
    open = false;
  });
  const times: number[] = [];
  while (open) {
    const since = performance.now();
    await cluster.execute(node, [['INSERT INTO big(a) VALUES(?)', 1]]);
    times.push(performance.now() - since);
  }
  const sorted = Float64Array.from(times).sort();
  const at = (share: number): string => percentile(sorted, share).toFixed(1);
  return `${times.length} writes, p50 ${at(0.5)}, p99 ${at(0.99)}, max ${at(1)} ms; load ${loadavg()[0]?.toFixed(1)}`;
};
