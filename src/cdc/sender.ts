// Delivers captured changes in order, at least once. The node stores the high-water mark, so that
// the next sender can resume after it.

import type { WebhookSettings } from '#config/webhook-config.ts';
import { isGap } from '#db/changes/change-event.ts';
import type { ChangesFound, ReadEntry, ReadEvent } from '#db/changes/read-changes.ts';
import { jsonString } from '#db/sqlite/json-text.ts';
import { aheadBytesMax } from './limits.ts';
import type { SenderState } from './sender-rpc.ts';

export interface SenderOptions {
  readonly node: string;
  readonly settings: WebhookSettings;
  /** The last log index known to be delivered, or 0. */
  readonly highWater: number;
  /** Returns undefined if nothing has been captured yet. */
  readonly read: (after: number, bytesMax: number) => ChangesFound | undefined;
  /** Resolves to an error message, or undefined on success. */
  readonly post: (body: Buffer) => Promise<string | undefined>;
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
    this.#filter = new RegExp(options.settings.tableFilter, 'u');
    const sent = { requests: 0, events: 0 };
    const { highWater } = options;
    this.#state = { highWater, sent, failures: 0, failuresInRow: 0, problem: '' };
  }

  /** Posts until the signal is aborted. */
  async run(): Promise<void> {
    const { signal, read, wait, settings } = this.#options;
    while (!signal.aborted) {
      const found = read(this.#state.highWater, aheadBytesMax);
      if (found === undefined || found.through <= this.#state.highWater) {
        await wait(settings.maxBatchDelayMs);
        continue;
      }
      await this.#sendAll(this.#entriesToSend(found));
      if (!signal.aborted) this.#moveTo(found.through);
      // Let a batch accumulate.
      if (found.entries.length < settings.maxBatchSize) await wait(settings.maxBatchDelayMs);
    }
  }

  /** Applies the table filter, and prepends a GAP event if undelivered changes were dropped. */
  #entriesToSend({ entries, droppedIndex }: ChangesFound): readonly ReadEntry[] {
    const wanted = entries
      .map((entry) => ({
        ...entry,
        events: entry.events.filter((event) => isGap(event) || this.#filter.test(event.table)),
      }))
      .filter(({ events }) => events.length > 0);
    const { highWater } = this.#state;
    // There can be no gap before the first delivery.
    if (highWater === 0 || highWater >= droppedIndex) return wanted;
    const head = `"op":"GAP","from":${highWater + 1},"error":"dropped"`;
    const gap = { index: droppedIndex, timeMs: 0, events: [{ table: '', head, images: '' }] };
    return [gap, ...wanted];
  }

  async #sendAll(entries: readonly ReadEntry[]): Promise<void> {
    const { signal, settings } = this.#options;
    for (let at = 0; at < entries.length && !signal.aborted; at += settings.maxBatchSize) {
      const batch = entries.slice(at, at + settings.maxBatchSize);
      if (!(await this.#sendWithRetries(this.#bodyOf(batch)))) return;
      const events = batch.reduce((sum, entry) => sum + entry.events.length, 0);
      const { requests, events: before } = this.#state.sent;
      this.#update({ sent: { requests: requests + 1, events: before + events } });
      this.#moveTo(batch.at(-1)?.index ?? 0);
    }
  }

  /** Retries without limit. Returns false if aborted. */
  async #sendWithRetries(body: Buffer): Promise<boolean> {
    const { signal, post, wait } = this.#options;
    while (!signal.aborted) {
      const problem = await post(body);
      if (problem === undefined) {
        if (this.#state.problem !== '') this.#update({ problem: '', failuresInRow: 0 });
        return true;
      }
      const failuresInRow = this.#state.failuresInRow + 1;
      this.#update({ problem, failuresInRow, failures: this.#state.failures + 1 });
      await wait(this.#backoffMs(failuresInRow));
    }
    return false;
  }

  #backoffMs(failuresInRow: number): number {
    const { policy, minBackoffMs, maxBackoffMs } = this.#options.settings.retry;
    const doublings = policy === 'exponential' ? Math.min(failuresInRow - 1, 30) : 0;
    return Math.min(minBackoffMs * 2 ** doublings, maxBackoffMs);
  }

  #bodyOf(entries: readonly ReadEntry[]): Buffer {
    const { node, settings } = this.#options;
    const service =
      settings.serviceId === '' ? '' : `"service_id":${jsonString(settings.serviceId)},`;
    const payload = entries.map(({ index, timeMs, events }) => {
      const time = timeMs === 0 ? '' : `"commit_timestamp":${timeMs},`;
      return `{"index":${index},${time}"events":[${events.map((event) => this.#textOf(event)).join(',')}]}`;
    });
    return Buffer.from(
      `{${service}"node_id":${jsonString(node)},"payload":[${payload.join(',')}]}`,
    );
  }

  #textOf({ head, images }: ReadEvent): string {
    return `{${head}${this.#options.settings.rowIdsOnly ? '' : images}}`;
  }

  #moveTo(highWater: number): void {
    if (highWater > this.#state.highWater) this.#update({ highWater });
  }

  #update(change: Partial<SenderState>): void {
    this.#state = { ...this.#state, ...change };
    this.#options.onState(this.#state);
  }
}
