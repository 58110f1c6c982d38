// Compares the outcome chains that followers report in heartbeat replies, and decides by majority
// which replicas have diverged.
import {
  type ChainComparison,
  type ChainMark,
  OutcomeMarks,
  type OutcomeNote,
} from './outcome-chain.ts';

/** The last reported state of a follower. */
interface FollowerState {
  readonly marks: OutcomeMarks;
  appliedIndex: number;
  quarantined: boolean;
}

/** One node as `/consistency` shows it. */
export interface ComparedNode {
  readonly id: string;
  readonly appliedIndex: number;
  /** The last index at which it was compared with the leader, or 0. */
  readonly index: number;
  /** Its outcome chain at that index. */
  readonly chain: string;
  /** Undefined if unknown. */
  readonly agrees: boolean | undefined;
  readonly quarantined: boolean;
}

/** The leader's record of every member's outcome chain. */
export class Comparison {
  /** This node's own chain. */
  readonly own = new OutcomeMarks();
  readonly #followers = new Map<string, FollowerState>();

  /** Records a follower's report. */
  record(name: string, { appliedIndex, marks, quarantined }: OutcomeNote): void {
    const follower = this.#followers.get(name) ?? {
      marks: new OutcomeMarks(),
      appliedIndex: 0,
      quarantined: false,
    };
    // The follower has installed a snapshot, so its earlier marks no longer apply.
    if (follower.quarantined && !quarantined) follower.marks.clear();
    follower.marks.truncateAfter(appliedIndex);
    for (const mark of marks) follower.marks.add(mark);
    follower.appliedIndex = appliedIndex;
    follower.quarantined = quarantined;
    this.#followers.set(name, follower);
  }

  /** Drops the followers' reports, which may be stale after a change of term. */
  clearFollowers(): void {
    this.#followers.clear();
  }

  /** A follower's applied index; 0 if it has not reported. */
  appliedIndexOf(name: string): number {
    return this.#followers.get(name)?.appliedIndex ?? 0;
  }

  isQuarantined(name: string): boolean {
    return this.#followers.get(name)?.quarantined ?? false;
  }

  /** Finds the replicas that differ, ignoring those already in quarantine. */
  result(
    self: string,
    voters: readonly string[],
    members: readonly string[],
    outnumber: Outnumber = () => true,
  ): ComparisonResult {
    return compareReplicas({
      self,
      voters,
      outnumber,
      others: members.filter((name) => name !== self && !this.isQuarantined(name)),
      relation: (left, right) => this.#relation(self, left, right),
    });
  }

  /** Describes a node for `/consistency`. */
  describe(self: string, name: string): ComparedNode {
    const last = (marks: OutcomeMarks): ChainMark => marks.last ?? { index: 0, chain: '' };
    if (name === self) {
      const { index, chain } = last(this.own);
      const own = { id: name, appliedIndex: index, index, chain };
      return { ...own, agrees: true, quarantined: false };
    }
    const follower = this.#followers.get(name);
    const comparison: ChainComparison = follower?.marks.compare(this.own) ?? { kind: 'unknown' };
    const index = comparison.kind === 'unknown' ? 0 : comparison.index;
    return {
      id: name,
      appliedIndex: follower?.appliedIndex ?? 0,
      index,
      chain: follower?.marks.at(index) ?? '',
      agrees: comparison.kind === 'unknown' ? undefined : comparison.kind === 'same',
      quarantined: follower?.quarantined ?? false,
    };
  }

  #relation(self: string, left: string, right: string): Relation {
    const marksOf = (name: string): OutcomeMarks | undefined =>
      name === self ? this.own : this.#followers.get(name)?.marks;
    const [a, b] = [marksOf(left), marksOf(right)];
    return a === undefined || b === undefined ? 'unknown' : a.compare(b).kind;
  }
}

/** How two nodes compare. */
export type Relation = 'same' | 'different' | 'unknown';

/** Whether the voters of `side` are more witnesses than `others`; see witnesses.ts. */
export type Outnumber = (side: readonly string[], others: readonly string[]) => boolean;

export interface ReplicaRelations {
  /** The leader. */
  readonly self: string;
  /** All voters, including the leader. */
  readonly voters: readonly string[];
  /** All other members, including learners. */
  readonly others: readonly string[];
  readonly relation: (left: string, right: string) => Relation;
  /** By default, no replica is a copy of another. */
  readonly outnumber?: Outnumber;
}

export type ComparisonResult =
  | { readonly kind: 'agree' }
  /** A majority matches the leader; `nodes` do not. */
  | { readonly kind: 'followers-differ'; readonly nodes: readonly string[] }
  /** `nodes` form a majority that differs from the leader. */
  | { readonly kind: 'leader-differs'; readonly nodes: readonly string[] }
  /** `nodes` differ from the leader, and neither side has a majority. */
  | { readonly kind: 'no-majority'; readonly nodes: readonly string[] }
  /** No rows differ, but `nodes` have a damaged index, and no majority can repair them. */
  | { readonly kind: 'index-damaged'; readonly nodes: readonly string[] };

/**
 * Decides which replicas are wrong. Only a majority of the voters counts, and only if it remains
 * one when copies count as one. A node whose state is unknown supports neither side.
 */
export const compareReplicas = (replicas: ReplicaRelations): ComparisonResult => {
  const { self, voters, others, relation, outnumber = () => true } = replicas;
  const different = others.filter((other) => relation(self, other) === 'different');
  if (different.length === 0) return { kind: 'agree' };
  const isMajority = (side: readonly string[]): boolean => {
    const rest = voters.filter((voter) => !side.includes(voter));
    return side.length > rest.length && outnumber(side, rest);
  };
  const agreeing = voters.filter((voter) => voter === self || relation(self, voter) === 'same');
  if (isMajority(agreeing)) return { kind: 'followers-differ', nodes: different };
  const differingVoters = different.filter((name) => voters.includes(name));
  for (const name of differingVoters) {
    const group = differingVoters.filter(
      (other) => other === name || relation(name, other) === 'same',
    );
    if (isMajority(group)) return { kind: 'leader-differs', nodes: group };
  }
  return { kind: 'no-majority', nodes: different };
};
