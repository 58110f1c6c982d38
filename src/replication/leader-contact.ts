// How old the data of this node may be, by its own monotonic clock alone: when a leader was last
// heard, and when one last told of a commit index that is applied here by now. Consensus does not
// rest on any of it; `freshness` and reads at level `weak` do.
import { takingLeadershipMs } from '#limits.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';

/** What is looked at. */
export interface LeaderContactOptions {
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'lastIndex' | 'membership'>;
  readonly nowMs: () => number;
  readonly electionMs: number;
}

/** The fields of a view that come from here; see NodeView. */
export interface Ages {
  /** When they were true. */
  readonly atMs: number;
  readonly leaderContactMs: number;
  readonly dataAgeMs: number;
  readonly inheritedIndex: number;
}

/** At that time nothing beyond this index was committed. */
interface Mark {
  readonly index: number;
  readonly atMs: number;
}

const never = Number.NEGATIVE_INFINITY;

/** See the head of this file. */
export class LeaderContact {
  readonly #options: LeaderContactOptions;
  #lookedMs: number | undefined;
  #deafUntilMs = never;
  #heardMs = never;
  #newest: Mark = { index: 0, atMs: never };
  /** Held while newer ones come, so that a node which is always a little behind reaches one. */
  #awaited: Mark = this.#newest;
  #reachedMs = never;
  #leadership: Mark & { readonly term: number } = { term: 0, index: 0, atMs: never };

  constructor(options: LeaderContactOptions) {
    this.#options = options;
  }

  /** Heartbeats tell the whole commit index too: their own ends where the follower's log does. */
  withCommit(messages: readonly Message[]): readonly Message[] {
    if (!messages.some(({ kind }) => kind === 'heartbeat')) return messages;
    const leaderCommitIndex = this.#options.raft.commitIndex;
    return messages.map((message) =>
      message.kind === 'heartbeat' ? { ...message, leaderCommitIndex } : message,
    );
  }

  /** Messages that the core has taken. */
  heard(messages: readonly Message[]): void {
    const { leader, term } = this.#options.raft.softState;
    for (const message of messages) {
      if (message.from !== leader || message.term !== term) continue;
      if (message.kind === 'append') this.#mark(message.commitIndex);
      if (message.kind === 'heartbeat') this.#mark(message.leaderCommitIndex);
    }
  }

  /** The ages now; to be asked many times in an election time-out. */
  ages(appliedIndex: number): Ages {
    const { raft } = this.#options;
    const { role, term } = raft.softState;
    const nowMs = role === 'leader' ? this.#mark(raft.commitIndex) : this.#look();
    if (role === 'leader' && term !== this.#leadership.term) {
      this.#leadership = { term, index: raft.lastIndex, atMs: nowMs };
    }
    if (appliedIndex >= this.#awaited.index) {
      this.#reachedMs = this.#awaited.atMs;
      this.#awaited = this.#newest;
    }
    if (appliedIndex >= this.#newest.index) {
      this.#reachedMs = this.#newest.atMs;
      this.#awaited = this.#newest;
    }
    const isNew = role === 'leader' && nowMs - this.#leadership.atMs < takingLeadershipMs;
    return {
      atMs: nowMs,
      leaderContactMs: Math.min(nowMs - this.#heardMs, Number.MAX_SAFE_INTEGER),
      dataAgeMs: Math.min(nowMs - this.#reachedMs, Number.MAX_SAFE_INTEGER),
      inheritedIndex: isNew ? this.#leadership.index : 0,
    };
  }

  /** A leader has told how far the cluster is, and since its start this node has not been there. */
  get isReturning(): boolean {
    return this.#newest.atMs !== never && this.#reachedMs === never;
  }

  /** Gives the time. Without an index it is a sign of life only: of a leader too old to tell. */
  #mark(index: number | undefined): number {
    const atMs = this.#look();
    if (atMs < this.#deafUntilMs && this.#heardMs !== never) return atMs;
    this.#heardMs = atMs;
    if (index === undefined) return atMs;
    // Heartbeats overtake appends, and a new leader may know of less than the old one told.
    this.#newest = { index: Math.max(index, this.#newest.index), atMs };
    return atMs;
  }

  /**
   * Gives the time. Behind a pause of this process what it reads may have waited all that time, and
   * it may lead in its own eyes only: its check of the quorum tells within two time-outs.
   */
  #look(): number {
    const { raft, electionMs } = this.#options;
    const nowMs = this.#options.nowMs();
    const hasPaused = nowMs - (this.#lookedMs ?? nowMs) > electionMs;
    this.#lookedMs = nowMs;
    if (hasPaused && !(raft.softState.role === 'leader' && raft.membership.voters.length === 1)) {
      this.#deafUntilMs = nowMs + 2 * electionMs;
    }
    return nowMs;
  }
}
