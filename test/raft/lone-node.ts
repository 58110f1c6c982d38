// A single node for testing one rule at a time. Tests script its peers and inspect its output.
import assert from 'node:assert/strict';
import type { Membership } from '#raft/membership.ts';
import type { Append, Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { RaftOptions } from '#raft/raft-state.ts';
import { type Entry, type EntryKind, logIndex, nodeId, type Term, term } from '#raft/types.ts';
import { bootstrapContents, type Cluster, command, createCluster, type Member } from './cluster.ts';
import { jsonCodec, membershipOf } from './membership-codec.ts';
import { type DiskContents, emptyContents } from './memory-disk.ts';

/** The node 'a'. */
export interface LoneNode {
  readonly cluster: Cluster;
  readonly member: Member;
  readonly raft: Raft;
  /** Delivers a message, processes the resulting Readys and returns the messages sent. */
  receive(message: Message): readonly Message[];
  /** Returns and clears the messages sent. */
  sent(): readonly Message[];
  /** Makes `a` leader of its next term with the votes of all others. */
  becomeLeader(): void;
}

export const a = nodeId('a');
export const b = nodeId('b');
export const c = nodeId('c');

/** Command entries with these terms, starting at index `from`. */
export const entriesOf = (from: number, ...terms: readonly number[]): Entry[] =>
  terms.map((value, position) => entryAt(from + position, value));

export const entryAt = (
  index: number,
  inTerm: number,
  kind: EntryKind = 'command',
  data: Uint8Array = new Uint8Array([index, inTerm]),
): Entry => ({ index: logIndex(index), term: term(inTerm), kind, data });

/** A configuration entry. */
export const configurationAt = (index: number, inTerm: number, membership: Membership): Entry =>
  entryAt(
    index,
    inTerm,
    'configuration',
    jsonCodec.encode({ membership, context: new Uint8Array(0) }),
  );

/** The bootstrap node's disk: entry 1 in term 1, then entries of these terms. */
export const contentsWith = (
  voters: readonly string[],
  terms: readonly number[] = [],
  learners: readonly string[] = [],
): DiskContents => {
  const created = bootstrapContents(voters, learners);
  const entries = [...created.entries, ...entriesOf(2, ...terms)];
  const last = entries.at(-1)?.term ?? term(1);
  return { ...created, entries, hardState: { ...created.hardState, term: last } };
};

/** Starts 'a' with these contents. */
export const createLoneNode = (
  contents: DiskContents = emptyContents(),
  options: Partial<RaftOptions> = {},
): LoneNode => {
  const cluster = createCluster(options);
  const member = cluster.add('a', contents);
  const sent = (): readonly Message[] => cluster.wire.splice(0);
  const receive = (message: Message): readonly Message[] => {
    member.node.raft.step(message);
    cluster.settle('a');
    return sent();
  };
  return {
    cluster,
    member,
    get raft() {
      return member.node.raft;
    },
    receive,
    sent,
    becomeLeader() {
      member.node.raft.campaign();
      cluster.settle('a');
      // First the PreVote, then the election.
      for (const phase of ['pre-candidate', 'candidate']) {
        if (member.node.raft.softState.role !== phase) break;
        for (const message of sent()) {
          if (message.kind === 'vote-request') member.node.raft.step(grantOf(message));
        }
        cluster.settle('a');
      }
    },
  };
};

const grantOf = ({
  to,
  from,
  term: inTerm,
  preVote,
}: Message & { kind: 'vote-request' }): Message => ({
  kind: 'vote-reply',
  from: to,
  to: from,
  term: inTerm,
  preVote,
  granted: true,
});

interface AppendParts {
  readonly from?: typeof b;
  readonly term: number;
  readonly prev: readonly [index: number, term: number];
  readonly entries?: readonly Entry[];
  readonly commit?: number;
}

export const appendMessage = (parts: AppendParts): Message => ({
  kind: 'append',
  from: parts.from ?? b,
  to: a,
  term: term(parts.term),
  prevIndex: logIndex(parts.prev[0]),
  prevTerm: term(parts.prev[1]),
  entries: parts.entries ?? [],
  commitIndex: logIndex(parts.commit ?? 0),
});

export const acceptedBy = (from: typeof b, inTerm: Term | number, match: number): Message => ({
  kind: 'append-reply',
  from,
  to: a,
  term: term(inTerm),
  accepted: true,
  matchIndex: logIndex(match),
});

export const heartbeatMessage = (
  inTerm: number,
  commit = 0,
  from = b,
  readContext = 0,
): Message => ({
  kind: 'heartbeat',
  from,
  to: a,
  term: term(inTerm),
  commitIndex: logIndex(commit),
  readContext,
});

interface VoteParts {
  readonly from?: typeof b;
  readonly term: number;
  readonly last: readonly [index: number, term: number];
  readonly preVote?: boolean;
  readonly transfer?: boolean;
}

export const voteRequestMessage = (parts: VoteParts): Message => ({
  kind: 'vote-request',
  from: parts.from ?? b,
  to: a,
  term: term(parts.term),
  preVote: parts.preVote ?? false,
  transfer: parts.transfer ?? false,
  lastIndex: logIndex(parts.last[0]),
  lastTerm: term(parts.last[1]),
});

export const snapshotMessage = (
  inTerm: number,
  index: number,
  indexTerm: number,
  from = b,
): Message => ({
  kind: 'snapshot',
  from,
  to: a,
  term: term(inTerm),
  index: logIndex(index),
  indexTerm: term(indexTerm),
  membership: membershipOf(['a', 'b', 'c']),
});

export const appendsTo = (to: string, messages: readonly Message[]): Append[] =>
  messages.filter((message) => message.kind === 'append').filter((append) => append.to === to);

/** A leader of three whose log is `1 2(barrier)` and whose followers have all of it. */
export const createLeaderOfThree = (options = {}): LoneNode => {
  const node = createLoneNode(contentsWith(['a', 'b', 'c']), options);
  node.becomeLeader();
  for (const follower of [b, c]) {
    node.receive(acceptedBy(follower, 2, 1));
    node.receive(acceptedBy(follower, 2, 2));
  }
  node.sent();
  return node;
};

export const propose = (node: LoneNode, ...texts: readonly string[]): readonly Message[] => {
  for (const text of texts) assert.equal(node.raft.propose(command(text)).kind, 'accepted');
  node.cluster.settle('a');
  return node.sent();
};
