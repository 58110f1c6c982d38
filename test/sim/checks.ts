// Safety properties, checked at every step. They rely only on what each node persisted, sent,
// committed and applied.
import { membersOf } from '#raft/configuration.ts';
import type { Message } from '#raft/message.ts';
import { quorumVote } from '#raft/quorum.ts';
import type { Ready } from '#raft/ready.ts';
import {
  type Entry,
  type HardState,
  indexAfter,
  type LogIndex,
  logIndex,
  type NodeId,
  type Term,
  term as termOf,
  termZero,
} from '#raft/types.ts';
import { describeMessage } from '#test/raft/describe-ready.ts';
import { type DiskContents, lastIndexOf, termOn } from '../raft/memory-disk.ts';
import type { TestNode } from '../raft/test-node.ts';
import { commandOf } from './workload.ts';

type CheckedNode = Pick<TestNode, 'id' | 'raft' | 'disk'>;

/** A property that did not hold. */
export class SimulationFailure extends Error {
  override readonly name = 'SimulationFailure';
}

const check = (condition: boolean, reason: string | (() => string)): void => {
  if (condition) return;
  throw new SimulationFailure(typeof reason === 'string' ? reason : reason());
};

/** A node's last observed state in its current incarnation. */
interface ObservedState {
  commitIndex: LogIndex;
  term: Term;
  isLeader: boolean;
}

/** The checkers of one run. */
export interface Checks {
  /** Terms that had a leader. */
  readonly leaders: ReadonlyMap<Term, NodeId>;
  readonly commitIndex: number;
  onStart(node: CheckedNode): void;
  /** Called before a Ready is processed. */
  onReady(node: CheckedNode, ready: Ready): void;
  onSend(node: CheckedNode, message: Message): void;
  onApplied(node: CheckedNode, entry: Entry): void;
  /** Called right after a node has processed its Readys. */
  afterTurn(node: CheckedNode, turn?: { readonly isMidTurn: boolean }): void;
  /** Called when a disk's durable contents change. */
  onSynced(id: NodeId, before: HardState, contents: DiskContents): void;
}

/**
 * @param diskOf returns a node's durable state, whether or not it is running
 * @param beginsWithSnapshot entry 1 of term 1 is committed from the start, on one disk
 */
export const createChecks = (
  diskOf: (id: NodeId) => DiskContents | undefined,
  beginsWithSnapshot = false,
): Checks => {
  const leaders = new Map<Term, NodeId>();
  const observed = new Map<CheckedNode, ObservedState>();
  const entries = new Map<string, { readonly entry: Entry; readonly prevTerm: Term | undefined }>();
  const committedTerms: (Term | undefined)[] = [termZero];
  const committedInTerm: (Term | undefined)[] = [termZero];
  const applied = new Map<LogIndex, Entry>();
  const appliedCommands = new Map<string, LogIndex>();
  let commitIndex = 0;
  if (beginsWithSnapshot) {
    commitIndex = 1;
    committedTerms.push(termOf(1));
    committedInTerm.push(termOf(1));
  }

  /** Log matching (3.5): an entry is the same everywhere, and so is the one before it. */
  const checkLogMatching = (node: CheckedNode, ready: Ready): void => {
    let prevTerm =
      ready.snapshot?.term ??
      (ready.entries[0] === undefined
        ? undefined
        : termOn(node.disk.written, indexAfter(ready.entries[0].index, -1)));
    for (const entry of ready.entries) {
      const key = `${entry.index}/${entry.term}`;
      const known = entries.get(key);
      if (known === undefined) entries.set(key, { entry, prevTerm });
      else {
        const isSame = known.entry.kind === entry.kind && known.entry.data === entry.data;
        check(isSame, `log matching: ${node.id} holds another entry ${key}`);
        check(
          known.prevTerm === undefined || prevTerm === undefined || known.prevTerm === prevTerm,
          `log matching: ${node.id} holds another entry before ${key}`,
        );
      }
      prevTerm = entry.term;
    }
  };

  /** Leader append-only (3.6.2) and the Ready contract. */
  const checkReady = (node: CheckedNode, ready: Ready): void => {
    const { role } = ready.softState;
    check(
      !beginsWithSnapshot || ready.entries[0]?.index !== 1,
      `${node.id} begins its log without the first snapshot`,
    );
    if (role === 'leader') {
      check(ready.truncateFrom === undefined, `leader append-only: ${node.id} truncates its log`);
      check(ready.snapshot === undefined, `leader append-only: ${node.id} replaces its log`);
    }
    check(
      ready.mustSync ===
        (ready.entries.length > 0 ||
          ready.hardState !== undefined ||
          ready.truncateFrom !== undefined ||
          ready.snapshot !== undefined),
      `${node.id} must request a sync exactly when there is something to write`,
    );
    check(ready.commitIndex <= node.raft.commitIndex, `${node.id} applies an uncommitted entry`);
  };

  const hasDurableEntry = (id: NodeId, index: LogIndex, term: Term): boolean => {
    const contents = diskOf(id);
    if (contents === undefined) return false;
    return contents.compactedIndex >= index || termOn(contents, index) === term;
  };

  /** Commit never passes what a quorum has on disk (3.5, 10.2.1); only leaders commit first. */
  const checkNewCommit = (node: CheckedNode, before: ObservedState): void => {
    const { raft, disk } = node;
    check(
      // A removed leader commits its removal and steps down in one turn.
      raft.softState.role === 'leader' || (before.isLeader && raft.softState.term === before.term),
      () => `${node.id} commits ${raft.commitIndex} before any leader does`,
    );
    for (let index = indexAfter(raft.commitIndex, 0); index > commitIndex;) {
      const term = termOn(disk.written, index);
      if (committedTerms[index] === undefined) committedTerms[index] = term;
      committedInTerm[index] ??= raft.softState.term;
      index = indexAfter(index, -1);
    }
    commitIndex = raft.commitIndex;
    const term = termOn(disk.written, raft.commitIndex);
    check(term === raft.softState.term, `${node.id} commits an entry of another term by counting`);
    if (term === undefined) return;
    const result = quorumVote(raft.membership, (id) => hasDurableEntry(id, raft.commitIndex, term));
    check(result === 'won', () => {
      const names = membersOf(raft.membership).filter((id) =>
        hasDurableEntry(id, raft.commitIndex, term),
      );
      return `${node.id} commits ${raft.commitIndex} that only ${names.join(' ')} have on disk`;
    });
  };

  /** Leader completeness (3.6.3): a leader has every committed entry. */
  const checkNewLeader = (node: CheckedNode): void => {
    const { term } = node.raft.softState;
    const other = leaders.get(term);
    check(
      other === undefined || other === node.id,
      `election safety: ${node.id} and ${other} are both leaders of term ${term}`,
    );
    if (other !== undefined) return;
    leaders.set(term, node.id);
    // A leader elected late in a superseded term need not have the entries of later terms.
    const last = logIndex(
      Math.max(
        0,
        committedInTerm.findLastIndex((inTerm) => (inTerm ?? 0) < term),
      ),
    );
    check(
      node.disk.written.compactedIndex > last ||
        termOn(node.disk.written, last) === committedTerms[last],
      `leader completeness: ${node.id} is the leader of term ${term} without committed entry ${last}`,
    );
  };

  const checkCommit = (node: CheckedNode, before: ObservedState, isMidTurn: boolean): void => {
    const { raft, disk } = node;
    check(raft.commitIndex >= before.commitIndex, `the commit index of ${node.id} decreased`);
    if (raft.commitIndex > commitIndex) checkNewCommit(node, before);
    const { compactedIndex } = disk.written;
    if (raft.commitIndex === before.commitIndex || raft.commitIndex < compactedIndex) return;
    // In mid-turn, a node may not yet have written entries that it knows are committed.
    if (isMidTurn) return;
    check(
      termOn(disk.written, raft.commitIndex) === committedTerms[raft.commitIndex],
      () => `${node.id} commits a different entry at ${raft.commitIndex}`,
    );
  };

  /** The state that a message depends on must be durable before it is sent (3.8). */
  const checkDurable = (node: CheckedNode, message: Message): void => {
    const { durable } = node.disk;
    const { term, votedFor } = durable.hardState;
    const requireDurable = (condition: boolean, dependency: string): void =>
      check(
        condition,
        () =>
          `${describeMessage(message)} was sent before ${dependency} was on disk (${term}/${votedFor})`,
      );
    const isBinding =
      message.kind === 'append-reply' || (message.kind === 'vote-reply' && !message.preVote);
    if (isBinding || message.kind === 'append' || message.kind === 'heartbeat-reply') {
      requireDurable(term >= message.term, 'its term');
    }
    // A response from an earlier term may acknowledge an entry that has since been replaced, even
    // by the write that the response waited for.
    const isFromEarlierTerm = node.raft.softState.term > message.term;
    if (message.kind === 'append-reply' && message.accepted && !isFromEarlierTerm) {
      requireDurable(lastIndexOf(durable) >= message.matchIndex, 'what it acknowledges');
      const { matchIndex } = message;
      requireDurable(
        durable.compactedIndex >= matchIndex ||
          termOn(durable, matchIndex) === termOn(node.disk.written, matchIndex) ||
          termOn(node.disk.written, matchIndex) === undefined,
        'the entry it acknowledges',
      );
    }
    if (message.kind === 'vote-reply' && message.granted && !message.preVote) {
      requireDurable(term > message.term || votedFor === message.to, 'its vote');
    }
    if (message.kind === 'vote-request' && !message.preVote) {
      requireDurable(
        term > message.term || (term === message.term && votedFor === node.id),
        'its vote',
      );
    }
  };

  return {
    leaders,
    get commitIndex() {
      return commitIndex;
    },
    onStart(node) {
      const { commitIndex: commit, softState } = node.raft;
      observed.set(node, { commitIndex: commit, term: softState.term, isLeader: false });
      check(
        softState.term >= node.disk.durable.hardState.term,
        `the term of ${node.id} decreased after a restart`,
      );
    },
    onReady(node, ready) {
      checkReady(node, ready);
      checkLogMatching(node, ready);
    },
    onSend: checkDurable,
    onApplied(node, entry) {
      check(
        (committedTerms[entry.index] ?? entry.term) === entry.term,
        () => `state machine safety: ${node.id} applies another entry ${entry.index}`,
      );
      const other = applied.get(entry.index);
      check(
        other === undefined || (other.term === entry.term && other.data === entry.data),
        () => `state machine safety: ${node.id} applies another entry ${entry.index}`,
      );
      check(
        entry.index <= lastIndexOf(node.disk.durable),
        `${node.id} applies an entry that is not durable`,
      );
      applied.set(entry.index, entry);
      const id = commandOf(entry)?.id;
      if (id === undefined) return;
      const before = appliedCommands.get(id);
      check(
        before === undefined || before === entry.index,
        `command ${id} is applied at ${before} and at ${entry.index}`,
      );
      appliedCommands.set(id, entry.index);
    },
    afterTurn(node, { isMidTurn } = { isMidTurn: false }) {
      const before = observed.get(node);
      if (before === undefined) return;
      const { softState } = node.raft;
      check(softState.term >= before.term, `the term of ${node.id} decreased`);
      if (softState.role === 'leader') checkNewLeader(node);
      checkCommit(node, before, isMidTurn);
      if (!isMidTurn) before.commitIndex = node.raft.commitIndex;
      before.term = softState.term;
      before.isLeader = softState.role === 'leader';
    },
    onSynced(id, before, { hardState }) {
      check(hardState.term >= before.term, `the term on the disk of ${id} decreased`);
      check(
        hardState.term > before.term ||
          before.votedFor === undefined ||
          hardState.votedFor === before.votedFor,
        `${id} voted twice in term ${hardState.term}`,
      );
    },
  };
};
