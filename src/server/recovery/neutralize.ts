// Replaces a committed entry that no writer can finish, on a majority of the nodes, by one that
// only records an error. The other nodes notice that their log differs, and install a snapshot.

import { unreachable } from '#base/invariant.ts';
import type { FileSystem } from '#base/io/file-system.ts';
import { votingNames } from '#cluster/membership/members.ts';
import { recordedError } from '#db/sql/statement-text.ts';
import type { Command } from '#protocol/command.ts';
import { decodeCommand, encodeCommand } from '#protocol/command-codec.ts';
import { commandKindOf } from '#protocol/command-kind.ts';
import { decodeLoadStep, encodeLoadStep } from '#protocol/load-step.ts';
import { decodeProposal, encodeProposal } from '#protocol/proposal.ts';
import { type Entry, logIndex } from '#raft/types.ts';
import { entryDigest } from '#replication/raft-log/entry-digest.ts';
import { recoveryRefused } from './new-epoch.ts';
import { rewriteLog } from './rewrite-log.ts';
import type { StoppedNode } from './stopped-node.ts';

/** An entry in one node's log. */
export interface FoundEntry {
  readonly node: StoppedNode;
  readonly entry: Entry;
  readonly digest: string;
  readonly isNeutral: boolean;
}

/** The planned effect of neutralizing an entry. */
export interface NeutralizePlan {
  readonly index: number;
  readonly term: number;
  /** Digest of the original entry. */
  readonly digest: string;
  readonly found: readonly FoundEntry[];
  readonly voters: readonly string[];
  /** Whether the given directories cover a majority of the voters. */
  readonly isMajority: boolean;
}

const findEntry = async (node: StoppedNode, index: number): Promise<FoundEntry> => {
  const { directory, writer, stopped } = node;
  const [entry] = await stopped.log.read(logIndex(index), 1);
  if (entry?.index !== index) {
    throw recoveryRefused(
      `entry ${index} is not in the log of ${directory}`,
      'Omit this directory; the node will catch up from the others.',
    );
  }
  if (entry.kind !== 'command') {
    throw recoveryRefused(
      `entry ${index} is a ${entry.kind}, not a write, so it cannot stall the writer`,
      'The alarm of the node (stockade status, or its log) names the entry.',
    );
  }
  if (writer.state.appliedIndex >= index) {
    throw recoveryRefused(
      `the database of ${directory} holds entry ${index} already`,
      'Omit this directory; an applied entry cannot be undone.',
    );
  }
  return { node, entry, digest: entryDigest(entry), isNeutral: isNeutral(entry) };
};

/**
 * Finds the entry in all directories.
 *
 * @throws CodedError `recovery_refused` if it differs between them or cannot be neutralized
 */
export const planNeutralize = async (
  nodes: readonly StoppedNode[],
  index: number,
): Promise<NeutralizePlan> => {
  const found = await Promise.all(nodes.map((node) => findEntry(node, index)));
  const [first] = found;
  if (first === undefined)
    throw recoveryRefused('no data directory was named', 'Specify at least one.');
  const pending = found.filter((copy) => !copy.isNeutral);
  const digests = new Set(pending.map(({ digest }) => digest));
  const terms = new Set(found.map(({ entry }) => entry.term));
  if (digests.size > 1 || terms.size > 1) {
    throw recoveryRefused(
      `entry ${index} is not the same in ${found.map(({ node }) => node.directory).join(' and ')}`,
      'At most one version is committed. Start the nodes, wait until their logs match, then stop them again.',
    );
  }
  const voters = [...votingNames(first.node.membership)];
  const voterCopies = found.filter(({ node }) => voters.includes(node.identity.name));
  return {
    index,
    term: first.entry.term,
    digest: (pending[0] ?? first).digest,
    found,
    voters,
    isMajority: voterCopies.length * 2 > voters.length,
  };
};

/** Rewrites the log in every directory of the plan. */
export const neutralize = async (plan: NeutralizePlan, files: FileSystem): Promise<void> => {
  for (const { node } of plan.found.filter((copy) => !copy.isNeutral)) {
    await rewriteLog(
      node.directory,
      node.stopped,
      `neutralize-${plan.index}`,
      (entry) => (entry.index === plan.index ? neutralEntry(entry) : entry),
      files,
    );
  }
};

const neutralizedError = recordedError(
  'an operator neutralized this entry: nothing of it was applied',
);

const encodeErrorCommand = (
  original: Pick<Command, 'schemaIndex' | 'user' | 'requestId'>,
): Buffer =>
  encodeCommand({
    schemaIndex: original.schemaIndex,
    user: original.user,
    requestId: original.requestId,
    transaction: false,
    changesSchema: false,
    texts: [neutralizedError],
    statements: [{ text: 0, positional: [], named: [] }],
  });

const neutralCommand = (bytes: Uint8Array): Uint8Array => {
  const kind = commandKindOf(bytes);
  switch (kind) {
    case 'sql':
      return encodeErrorCommand(decodeCommand(bytes));
    case 'load-step': {
      // Abandoning the load also discards its chunks.
      const { load, user, requestId } = decodeLoadStep(bytes);
      return encodeLoadStep({ kind: 'abandon', load, user, requestId });
    }
    case 'maintenance':
      return encodeErrorCommand({ schemaIndex: 0, user: '', requestId: '' });
    default:
      return unreachable(kind);
  }
};

/** The replacement for a command entry. It keeps the index, term, time, seed and user. */
export const neutralEntry = (entry: Entry): Entry => {
  const { timeMs, clusterTimeMs, seed, command } = decodeProposal(entry.data);
  return {
    ...entry,
    data: encodeProposal({ timeMs, clusterTimeMs, seed, command: neutralCommand(command) }),
  };
};

export const isNeutral = (entry: Entry): boolean =>
  Buffer.compare(neutralEntry(entry).data, entry.data) === 0;
