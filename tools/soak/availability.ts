// Measures how long the cluster accepts no write. The other clients cannot tell, because each waits
// for one node at a time, which may be the faulty one.
import { randomBytes } from 'node:crypto';
import type { Cluster } from '#test/harness/cluster.ts';
import { within } from './nodes.ts';

/** With a healthy quorum, writes must resume within this time. */
export const pauseSecondsMax = 15;

const probeIntervalMs = 250;
/** More than a packet, so that a link which drops large packets stops the probes too. */
const probeBytes = 2000;

/** Sends writes to the nodes in turn, without waiting for earlier ones. `Load` makes its table. */
export class AvailabilityProbe implements AsyncDisposable {
  readonly #cluster: Cluster;
  readonly #timer = setInterval(() => {
    this.#pending = Promise.all([this.#pending, this.#probe()]).then(() => undefined);
  }, probeIntervalMs);
  #pending = Promise.resolve();
  #probes = 0;
  #lastWriteMs = performance.now();
  #longestPauseMs = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** The longest time without an acknowledged write since the last call. */
  takeLongestPauseSeconds(): number {
    this.#endPause();
    const seconds = Math.round(this.#longestPauseMs / 100) / 10;
    this.#longestPauseMs = 0;
    return seconds;
  }

  /** Waits for the writes in flight. */
  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await this.#pending;
  }

  async #probe(): Promise<void> {
    const index = this.#probes++ % this.#cluster.nodeCount;
    const payload = randomBytes(probeBytes).toString('base64');
    const body = JSON.stringify([['REPLACE INTO probe VALUES (1, ?)', payload]]);
    const response = await this.#cluster
      .request(index, '/db/execute', { ...within(), body })
      .catch(() => undefined);
    if (response?.status === 200 && !response.text.includes('"error"')) this.#endPause();
  }

  #endPause(): void {
    const nowMs = performance.now();
    this.#longestPauseMs = Math.max(this.#longestPauseMs, nowMs - this.#lastWriteMs);
    this.#lastWriteMs = nowMs;
  }
}
