// Cluster time: the milliseconds for which the cluster has been running. A leader continues from
// the last entry with its monotonic clock, as in LogCabin. Time that no node has measured, such as
// an outage, is left out. Cluster time therefore never decreases and never runs ahead of real time,
// whatever happens to wall clocks. It decides when keys, transaction IDs and a load's lock expire.

/** Over 100,000 years. Only a forged time gets here, and counting on would overflow. */
const clusterTimeMsMax = 2 ** 52;

/** Two cluster times: that of the last applied command, and that at which the clock was read. */
export interface ClockReading {
  readonly commandMs: number;
  readonly nowMs: number;
}

/** A node's reading of cluster time. The writer has none, so a hijacked one cannot move it. */
export class ClusterClock {
  /**
   * The reading from before a restart (saved-clock.ts). The clock resumes from it only if the last
   * applied command is still the same.
   */
  saved: ClockReading | undefined;
  readonly #monotonicMs: () => number;
  #offsetMs = 0;
  #commandMs = 0;

  /** @param clusterTimeMs the cluster time of the last applied entry */
  constructor(monotonicMs: () => number, clusterTimeMs: number) {
    this.#monotonicMs = monotonicMs;
    this.continueFrom(clusterTimeMs);
  }

  /** The cluster time for a new entry, in whole milliseconds. */
  nowMs(): number {
    return Math.floor(this.#monotonicMs()) + this.#offsetMs;
  }

  reading(): ClockReading {
    return { commandMs: this.#commandMs, nowMs: this.nowMs() };
  }

  /** Records a command to which this node has given its time. The clock needs no adjustment. */
  noteOwnCommand(clusterTimeMs: number): void {
    this.#commandMs = clusterTimeMs;
  }

  /**
   * Sets the clock to the time in a command from the log. The reading may move back, if this node
   * has counted time that the command's leader did not. Keeping the higher reading would make that
   * command's idempotency key expire early.
   *
   * An impossible time sets the clock to 0, so that one forged entry cannot break all later ones.
   */
  continueFrom(clusterTimeMs: number): void {
    const isPossible = clusterTimeMs >= 0 && clusterTimeMs < clusterTimeMsMax;
    this.#commandMs = isPossible ? Math.floor(clusterTimeMs) : 0;
    const startMs = this.saved?.commandMs === this.#commandMs ? this.saved.nowMs : this.#commandMs;
    this.#offsetMs = startMs - Math.floor(this.#monotonicMs());
  }
}
