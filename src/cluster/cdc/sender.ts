// Delivers captured changes in order, at least once. The node stores the high-water mark, so that
// the next sender can resume after it.

import { backoffMs } from '#base/io/timers.ts';
import type { WebhookSettings } from '#config/settings.ts';
import { jsonString } from '#db/sqlite/json-text.ts';
import {
  type ChangesPage,
  isGapInAllTables,
  type ReadEntry,
  type ReadEvent,
} from '#protocol/changes.ts';
import { readAheadBytesMax, unfinishedBeforeShrinking } from './limits.ts';
import type { PostFailure } from './webhook-client.ts';

/** The sender's progress. */
export interface SenderState {
  /** All changes up to this log index were delivered or filtered out. */
  readonly highWater: number;
  /** Totals since the process started. */
  readonly sent: { readonly requests: number; readonly events: number };
  readonly failures: number;
  readonly consecutiveFailures: number;
  /** The error of the last attempt; empty after a success. */
  readonly problem: string;
}

export interface SenderOptions {
  readonly node: string;
  /** See history.ts. */
  readonly history: string;
  readonly settings: WebhookSettings;
  /** The last log index known to be delivered, or 0. */
  readonly highWater: number;
  /** Returns undefined if nothing has been captured yet. */
  readonly read: (after: number, bytesMax: number) => Promise<ChangesPage | undefined>;
  /** Resolves to undefined on success. */
  readonly post: (body: Buffer) => Promise<PostFailure | undefined>;
  readonly wait: (ms: number) => Promise<void>;
  readonly onState: (state: SenderState) => void;
  /** Stops the sender before its next request. */
  readonly signal: AbortSignal;
}

export class Sender {
  readonly #options: SenderOptions;
  readonly #filter: RegExp;
  #state: SenderState;

  constructor(options: SenderOptions) {
    this.#options = options;
    this.#filter = new RegExp(options.settings.tableFilter ?? '', 'u');
    const sent = { requests: 0, events: 0 };
    const { highWater } = options;
    this.#state = { highWater, sent, failures: 0, consecutiveFailures: 0, problem: '' };
  }

  get state(): SenderState {
    return this.#state;
  }

  /** Posts until the signal is aborted. */
  async run(): Promise<void> {
    const { signal, read, wait, settings } = this.#options;
    while (!signal.aborted) {
      const changes = await read(this.#state.highWater, readAheadBytesMax);
      if (changes === undefined || changes.through <= this.#state.highWater) {
        await wait(settings.maxBatchDelayMs);
        continue;
      }
      await this.#sendAll(this.#entriesToSend(changes));
      if (!signal.aborted) this.#advanceHighWater(changes.through);
      // Let a batch accumulate.
      if (changes.entries.length < settings.maxBatchSize) await wait(settings.maxBatchDelayMs);
    }
  }

  /** Applies the table filter, and prepends a GAP event if undelivered changes were dropped. */
  #entriesToSend({ entries, droppedIndex }: ChangesPage): readonly ReadEntry[] {
    const filtered = entries
      .map((entry) => ({
        ...entry,
        events: entry.events.filter(
          (event) => isGapInAllTables(event) || this.#filter.test(event.table),
        ),
      }))
      .filter(({ events }) => events.length > 0);
    const { highWater } = this.#state;
    // There can be no gap before the first delivery.
    if (highWater === 0 || highWater >= droppedIndex) return filtered;
    const head = `"op":"GAP","from":${highWater + 1},"error":"dropped"`;
    const gap = { index: droppedIndex, timeMs: 0, events: [{ table: '', head, images: '' }] };
    return [gap, ...filtered];
  }

  /** Each call starts with full batches again, so one large entry does not slow all later ones. */
  async #sendAll(entries: readonly ReadEntry[]): Promise<void> {
    let batchSize = this.#options.settings.maxBatchSize;
    for (let offset = 0; offset < entries.length;) {
      const batch = entries.slice(offset, offset + batchSize);
      const ending = await this.#sendWithRetries(batch);
      if (ending === 'aborted') return;
      if (ending === 'too-large') {
        batchSize = Math.ceil(batch.length / 2);
        continue;
      }
      offset += batch.length;
      const events = batch.reduce((sum, entry) => sum + entry.events.length, 0);
      const { requests, events: previousEvents } = this.#state.sent;
      this.#update({ sent: { requests: requests + 1, events: previousEvents + events } });
      this.#advanceHighWater(batch.at(-1)?.index ?? 0);
    }
  }

  /**
   * Retries without limit, unless a smaller batch may succeed. One entry is never split, because a
   * receiver would skip its second part as a repeat.
   */
  async #sendWithRetries(batch: readonly ReadEntry[]): Promise<'sent' | 'too-large' | 'aborted'> {
    const { signal, post, wait } = this.#options;
    const body = this.#encodeBody(batch);
    let unfinished = 0;
    while (!signal.aborted) {
      const failure = await post(body);
      if (failure === undefined) {
        if (this.#state.problem !== '') this.#update({ problem: '', consecutiveFailures: 0 });
        return 'sent';
      }
      const failures = this.#state.failures + 1;
      unfinished = failure.kind === 'unfinished' ? unfinished + 1 : 0;
      const suspectsSize = failure.kind === 'too-large' || unfinished >= unfinishedBeforeShrinking;
      if (suspectsSize && batch.length > 1) {
        this.#update({ failures });
        return 'too-large';
      }
      const size = ` for entry ${batch[0]?.index}, which alone has ${body.length} bytes`;
      const problem = suspectsSize ? failure.message + size : failure.message;
      const consecutiveFailures = this.#state.consecutiveFailures + 1;
      this.#update({ problem, consecutiveFailures, failures });
      await wait(this.#backoffMs(consecutiveFailures));
    }
    return 'aborted';
  }

  #backoffMs(consecutiveFailures: number): number {
    const { settings } = this.#options;
    const retry = { firstMs: settings.transmitMinBackoffMs, maxMs: settings.transmitMaxBackoffMs };
    const isExponential = settings.transmitRetryPolicy === 'exponential';
    return backoffMs(retry, isExponential ? consecutiveFailures : 1);
  }

  #encodeBody(entries: readonly ReadEntry[]): Buffer {
    const { node, history, settings } = this.#options;
    const service =
      settings.serviceId === undefined ? '' : `"service_id":${jsonString(settings.serviceId)},`;
    const payload = entries.map(({ index, timeMs, events }) => {
      const time = timeMs === 0 ? '' : `"commit_timestamp":${timeMs},`;
      return `{"index":${index},"history":"${history}",${time}"events":[${events.map((event) => this.#encodeEvent(event)).join(',')}]}`;
    });
    return Buffer.from(
      `{${service}"node_id":${jsonString(node)},"payload":[${payload.join(',')}]}`,
    );
  }

  #encodeEvent({ head, images }: ReadEvent): string {
    return `{${head}${this.#options.settings.rowIdsOnly ? '' : images}}`;
  }

  #advanceHighWater(highWater: number): void {
    if (highWater > this.#state.highWater) this.#update({ highWater });
  }

  #update(change: Partial<SenderState>): void {
    this.#state = { ...this.#state, ...change };
    this.#options.onState(this.#state);
  }
}
