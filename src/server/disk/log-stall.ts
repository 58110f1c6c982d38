// An append to the Raft log that is not on the disk for seconds: the disk does not answer, or has
// no room for this user although it has some. Nothing fails then, and heartbeats need no disk: a
// leader would keep its leadership, and no write of the cluster would end.
import { stalledLooks } from './bounds.ts';

/** Looks at the log of one node, whenever the disk is looked at. */
export class LogStall {
  readonly #waitsFor: () => number | undefined;
  #oldest: number | undefined;
  /** Looks in a row that found the same append: after a machine has stood still there was one. */
  #looks = 0;

  /** `waitsFor`: the number of the oldest append that is not durable, undefined when all are. */
  constructor(waitsFor: () => number | undefined) {
    this.#waitsFor = waitsFor;
  }

  /** Whether the last looks found an append that waits for too long. */
  get isStalled(): boolean {
    return this.#looks > stalledLooks;
  }

  /** Looks; what is held back on purpose (`held`) waits for nobody. */
  look(held: boolean): void {
    const oldest = held ? undefined : this.#waitsFor();
    this.#looks = oldest === undefined ? 0 : oldest === this.#oldest ? this.#looks + 1 : 1;
    this.#oldest = oldest;
  }
}
