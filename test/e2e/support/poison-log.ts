// Appends an entry directly to the logs of stopped nodes, bypassing the checks before the log.

import { systemEffects } from '#base/io/effects.ts';
import { encodeCommand } from '#protocol/command-codec.ts';
import { encodeProposal } from '#protocol/proposal.ts';
import { type Entry, indexAfter, term } from '#raft/types.ts';
import { inspectDatabase } from '#server/recovery/inspect-database.ts';
import { openStoppedNode } from '#server/recovery/stopped-node.ts';

/** A statement that never finishes and writes nothing. */
export const endlessStatement =
  'INSERT INTO t (a) WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT count(*) FROM c';

/**
 * Appends the same entry to every log, after the end of the longest, and returns its index. The
 * logs must not have diverged.
 */
export const poisonLogs = async (directories: readonly string[], text: string): Promise<number> => {
  const nodes = await Promise.all(
    directories.map((directory) => openStoppedNode(directory, systemEffects, inspectDatabase)),
  );
  try {
    const longest = nodes.reduce((a, b) => (b.lastIndex > a.lastIndex ? b : a));
    const command = encodeCommand({
      texts: [text],
      statements: [{ text: 0, positional: [], named: [] }],
      transaction: false,
      schemaIndex: longest.writer.state.schemaIndex,
      changesSchema: false,
      user: 'nobody',
      requestId: '',
    });
    const poison: Entry = {
      index: indexAfter(longest.lastIndex),
      term: longest.lastTerm,
      kind: 'command',
      data: encodeProposal({
        timeMs: Date.now(),
        clusterTimeMs: 0,
        seed: Buffer.alloc(16, 7),
        command,
      }),
    };
    for (const { stopped, lastIndex } of nodes) {
      const next = indexAfter(lastIndex);
      const entries =
        lastIndex < longest.lastIndex ? await longest.stopped.log.read(next, 1024 * 1024) : [];
      // The longest log may already contain the poison entry.
      const missing = entries.filter(({ index }) => index <= longest.lastIndex);
      const { hardState } = stopped.log.recovered;
      const latestTerm = term(Math.max(hardState.term, poison.term));
      await stopped.append({
        snapshot: undefined,
        truncateFrom: undefined,
        entries: [...missing, poison],
        hardState: { ...hardState, term: latestTerm },
      });
    }
    return poison.index;
  } finally {
    for (const node of nodes) await node.close();
  }
};
