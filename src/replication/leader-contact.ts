// Estimates the staleness of this node's data from its own monotonic clock: the time since the last
// leader contact, and since the leader last reported a commit index that is now applied here.
// `freshness` depends on it; consensus does not.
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

/** The staleness fields of NodeView. An age is `Number.MAX_SAFE_INTEGER` until it is known. */
export interface Ages {
  /** When the ages were measured, in monotonic time. */
  readonly atMs: number;
  /** The time since the last message of a leader. */
  readonly leaderContactMs: number;
  /** Everything that was committed this long ago has been applied here. */
  readonly dataAgeMs: number;
  /**
   * On a leader, the last entry of earlier terms; otherwise 0. The log up to there has every write
   * that earlier leaders have acknowledged (dissertation 3.6.3), so weak reads wait for it.
   */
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
  /** When the clock was last read. A long gap means that the process was paused. */
  #checkedMs: number | undefined;
  #ignoreUntilMs = never;
  #contactMs = never;
  #newest: CommitMark = { index: 0, atMs: never };
  /**
   * The mark that the database is working towards. Under steady writes a follower never reaches
   * `#newest`, so by that alone its data would seem to get older and older.
   */
  #awaited: CommitMark = this.#newest;
  /** The time of the newest mark that the database has reached. */
  #reachedMs = never;
  /** The term of the leader that this node caught up with after its start. */
  #catchUpTerm = 0;
  /** The term of the last entry that the database holds. */
  #appliedTerm = 0;
  /** The last term in which this node has led, and the entry before its first one. */
  #leadership = { term: 0, inheritedIndex: 0 };

  constructor(options: LeaderContactOptions) {
    this.#options = options;
    const { raft, driver, feed } = options;
    // Raft caps the commit index in a heartbeat at what the follower has. A follower that is far
    // behind would take that for the cluster's, and its data for fresh.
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
        // A busy leader repeats an old commit index until its next tick. Taking that as current
        // would make the data seem fresher than it is.
        const hasAdvanced = message.commitIndex > this.#newest.index;
        this.#recordContact(hasAdvanced ? message.commitIndex : undefined);
      }
      if (message.kind === 'heartbeat') this.#recordContact(message.leaderCommitIndex);
    }
  }

  /**
   * The current ages. Call it several times per election timeout, because a longer gap is taken for
   * a pause of the process.
   */
  ages(appliedIndex: number): Ages {
    const { raft } = this.#options;
    const { role, term } = raft.softState;
    const nowMs = role === 'leader' ? this.#recordContact(raft.commitIndex) : this.#now();
    if (role === 'leader' && term !== this.#leadership.term) {
      this.#leadership = { term, inheritedIndex: raft.lastIndex - 1 };
    }
    if (appliedIndex >= this.#awaited.index) {
      this.#reachedMs = this.#awaited.atMs;
      this.#awaited = this.#newest;
    }
    if (appliedIndex >= this.#newest.index) {
      this.#reachedMs = this.#newest.atMs;
      this.#awaited = this.#newest;
    }
    return {
      atMs: nowMs,
      leaderContactMs: Math.min(nowMs - this.#contactMs, Number.MAX_SAFE_INTEGER),
      dataAgeMs: Math.min(nowMs - this.#reachedMs, Number.MAX_SAFE_INTEGER),
      inheritedIndex: role === 'leader' ? this.#leadership.inheritedIndex : 0,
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
    const mayPredatePause = atMs < this.#ignoreUntilMs && this.#contactMs !== never;
    if (mayPredatePause) return atMs;
    this.#contactMs = atMs;
    if (index === undefined) return atMs;
    // Heartbeats overtake appends, and a new leader may report a lower index than the old one. What
    // was committed stays so, and a lower mark would be reached too early.
    this.#newest = { index: Math.max(index, this.#newest.index), atMs };
    return atMs;
  }

  /**
   * Returns the time and detects process pauses. After a pause, buffered messages may be stale and
   * this node may wrongly believe that it leads. CheckQuorum settles that within two timeouts.
   */
  #now(): number {
    const { electionMs } = this.#options;
    const nowMs = this.#options.nowMs();
    const hasPaused = nowMs - (this.#checkedMs ?? nowMs) > electionMs;
    this.#checkedMs = nowMs;
    if (hasPaused && !this.#leadsAlone) this.#ignoreUntilMs = nowMs + 2 * electionMs;
    return nowMs;
  }

  /** No other node can have been elected in place of the only voter, however long it paused. */
  get #leadsAlone(): boolean {
    const { raft } = this.#options;
    return raft.softState.role === 'leader' && raft.membership.voters.length === 1;
  }
}
