// Cluster time: the milliseconds for which the cluster has been running. A leader continues from
// the last entry with its monotonic clock, as in LogCabin. Time that no node has measured, such as
// an outage, is left out. Cluster time therefore never decreases and never runs ahead of real time,
// whatever happens to wall clocks. It decides when keys, transaction IDs and a load's lock expire.

/** Over 100,000 years. Only a forged time gets here, and counting on would overflow. */
const clusterTimeMsMax = 2 ** 52;

/** A node's reading of cluster time. The writer has none, so a hijacked one cannot move it. */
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
   * counted time that the other did not, which has not passed since that command. After an
   * impossible time, it starts again from 0.
   */
  continueFrom(clusterTimeMs: number): void {
    const isPossible = clusterTimeMs >= 0 && clusterTimeMs < clusterTimeMsMax;
    this.#offsetMs = (isPossible ? Math.floor(clusterTimeMs) : 0) - Math.floor(this.#monotonicMs());
  }
}
