// Takes the sting out of a committed entry that no writer can finish: on a majority, in the same
// place of the log, it becomes an entry that records an error and does nothing but what some
// database has committed of it already. Nodes that were left out find out by themselves that their
// log has another one, and get an image.

import { CodedError } from '#errors.ts';
import type { FileSystem } from '#io/file-system.ts';
import { votingNames } from '#node/voting-names.ts';
import type { Entry } from '#raft/entry.ts';
import { logIndex } from '#raft/log-index.ts';
import { entryDigest } from './entry-digest.ts';
import { keptBy, keptMax, neutralEntry, uncutEntry } from './neutral-entry.ts';
import { rewriteLog } from './rewrite-log.ts';
import type { StoppedNode } from './stopped-node.ts';

/** An entry as it stands in one node's log. */
export interface FoundEntry {
  readonly node: StoppedNode;
  readonly entry: Entry;
  readonly digest: string;
  /** It is neutral already, with so many statements kept; undefined: it is not. */
  readonly kept: number | undefined;
  /** Its statements that this node has committed. */
  readonly done: number;
}

/** What neutralizing would do. */
export interface NeutralizePlan {
  readonly index: number;
  readonly term: number;
  /** Of the entry as it was. */
  readonly digest: string;
  /** Its first statements that stay: a request without `transaction` is committed one by one. */
  readonly kept: number;
  readonly found: readonly FoundEntry[];
  readonly voters: readonly string[];
  /** The folders at hand are of a majority of the voters. */
  readonly isMajority: boolean;
}

const guard = (what: string, hint: string): CodedError =>
  new CodedError('recovery_refused', what, { hint });

const find = async (node: StoppedNode, index: number): Promise<FoundEntry> => {
  const { folder, writer, stopped } = node;
  const [entry] = await stopped.log.read(logIndex(index), 1);
  if (entry?.index !== index) {
    throw guard(
      `entry ${index} is not in the log of ${folder}`,
      'Leave this folder out: the node gets what it lacks from the others.',
    );
  }
  if (entry.kind !== 'command') {
    throw guard(
      `entry ${index} is no write: it is a ${entry.kind}, which every writer finishes`,
      'The alarm of the node (stockade status, or its log) names the entry.',
    );
  }
  if (writer.state.appliedIndex >= index) {
    throw guard(
      `the database of ${folder} holds entry ${index} already`,
      'Leave this folder out: what was applied cannot be taken back here.',
    );
  }
  const { appliedIndex, statementsDone } = writer.state;
  const done = appliedIndex === index - 1 ? statementsDone : 0;
  const kept = keptBy(entry);
  // Who learns of a higher --keep runs the line again, with the hash that all machines printed.
  const digest = entryDigest((kept ?? 0) > 0 ? uncutEntry(entry) : entry);
  return { node, entry, digest, kept, done };
};

/** All nodes must keep the same, and none less than it has. A cut can be made anew: it has all. */
const requireKept = ({ node, entry, kept, done }: FoundEntry, wanted: number): void => {
  const { folder } = node;
  const { index } = entry;
  if (kept === 0 && wanted > 0) {
    throw guard(
      `entry ${index} is neutral in ${folder} with 0 of its statements kept, not ${wanted}`,
      `Unless that node has run since, put raft.before-neutralize-${index} back in the place of raft.`,
    );
  }
  if (done > wanted) {
    throw guard(
      `the database of ${folder} holds ${done} statements of entry ${index}, more than ${wanted}`,
      `Give --keep ${done} on every machine, or leave this folder out.`,
    );
  }
  if (wanted > keptMax(entry)) {
    throw guard(
      `no node can have committed ${wanted} statements of entry ${index}`,
      'Give the highest --keep that a machine prints.',
    );
  }
};

/**
 * Looks for the entry in all folders.
 *
 * @param keep statements that stay, as another machine has said; else the most that a folder has
 * @throws CodedError `recovery_refused` when it is not the same entry everywhere, or not one to
 *   neutralize
 */
export const planNeutralize = async (
  nodes: readonly StoppedNode[],
  index: number,
  keep?: number,
): Promise<NeutralizePlan> => {
  const found = await Promise.all(nodes.map((node) => find(node, index)));
  const [first] = found;
  if (first === undefined) throw guard('no data folder was named', 'Name at least one.');
  const open = found.filter((one) => one.kept === undefined);
  const digests = new Set(open.map(({ digest }) => digest));
  const terms = new Set(found.map(({ entry }) => entry.term));
  if (digests.size > 1 || terms.size > 1) {
    throw guard(
      `entry ${index} is not the same in ${found.map(({ node }) => node.folder).join(' and ')}`,
      'It is committed on one of them at most: start the nodes, let them agree, stop them again.',
    );
  }
  const kept = keep ?? Math.max(...found.map((one) => Math.max(one.done, one.kept ?? 0)));
  for (const one of found) requireKept(one, kept);
  const voters = [...votingNames(first.node.membership)];
  const here = found.filter(({ node }) => voters.includes(node.identity.name));
  return {
    index,
    term: first.entry.term,
    digest: (open[0] ?? first).digest,
    kept,
    found,
    voters,
    isMajority: here.length * 2 > voters.length,
  };
};

/** Does it, in every folder of the plan. */
export const neutralize = async (plan: NeutralizePlan, files: FileSystem): Promise<void> => {
  for (const { node, kept } of plan.found) {
    if (kept === plan.kept) continue;
    await rewriteLog(
      node.folder,
      node.stopped,
      `neutralize-${plan.index}`,
      (entry) => (entry.index === plan.index ? neutralEntry(entry, plan.kept) : entry),
      files,
    );
  }
};
