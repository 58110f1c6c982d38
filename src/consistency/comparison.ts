// What the leader knows of its followers' outcome chains, from the notes in their answers to
// heartbeats, and who differs by them.
import { type ChainMark, type Compared, OutcomeMarks, type OutcomeNote } from './outcome-chain.ts';

/** What is known of one follower. */
interface Heard {
  readonly marks: OutcomeMarks;
  appliedIndex: number;
  quarantined: boolean;
}

/** One node as `/consistency` shows it. */
export interface ComparedNode {
  readonly id: string;
  readonly appliedIndex: number;
  /** The last index at which it was compared with the leader; 0: never. */
  readonly index: number;
  /** Its chain there. */
  readonly chain: string;
  /** Undefined: not known. */
  readonly agrees: boolean | undefined;
  readonly quarantined: boolean;
}

/** See the head of this file. */
export class Comparison {
  /** This node's own chain. */
  readonly own = new OutcomeMarks();
  readonly #heard = new Map<string, Heard>();

  /** A follower told how it stands. */
  hear(name: string, { appliedIndex, marks, quarantined }: OutcomeNote): void {
    const known = this.#heard.get(name) ?? {
      marks: new OutcomeMarks(),
      appliedIndex: 0,
      quarantined: false,
    };
    // Another database is in use there: what the old one did says nothing of it.
    if (known.quarantined && !quarantined) known.marks.forget();
    known.marks.forgetBehind(appliedIndex);
    for (const mark of marks) known.marks.add(mark);
    known.appliedIndex = appliedIndex;
    known.quarantined = quarantined;
    this.#heard.set(name, known);
  }

  /** This node leads again, or no more: what was heard before may be of long ago. */
  forgetOthers(): void {
    this.#heard.clear();
  }

  /** How far a follower's database is; 0 when it has not told. */
  appliedIndexOf(name: string): number {
    return this.#heard.get(name)?.appliedIndex ?? 0;
  }

  /** Whether a follower says that its data is not served. */
  isQuarantined(name: string): boolean {
    return this.#heard.get(name)?.quarantined ?? false;
  }

  /** Who differs. Those that are quarantined are known to, and are not asked about again. */
  verdict(self: string, voters: readonly string[], all: readonly string[]): Verdict {
    return verdictOf({
      self,
      voters,
      others: all.filter((name) => name !== self && !this.isQuarantined(name)),
      relation: (left, right) => this.#relation(self, left, right),
    });
  }

  /** One node, for people. */
  describe(self: string, name: string): ComparedNode {
    const last = (marks: OutcomeMarks): ChainMark => marks.last ?? { index: 0, chain: '' };
    if (name === self) {
      const { index, chain } = last(this.own);
      const own = { id: name, appliedIndex: index, index, chain };
      return { ...own, agrees: true, quarantined: false };
    }
    const heard = this.#heard.get(name);
    const compared: Compared = heard?.marks.compare(this.own) ?? { kind: 'unknown' };
    const index = compared.kind === 'unknown' ? 0 : compared.index;
    return {
      id: name,
      appliedIndex: heard?.appliedIndex ?? 0,
      index,
      chain: heard?.marks.at(index) ?? '',
      agrees: compared.kind === 'unknown' ? undefined : compared.kind === 'same',
      quarantined: heard?.quarantined ?? false,
    };
  }

  #relation(self: string, left: string, right: string): Relation {
    const marksOf = (name: string): OutcomeMarks | undefined =>
      name === self ? this.own : this.#heard.get(name)?.marks;
    const [a, b] = [marksOf(left), marksOf(right)];
    return a === undefined || b === undefined ? 'unknown' : a.compare(b).kind;
  }
}

// Who is wrong when replicas differ: a pure function of who agrees with whom. Only voters decide,
// and only a majority of all of them is believed; who is not known counts for nobody.

/** How two nodes compare. */
export type Relation = 'same' | 'different' | 'unknown';

/** What the leader knows. */
export interface VerdictQuestion {
  /** The leader. */
  readonly self: string;
  /** Every voter, the leader too. */
  readonly voters: readonly string[];
  /** Every other member, learners too. */
  readonly others: readonly string[];
  readonly relation: (left: string, right: string) => Relation;
}

/** What follows from it. */
export type Verdict =
  | { readonly kind: 'agree' }
  /** A majority does as the leader does; these do not. */
  | { readonly kind: 'followers-differ'; readonly nodes: readonly string[] }
  /** A majority agrees, and the leader is not of it. */
  | { readonly kind: 'leader-differs'; readonly nodes: readonly string[] }
  /** These differ from the leader, and nobody has a majority: who is right is not known. */
  | { readonly kind: 'no-majority'; readonly nodes: readonly string[] };

/** The verdict; `agree` where no difference is known. */
export const verdictOf = (question: VerdictQuestion): Verdict => {
  const { self, voters, others, relation } = question;
  const different = others.filter((other) => relation(self, other) === 'different');
  if (different.length === 0) return { kind: 'agree' };
  const quorum = Math.floor(voters.length / 2) + 1;
  const withLeader = voters.filter(
    (voter) => voter === self || relation(self, voter) === 'same',
  ).length;
  if (withLeader >= quorum) return { kind: 'followers-differ', nodes: different };
  const against = different.filter((name) => voters.includes(name));
  for (const name of against) {
    const group = against.filter((other) => other === name || relation(name, other) === 'same');
    if (group.length >= quorum) return { kind: 'leader-differs', nodes: group };
  }
  return { kind: 'no-majority', nodes: different };
};
