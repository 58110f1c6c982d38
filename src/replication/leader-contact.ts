// Estimates the staleness of this node's data from its own monotonic clock: the time since the last
// leader contact, and since the leader last reported a commit index that is now applied here.
// `freshness` and `weak` reads depend on it; consensus does not.
import { leadershipTransferMs } from '#limits.ts';
import type { Message } from '#raft/message.ts';
import type { Raft } from '#raft/raft.ts';
import type { ApplyFeed } from './apply-feed.ts';
import type { RaftDriver } from './raft-driver.ts';

export interface LeaderContactOptions {
  readonly raft: Pick<Raft, 'softState' | 'commitIndex' | 'lastIndex' | 'membership'>;
  readonly driver: Pick<RaftDriver, 'on' | 'addAnnotator'>;
  readonly feed: Pick<ApplyFeed, 'on'>;
  readonly nowMs: () => number;
  readonly electionMs: number;
}

/** The staleness fields of NodeView. */
export interface Ages {
  /** When the ages were measured. */
  readonly atMs: number;
  readonly leaderContactMs: number;
  readonly dataAgeMs: number;
  readonly inheritedIndex: number;
}

/** An upper bound of the commit index at a point in time. */
interface CommitMark {
  readonly index: number;
  readonly atMs: number;
}

const never = Number.NEGATIVE_INFINITY;

export class LeaderContact {
  readonly #options: LeaderContactOptions;
  #checkedMs: number | undefined;
  #ignoreUntilMs = never;
  #contactMs = never;
  #newest: CommitMark = { index: 0, atMs: never };
  /** Not replaced until reached, so that a node that always lags a little still makes progress. */
  #awaited: CommitMark = this.#newest;
  #reachedMs = never;
  /** The term of the leader that this node caught up with after its start. */
  #catchUpTerm = 0;
  /** The term of the last entry that the database holds. */
  #appliedTerm = 0;
  #leadership: CommitMark & { readonly term: number } = { term: 0, index: 0, atMs: never };

  constructor(options: LeaderContactOptions) {
    this.#options = options;
    const { raft, driver, feed } = options;
    // Raft's own commit index in a heartbeat is capped per follower.
    driver.addAnnotator((message) =>
      message.kind === 'heartbeat' ? { ...message, leaderCommitIndex: raft.commitIndex } : message,
    );
    driver.on('received', (messages) => this.#received(messages));
    const onApplied = ({ appliedTerm }: { readonly appliedTerm: number }): void => {
      this.#appliedTerm = Math.max(appliedTerm, this.#appliedTerm);
    };
    feed.on('opened', onApplied);
    feed.on('applied', onApplied);
  }

  #received(messages: readonly Message[]): void {
    const { leader, term } = this.#options.raft.softState;
    for (const message of messages) {
      if (message.from !== leader || message.term !== term) continue;
      if (this.#reachedMs === never) this.#catchUpTerm = term;
      if (message.kind === 'append') {
        // A busy leader repeats an old commit index until its next tick.
        this.#recordContact(
          message.commitIndex > this.#newest.index ? message.commitIndex : undefined,
        );
      }
      if (message.kind === 'heartbeat') this.#recordContact(message.leaderCommitIndex);
    }
  }

  /** The current ages. Must be called several times per election timeout. */
  ages(appliedIndex: number): Ages {
    const { raft } = this.#options;
    const { role, term } = raft.softState;
    const nowMs = role === 'leader' ? this.#recordContact(raft.commitIndex) : this.#now();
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
    const isNew = role === 'leader' && nowMs - this.#leadership.atMs < leadershipTransferMs;
    return {
      atMs: nowMs,
      leaderContactMs: Math.min(nowMs - this.#contactMs, Number.MAX_SAFE_INTEGER),
      dataAgeMs: Math.min(nowMs - this.#reachedMs, Number.MAX_SAFE_INTEGER),
      inheritedIndex: isNew ? this.#leadership.index : 0,
    };
  }

  /** A leader has reported its commit index, and this node has not caught up since it started. */
  get isCatchingUp(): boolean {
    // A new leader's commit index is too low until an entry of its term commits (dissertation 6.4).
    if (this.#appliedTerm < this.#catchUpTerm) return true;
    return this.#newest.atMs !== never && this.#reachedMs === never;
  }

  /** Records leader contact, and the commit index if there is one. Returns the time. */
  #recordContact(index: number | undefined): number {
    const atMs = this.#now();
    if (atMs < this.#ignoreUntilMs && this.#contactMs !== never) return atMs;
    this.#contactMs = atMs;
    if (index === undefined) return atMs;
    // Heartbeats overtake appends, and a new leader may report a lower index than the old one.
    this.#newest = { index: Math.max(index, this.#newest.index), atMs };
    return atMs;
  }

  /**
   * Returns the time and detects process pauses. After a pause, buffered messages may be stale and
   * this node may wrongly believe that it leads. CheckQuorum settles that within two timeouts.
   */
  #now(): number {
    const { raft, electionMs } = this.#options;
    const nowMs = this.#options.nowMs();
    const hasPaused = nowMs - (this.#checkedMs ?? nowMs) > electionMs;
    this.#checkedMs = nowMs;
    if (hasPaused && !(raft.softState.role === 'leader' && raft.membership.voters.length === 1)) {
      this.#ignoreUntilMs = nowMs + 2 * electionMs;
    }
    return nowMs;
  }
}
