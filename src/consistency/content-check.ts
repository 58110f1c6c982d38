// The leader's side of a content check. Every member hashes all user data at the same log index,
// marked by a barrier entry with the check's id. Members that are down or too far behind are
// reported as unknown.
import { indicatesCorruption } from '#db/sqlite/damage.ts';
import { isNodeName } from '#identity/names.ts';
import type { Random } from '#io/random.ts';
import type { Raft } from '#raft/raft.ts';
import type { Transport } from '#transport/transport.ts';
import { callPeer, collectCheck, type HashResult, prepareCheck } from './calls.ts';
import { type ComparisonResult, compareReplicas } from './comparison.ts';
import type { ContentHasher } from './content-hasher.ts';
import { hashMsMax, prepareMsMax, tablesReportedMax } from './limits.ts';

export interface ContentCheckOptions {
  readonly self: string;
  readonly raft: Pick<Raft, 'proposeBarrier' | 'softState'>;
  readonly transport: Pick<Transport, 'call'>;
  readonly hasher: ContentHasher;
  readonly random: Random;
  /** The names of all members and of the voters. */
  readonly members: () => { readonly all: readonly string[]; readonly voters: readonly string[] };
  /** Processes Raft's pending output. */
  readonly drain: () => void;
  readonly wallMs: () => number;
}

/** One node's result in a report. */
export interface CheckedNode {
  readonly id: string;
  readonly digest: string;
  readonly rows: number;
  /** Undefined if unknown. */
  readonly agrees: boolean | undefined;
  /** Tables that differ from the leader's. */
  readonly differingTables: readonly string[];
  /** Why the node has no result. */
  readonly error: string;
}

/** The result of a content check. */
export interface CheckReport {
  readonly index: number;
  readonly startedMs: number;
  readonly tookMs: number;
  readonly result: ComparisonResult;
  readonly nodes: readonly CheckedNode[];
}

export type CheckResult =
  | { readonly kind: 'report'; readonly report: CheckReport }
  | { readonly kind: 'failed'; readonly reason: string };

const idBytes = 16;

/** Runs a check on the leader. Never rejects. */
export const checkContent = async (options: ContentCheckOptions): Promise<CheckResult> => {
  const { self, raft, transport, hasher, random, members, drain, wallMs } = options;
  const startedMs = wallMs();
  const began = performance.now();
  const id = Buffer.from(random.bytes(idBytes)).toString('hex');
  const { all, voters } = members();
  const others = all.filter((name) => name !== self);
  const prepared = await Promise.all([
    hasher.prepare(id),
    ...others.map(async (name) => {
      if (!isNodeName(name)) return false;
      const response = await callPeer(transport, name, prepareCheck, { id }, prepareMsMax);
      return response?.done === true;
    }),
  ]);
  if (prepared[0] !== true) return { kind: 'failed', reason: 'the local reader did not start' };
  const proposal = raft.proposeBarrier(Buffer.from(id, 'hex'));
  drain();
  if (proposal.kind === 'refused') {
    return { kind: 'failed', reason: `the entry was refused: ${proposal.refusal.kind}` };
  }
  const hashes = new Map<string, HashResult>();
  await Promise.all([
    hasher.collect(id).then((hash) => hashes.set(self, hash)),
    ...others.map(async (name) => {
      const response = isNodeName(name)
        ? await callPeer(transport, name, collectCheck, { id }, hashMsMax)
        : undefined;
      hashes.set(name, response ?? { reason: 'it did not respond' });
    }),
  ]);
  const leaderHash = hashes.get(self);
  const report = compareHashes(self, voters, hashes, proposal.index);
  if (leaderHash?.content === undefined && report.result.kind === 'agree') {
    return { kind: 'failed', reason: leaderHash?.reason ?? '' };
  }
  return {
    kind: 'report',
    report: { ...report, startedMs, tookMs: Math.round(performance.now() - began) },
  };
};

/** Compares the members' hashes at `index`. */
export const compareHashes = (
  self: string,
  voters: readonly string[],
  hashes: ReadonlyMap<string, HashResult>,
  index: number,
): Pick<CheckReport, 'index' | 'result' | 'nodes'> => {
  const contentOf = (name: string) => {
    const content = hashes.get(name)?.content;
    return content?.appliedIndex === index ? content : undefined;
  };
  const leaderHash = contentOf(self);
  // A damaged replica differs from any readable one. If all are damaged, none can repair another.
  const isDamaged = (name: string): boolean => indicatesCorruption(hashes.get(name)?.reason ?? '');
  const comparison = compareReplicas({
    self,
    voters,
    others: [...hashes.keys()].filter((name) => name !== self),
    relation: (left, right) => {
      const [a, b] = [contentOf(left), contentOf(right)];
      if (a !== undefined && b !== undefined) return a.digest === b.digest ? 'same' : 'different';
      const isEitherIntact = a !== undefined || b !== undefined;
      return isEitherIntact && (isDamaged(left) || isDamaged(right)) ? 'different' : 'unknown';
    },
  });
  // The only voter is a majority by itself, but not for data that it cannot read.
  const isLeaderUnreadable = leaderHash === undefined && comparison.kind === 'followers-differ';
  const result: ComparisonResult = isLeaderUnreadable
    ? { kind: 'no-majority', nodes: comparison.nodes }
    : comparison;
  const nodes = [...hashes].sort(byName).map(([id, hash]): CheckedNode => {
    const content = contentOf(id);
    const agreesWithoutHash = isDamaged(id) ? false : undefined;
    const isCompared = content !== undefined && leaderHash !== undefined;
    return {
      id,
      digest: content?.digest ?? '',
      rows: content?.rows ?? 0,
      agrees: isCompared ? content.digest === leaderHash.digest : agreesWithoutHash,
      differingTables: isCompared ? tablesThatDiffer(content, leaderHash) : [],
      error: content === undefined ? hash.reason || 'it was at a different log index' : '',
    };
  });
  return { index, result, nodes };
};

const byName = ([left]: readonly [string, unknown], [right]: readonly [string, unknown]): number =>
  left < right ? -1 : 1;

type Tables = Pick<NonNullable<HashResult['content']>, 'tables'>;

const tablesThatDiffer = (follower: Tables, leader: Tables): readonly string[] => {
  const digests = new Map(leader.tables.map(({ name, digest }) => [name, digest]));
  const names = follower.tables.map(({ name }) => name);
  const missing = [...digests.keys()].filter((name) => !names.includes(name));
  const changed = follower.tables.filter(({ name, digest }) => digests.get(name) !== digest);
  return [...changed.map(({ name }) => name), ...missing].slice(0, tablesReportedMax);
};
