// Cluster time: the milliseconds for which the cluster has been running. A leader continues from
// the last entry with its monotonic clock, as in LogCabin. Time that no node has measured, such as
// an outage, is left out. Cluster time therefore never decreases and never runs ahead of real time,
// whatever happens to wall clocks. It decides when keys, transaction IDs and a load's lock expire.

/** A writer's reading of cluster time. */
export class ClusterClock {
  readonly #monotonicMs: () => number;
  #offsetMs = 0;

  /** @param clusterTimeMs that of the last applied entry */
  constructor(monotonicMs: () => number, clusterTimeMs: number) {
    this.#monotonicMs = monotonicMs;
    this.continueFrom(clusterTimeMs);
  }

  /** The cluster time for a new entry, in whole milliseconds. */
  nowMs(): number {
    return Math.floor(this.#monotonicMs()) + this.#offsetMs;
  }

  /**
   * Call after applying a command of another leader. The reading may move back: this node may have
   * counted time that the other did not, which has not passed since that command.
   */
  continueFrom(clusterTimeMs: number): void {
    this.#offsetMs = clusterTimeMs - Math.floor(this.#monotonicMs());
  }
}
