// The `queue.*` settings, which control queued writes.

export interface QueueSettings {
  /** Maximum number of waiting requests. */
  readonly depth: number;
  /** Maximum number of requests in one batch. */
  readonly batch: number;
  /** How long a request waits for its batch to fill. */
  readonly timeoutMs: number;
  /** Whether each batch runs as one transaction. */
  readonly transaction: boolean;
}

/** The same defaults as rqlite. */
export const queueDefaults: QueueSettings = Object.freeze({
  depth: 1024,
  batch: 128,
  timeoutMs: 50,
  transaction: false,
});
