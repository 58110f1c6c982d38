// Delivers captured changes in order, at least once. The node stores the high-water mark, so that
// the next sender can resume after it.

import type { WebhookSettings } from '#config/settings.ts';
import { jsonString } from '#db/sqlite/json-text.ts';
import { backoffMs } from '#io/timers.ts';
import type { ChangesPage, ReadEntry, ReadEvent } from '#protocol/changes.ts';
import { readAheadBytesMax } from './limits.ts';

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
  readonly settings: WebhookSettings;
  /** The last log index known to be delivered, or 0. */
  readonly highWater: number;
  /** Returns undefined if nothing has been captured yet. */
  readonly read: (after: number, bytesMax: number) => Promise<ChangesPage | undefined>;
  /** Resolves to an error message, or undefined on success. */
  readonly post: (body: Buffer) => Promise<string | undefined>;
  readonly wait: (ms: number) => Promise<void>;
  readonly onState: (state: SenderState) => void;
  /** Stops the sender before its next request. */
  readonly signal: AbortSignal;
}

/** Checks the operation, because '' is a valid table name. */
const isGap = ({ head }: ReadEvent): boolean => head.startsWith('"op":"GAP"');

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
        events: entry.events.filter((event) => isGap(event) || this.#filter.test(event.table)),
      }))
      .filter(({ events }) => events.length > 0);
    const { highWater } = this.#state;
    // There can be no gap before the first delivery.
    if (highWater === 0 || highWater >= droppedIndex) return filtered;
    const head = `"op":"GAP","from":${highWater + 1},"error":"dropped"`;
    const gap = { index: droppedIndex, timeMs: 0, events: [{ table: '', head, images: '' }] };
    return [gap, ...filtered];
  }

  async #sendAll(entries: readonly ReadEntry[]): Promise<void> {
    const { signal, settings } = this.#options;
    for (
      let offset = 0;
      offset < entries.length && !signal.aborted;
      offset += settings.maxBatchSize
    ) {
      const batch = entries.slice(offset, offset + settings.maxBatchSize);
      if (!(await this.#sendWithRetries(this.#encodeBody(batch)))) return;
      const events = batch.reduce((sum, entry) => sum + entry.events.length, 0);
      const { requests, events: previousEvents } = this.#state.sent;
      this.#update({ sent: { requests: requests + 1, events: previousEvents + events } });
      this.#advanceHighWater(batch.at(-1)?.index ?? 0);
    }
  }

  /** Retries without limit. Returns false if aborted. */
  async #sendWithRetries(body: Buffer): Promise<boolean> {
    const { signal, post, wait } = this.#options;
    while (!signal.aborted) {
      const problem = await post(body);
      if (problem === undefined) {
        if (this.#state.problem !== '') this.#update({ problem: '', consecutiveFailures: 0 });
        return true;
      }
      const consecutiveFailures = this.#state.consecutiveFailures + 1;
      this.#update({ problem, consecutiveFailures, failures: this.#state.failures + 1 });
      await wait(this.#backoffMs(consecutiveFailures));
    }
    return false;
  }

  #backoffMs(consecutiveFailures: number): number {
    const { settings } = this.#options;
    const retry = { firstMs: settings.transmitMinBackoffMs, maxMs: settings.transmitMaxBackoffMs };
    const isExponential = settings.transmitRetryPolicy === 'exponential';
    return backoffMs(retry, isExponential ? consecutiveFailures : 1);
  }

  #encodeBody(entries: readonly ReadEntry[]): Buffer {
    const { node, settings } = this.#options;
    const service =
      settings.serviceId === undefined ? '' : `"service_id":${jsonString(settings.serviceId)},`;
    const payload = entries.map(({ index, timeMs, events }) => {
      const time = timeMs === 0 ? '' : `"commit_timestamp":${timeMs},`;
      return `{"index":${index},${time}"events":[${events.map((event) => this.#encodeEvent(event)).join(',')}]}`;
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
