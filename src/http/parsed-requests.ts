// Bounds the memory of requests once they are parsed. A short value takes a few bytes to send, and
// more than a hundred to parse, convert and encode.

import { CodedError } from '#errors.ts';
import { MemoryBudget } from './memory-budget.ts';

/** A request exists as bytes, as text, as parsed strings and in encoded form. */
const copies = 4;
const valueBytes = 128;
const comma = 0x2c;

/**
 * The most that one request is charged, as a share of the budget. The largest request then fits,
 * and leaves room for small ones of its own user and of others.
 */
const requestShareMax = 3 / 4;

/** Requests of less than this do not make a garbage collection much longer. */
const quietBytesMax = 8 * 1024 * 1024;

/** Stands for a charge of nothing. */
export const noCharge: Disposable = { [Symbol.dispose]: () => undefined };

export class ParsedRequests {
  readonly #bytesMax: number;
  readonly #budget: MemoryBudget;

  /** @param bytesMax may be Infinity */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#budget = new MemoryBudget(bytesMax);
  }

  /** The most values in one request. It is never charged in full, so this must bound it. */
  get valuesMax(): number {
    return Math.floor(this.#bytesMax / valueBytes);
  }

  /** Whether it is known that no large request is in progress. */
  get isQuiet(): boolean {
    return this.#bytesMax !== Infinity && this.#budget.bytes < quietBytesMax;
  }

  /** Like `charge`, for text that is not parsed yet. Each comma counts as a value. */
  chargeText(user: string, text: Uint8Array): Disposable | undefined {
    if (this.#bytesMax === Infinity) return noCharge;
    let values = 0;
    for (let at = 0; at < text.length; at++) if (text[at] === comma) values += 1;
    return this.charge(user, text.length, values);
  }

  /** Charges a request to `user` until the result is disposed. Undefined if it does not fit. */
  charge(user: string, wireBytes: number, values: number): Disposable | undefined {
    if (wireBytes === 0) return noCharge;
    const estimate = copies * wireBytes + valueBytes * values;
    const bytes = Math.min(estimate, Math.floor(this.#bytesMax * requestShareMax));
    if (!this.#budget.fits(user, bytes)) return undefined;
    this.#budget.reserve(user, bytes);
    return { [Symbol.dispose]: () => this.#budget.release(user, bytes) };
  }
}

/** The refusal of a request that does not fit. */
export const noMemoryError = (): CodedError =>
  new CodedError(
    'queue_full',
    'Too many large requests are in progress for node.memoryBytes; try again, with fewer at once',
  );
