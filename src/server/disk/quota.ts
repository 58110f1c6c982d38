// The most that the database may hold. It is the leader that refuses, before the log: how many
// pages the same rows take differs between replicas (one may have had no room for a VACUUM), so
// `max_page_count` would fail an entry on some of them only.
import type { BackendRefusal } from '#protocol/backend.ts';
import { refused } from '#protocol/write-request.ts';
import type { Logger } from '#telemetry/logger.ts';

/** What a quota works with. */
export interface QuotaOptions {
  /** 0: there is none. */
  readonly bytesMax: number;
  /** Undefined, or rejected, while there is no writer. */
  readonly usedBytes: () => Promise<number> | undefined;
  readonly log: Pick<Logger, 'warn'>;
}

/** The quota of one node. */
export class Quota {
  readonly #options: QuotaOptions;
  #isExceeded = false;
  #isAsking = false;

  constructor(options: QuotaOptions) {
    this.#options = options;
  }

  /** Asks the writer, unless it owes an answer; called once a second. */
  async look(): Promise<void> {
    const { bytesMax, usedBytes, log } = this.#options;
    if (bytesMax === 0 || this.#isAsking) return;
    this.#isAsking = true;
    const used = await usedBytes()?.catch(() => undefined);
    this.#isAsking = false;
    if (used === undefined || used > bytesMax === this.#isExceeded) return;
    this.#isExceeded = used > bytesMax;
    const what = this.#isExceeded ? 'beyond db.quotaBytes: writes are refused' : 'within its quota';
    log.warn({ usedBytes: used, quotaBytes: bytesMax }, `the database is ${what}`);
  }

  /** Why no proposal is taken that does not only make room. */
  get closed(): BackendRefusal | undefined {
    if (!this.#isExceeded) return undefined;
    return refused(
      'disk_full',
      `the database holds more than db.quotaBytes (${this.#options.bytesMax}): raise that, or delete rows`,
    );
  }
}
