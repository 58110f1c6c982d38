// ReadIndex for linearizable reads (Raft dissertation, 6.4). Requests of one event-loop turn share
// a round of quorum confirmation. A request never joins a round that has already started, because
// that round's index may lack a write that was acknowledged since.
import type { ReadIndexReply } from '#protocol/backend.ts';
import { backendRefusalOf, refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { ReadState } from '#raft/ready.ts';
import type { RaftDriver } from './raft-driver.ts';

type ReadIndexCallback = (reply: ReadIndexReply) => void;

export class ReadRounds {
  readonly #raft: Raft;
  #nextRound: ReadIndexCallback[] = [];
  /**
   * The rounds that wait for a quorum, by the number (context) that Raft returns with the result.
   */
  readonly #rounds = new Map<number, readonly ReadIndexCallback[]>();
  #nextContext = 1;
  #scheduled = false;
  readonly #driver: Pick<RaftDriver, 'drain'>;

  constructor(raft: Raft, driver: Pick<RaftDriver, 'on' | 'drain'>) {
    this.#raft = raft;
    this.#driver = driver;
    driver.on('readStates', (states) => this.#onReadStates(states));
    // A new leader can confirm reads once it has committed an entry.
    driver.on('commit', () => {
      if (this.#nextRound.length > 0) this.#schedule();
    });
    driver.on('role', ({ role }) => {
      if (role !== 'leader') this.#onLeadershipLost();
    });
  }

  /**
   * Resolves with the index that must be applied before a read is linearizable, or with a refusal
   * such as `not_leader`.
   */
  request(): Promise<ReadIndexReply> {
    this.#schedule();
    return new Promise((resolve) => this.#nextRound.push(resolve));
  }

  /** Completes the requests of finished rounds. */
  #onReadStates(states: readonly ReadState[]): void {
    for (const { context, index, refused: isRefused } of states) {
      const waiting = this.#rounds.get(context);
      this.#rounds.delete(context);
      const reply: ReadIndexReply = isRefused
        ? refused('not_leader', 'leadership was lost while the read waited for a quorum')
        : { kind: 'index', index };
      for (const done of waiting ?? []) done(reply);
    }
  }

  #onLeadershipLost(): void {
    const waiting = [...this.#rounds.values()].flat().concat(this.#nextRound);
    this.#rounds.clear();
    this.#nextRound = [];
    for (const done of waiting) done(refused('not_leader', 'this node is not the leader'));
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => {
      this.#scheduled = false;
      this.#start();
    });
  }

  #start(): void {
    if (this.#nextRound.length === 0) return;
    const context = this.#nextContext;
    const refusal = this.#raft.readIndex(context);
    // A new leader's commit index may still be too low. The requests stay for the next `commit`.
    if (refusal?.kind === 'no-entry-of-own-term-committed') return;
    const waiting = this.#nextRound;
    this.#nextRound = [];
    if (refusal !== undefined) {
      const reply = backendRefusalOf(refusal);
      for (const done of waiting) done(reply);
      return;
    }
    this.#nextContext += 1;
    this.#rounds.set(context, waiting);
    this.#driver.drain();
  }
}
