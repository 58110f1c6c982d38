// The final check of the soak test: every acknowledged write exists exactly once, and all replicas
// are equal.

import { join } from 'node:path';
import type { ContentHash } from '#db/reader/reader.ts';
import { openReader } from '#db/reader/sqlite-reader.ts';
import { systemClock } from '#io/clock.ts';
import { systemFiles } from '#io/file-system.ts';
import { cryptoRandom } from '#io/random.ts';
import { type Nodes, waitUntil } from './nodes.ts';

/** The results per node. */
export interface Verification {
  readonly rows: number;
  readonly digest: string;
  readonly faults: readonly string[];
}

const readContentHash = (directory: string): ContentHash => {
  const effects = { files: systemFiles, random: cryptoRandom, clock: systemClock };
  const reader = openReader({ dataDirectory: join(directory, 'data'), ...effects });
  try {
    return reader.contentHash();
  } finally {
    reader.close();
  }
};

const waitForSameIndex = async (nodes: Nodes): Promise<readonly string[]> => {
  let chains: readonly { readonly index: number; readonly chain: string }[] = [];
  await waitUntil('all nodes reach the same index', async () => {
    const all = await Promise.all(
      nodes.all.map((index) => nodes.status(index).catch(() => undefined)),
    );
    chains = all.flatMap((status) => (status === undefined ? [] : [status.store.outcome_chain]));
    return chains.length === all.length && new Set(chains.map(({ index }) => index)).size === 1;
  });
  return chains.map(({ chain }) => chain);
};

/** @param counts the acknowledged writes per client; none may be in flight */
export const verify = async (nodes: Nodes, counts: readonly number[]): Promise<Verification> => {
  const faults: string[] = [];
  const chains = await waitForSameIndex(nodes);
  if (new Set(chains).size !== 1) faults.push(`outcome chains differ: ${chains.join(', ')}`);
  let digests: readonly ContentHash[] = [];
  await waitUntil('all database files reach the same index', () => {
    digests = nodes.all.map((index) => readContentHash(nodes.directoryOf(index)));
    return Promise.resolve(new Set(digests.map(({ appliedIndex }) => appliedIndex)).size === 1);
  });
  if (new Set(digests.map(({ digest }) => digest)).size !== 1) {
    faults.push(`content hashes differ: ${digests.map(({ digest }) => digest).join(', ')}`);
  }
  const sql =
    'SELECT c.n, count(r.n), count(DISTINCT r.n), coalesce(max(r.n), 0) FROM counters AS c LEFT JOIN rows AS r ON r.client = c.client GROUP BY c.client ORDER BY c.client';
  for (const index of nodes.all) {
    const path = `/db/query?level=none&q=${encodeURIComponent(sql)}`;
    const response = await nodes.request(index, path, { timeoutMs: 60_000 });
    const { results } = JSON.parse(response.body.toString()) as {
      readonly results: readonly { readonly values?: readonly (readonly number[])[] }[];
    };
    for (const [client, acknowledged] of counts.entries()) {
      const found = results[0]?.values?.[client] ?? [];
      if (found.every((number) => number === acknowledged) && found.length === 4) continue;
      faults.push(
        `n${index + 1}: client ${client} has ${acknowledged} acknowledged, found ${found.join(', ')}`,
      );
    }
  }
  const [first] = digests;
  return { rows: first?.rows ?? 0, digest: first?.digest ?? '', faults };
};
