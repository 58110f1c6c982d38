// Collects the text of a response. A small one is returned whole. A large one is handed over in
// pieces, and the code that writes it waits until the transport asks for the next.

import type { Awaitable } from '#base/io/awaitable.ts';
import { responseSliceBytes } from '#http/limits.ts';

/**
 * The pieces of a large response. A transport that stops early must call `return`, as `for await`
 * does. Otherwise an unfinished read would keep its reader's snapshot.
 */
export interface Pieces<Item = string> extends AsyncIterable<Item> {
  next(): Promise<IteratorResult<Item, unknown>>;
  return(value: undefined): Promise<unknown>;
}

export type Body = string | Pieces;

/** Unwinds the producer of pieces that nobody will take. */
const abandoned = new Error('The rest of the response was discarded');
const end = { done: true, value: undefined } as const;

/** Lets a producer that calls `give` run only as far as its items are taken. */
export class Handover<Item> implements Pieces<Item> {
  #offer = Promise.withResolvers<IteratorResult<Item, undefined>>();
  /** Set while the producer waits. */
  #demand: PromiseWithResolvers<void> | undefined;
  #ended: Promise<void> | undefined;
  #state: 'unread' | 'reading' | 'abandoned' = 'unread';

  /** Resolves when the item after this one is wanted, and rejects if it never will be. */
  give(value: Item): Promise<void> {
    this.#offer.resolve({ done: false, value });
    if (this.#state === 'abandoned') return Promise.reject(abandoned);
    this.#demand = Promise.withResolvers();
    return this.#demand.promise;
  }

  /** The items end with the producer's work, or with its error. */
  endWith(work: Promise<unknown>): this {
    this.#ended = work.then(
      () => this.#offer.resolve(end),
      (error: unknown) => this.#offer.reject(error),
    );
    return this;
  }

  next(): Promise<IteratorResult<Item, undefined>> {
    if (this.#state === 'abandoned') return Promise.resolve(end);
    if (this.#state === 'reading' && this.#demand !== undefined) {
      this.#offer = Promise.withResolvers();
      this.#demand.resolve();
      this.#demand = undefined;
    }
    this.#state = 'reading';
    return this.#offer.promise;
  }

  async return(): Promise<IteratorResult<Item, undefined>> {
    this.#state = 'abandoned';
    this.#demand?.reject(abandoned);
    await this.#ended;
    return end;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

export class BodyWriter {
  /** What has not been handed over. */
  text = '';
  #pieces: Handover<string> | undefined;
  #onLarge: ((pieces: Handover<string>) => void) | undefined;

  /** Appends text. If that completes a piece, the caller must wait before it writes more. */
  write(text: string): Awaitable<void> {
    this.text += text;
    if (this.text.length < responseSliceBytes) return;
    if (this.#pieces === undefined) {
      this.#pieces = new Handover();
      this.#onLarge?.(this.#pieces);
    }
    const piece = this.text;
    this.text = '';
    return this.#pieces.give(piece);
  }

  /**
   * The whole text once `writing` has ended, or its pieces as soon as there is one.
   *
   * @param writing gives the end of the text
   */
  bodyAfter(writing: Awaitable<string>): Awaitable<Body> {
    if (typeof writing === 'string') return this.text + writing;
    return new Promise((resolve, reject) => {
      this.#onLarge = (pieces) =>
        resolve(pieces.endWith(writing.then((end) => pieces.give(this.text + end))));
      if (this.#pieces !== undefined) this.#onLarge(this.#pieces);
      else writing.then((end) => resolve(this.text + end), reject);
    });
  }
}
