// Makes the requests to a store wait out throttling and short outages, and continues a broken
// download where it stopped. The checksum of each object shows whether its parts fit together.
//
// This is for work that would otherwise start from the beginning, such as a restore. The archiver
// and the watch use the store directly: they repeat cheap requests, and report a failure at once.
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '#base/errors.ts';
import { backoffMs } from '#base/io/timers.ts';
import type { BackupStore, ByteRange, StoredObject, UploadSource } from './backup-store.ts';
import { failureOf } from './store-error.ts';

const retry = { firstMs: 250, maxMs: 8000 };

/** For restores and commands, which nothing would repeat. */
export const commandPatienceMs = 5 * 60_000;
/** For backups and drills, whose failure raises an alarm and is retried. */
export const jobPatienceMs = 30_000;

export interface Patience {
  /** A request fails once the store has made no progress for this long. */
  readonly limitMs: number;
  /** Ends the waiting. */
  readonly signal?: AbortSignal;
  /** Receives a line for the operator before each wait. */
  readonly onWait?: (message: string) => void;
}

export class PatientStore implements BackupStore {
  readonly description: string;
  readonly #store: BackupStore;
  readonly #patience: Patience;
  /** A store that has never responded is more likely misconfigured than briefly down. */
  #hasResponded = false;
  /** Shared by all requests, so that those which follow a failed one do not wait all over again. */
  #outage: { readonly sinceMs: number; failures: number } | undefined;

  constructor(store: BackupStore, patience: Patience) {
    this.description = store.description;
    this.#store = store;
    this.#patience = patience;
  }

  /** Repeats single pages, because a throttled store may never serve all of them in a row. */
  list(): Promise<readonly StoredObject[]> {
    return this.#store.list((readPage) => this.#repeat(readPage));
  }

  /** Likewise repeats single parts, so none that the store has accepted is sent again. */
  put(name: string, source: UploadSource, onProgress?: (bytes: number) => void): Promise<void> {
    return this.#store.put(name, source, onProgress, (request) => this.#repeat(request));
  }

  async *get(name: string, range: ByteRange = {}): AsyncGenerator<Buffer> {
    let { start = 0 } = range;
    for (;;) {
      try {
        for await (const chunk of this.#store.get(name, { ...range, start })) {
          start += chunk.length;
          this.#noteProgress();
          yield chunk;
        }
        return;
      } catch (error) {
        await this.#waitOrThrow(error);
      }
    }
  }

  remove(name: string): Promise<void> {
    return this.#repeat(() => this.#store.remove(name));
  }

  close(): void {
    this.#store.close();
  }

  async #repeat<Value>(request: () => Promise<Value>): Promise<Value> {
    for (;;) {
      try {
        const value = await request();
        this.#noteProgress();
        return value;
      } catch (error) {
        await this.#waitOrThrow(error);
      }
    }
  }

  #noteProgress(): void {
    this.#hasResponded = true;
    this.#outage = undefined;
  }

  async #waitOrThrow(error: unknown): Promise<void> {
    const { limitMs, signal, onWait } = this.#patience;
    const failure = failureOf(error);
    const mayPass = failure === 'busy' || (failure === 'disconnected' && this.#hasResponded);
    if (!mayPass || signal?.aborted) throw error;
    this.#outage ??= { sinceMs: performance.now(), failures: 0 };
    this.#outage.failures += 1;
    const leftMs = this.#outage.sinceMs + limitMs - performance.now();
    if (leftMs <= 0) throw error;
    onWait?.(`waiting for the store, at most ${Math.ceil(leftMs / 1000)} s: ${messageOf(error)}`);
    await sleep(Math.min(leftMs, backoffMs(retry, this.#outage.failures)), undefined, { signal });
  }
}
