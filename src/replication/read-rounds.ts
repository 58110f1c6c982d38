// ReadIndex for linearizable reads (Raft dissertation, 6.4). Requests of one event-loop turn share
// a round of quorum confirmation. A request never uses a round that started before it arrived.
import type { ReadIndexReply } from '#protocol/backend.ts';
import { backendRefusalOf, refused } from '#protocol/write-request.ts';
import type { Raft } from '#raft/raft.ts';
import type { ReadState } from '#raft/ready.ts';

type Done = (reply: ReadIndexReply) => void;

export class ReadRounds {
  readonly #raft: Raft;
  #collecting: Done[] = [];
  readonly #rounds = new Map<number, readonly Done[]>();
  #nextContext = 1;
  #scheduled = false;
  readonly #afterRound: () => void;

  /** `afterRound` is called when a round starts, so that the driver sends its messages. */
  constructor(raft: Raft, afterRound: () => void) {
    this.#raft = raft;
    this.#afterRound = afterRound;
  }

  /** Obtains the index that must be applied before a read is linearizable. */
  request(done: Done): void {
    this.#collecting.push(done);
    this.#schedule();
  }

  /** Completes the requests of finished rounds. */
  ended(states: readonly ReadState[]): void {
    for (const { context, index, refused: broken } of states) {
      const waiting = this.#rounds.get(context);
      this.#rounds.delete(context);
      const reply: ReadIndexReply = broken
        ? refused('not_leader', 'leadership ended while the read waited for a quorum')
        : { kind: 'index', index };
      for (const done of waiting ?? []) done(reply);
    }
  }

  /** Called when the commit index advances, which may let a new leader confirm reads. */
  committed(): void {
    if (this.#collecting.length > 0) this.#schedule();
  }

  /** Fails all waiting requests after leadership is lost. */
  deposed(): void {
    const waiting = [...this.#rounds.values()].flat().concat(this.#collecting);
    this.#rounds.clear();
    this.#collecting = [];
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
    if (this.#collecting.length === 0) return;
    const context = this.#nextContext;
    const refusal = this.#raft.readIndex(context);
    if (refusal?.kind === 'no-entry-of-own-term-committed') return;
    const waiting = this.#collecting;
    this.#collecting = [];
    if (refusal !== undefined) {
      const reply = backendRefusalOf(refusal);
      for (const done of waiting) done(reply);
      return;
    }
    this.#nextContext += 1;
    this.#rounds.set(context, waiting);
    this.#afterRound();
  }
}
