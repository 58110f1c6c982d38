// Replaces the writer's SQL functions whose results could differ between nodes: time, random
// numbers and CPU-dependent mathematics. The authorizer refuses those that cannot be replaced.

import { createCipheriv, hash } from 'node:crypto';
import { type Engine, openEngine, type SqlValue, StatementError } from '#db/sqlite/connection.ts';
import { mathFunctions } from './math-functions.ts';
import {
  currentFunctions,
  type EntryClock,
  type NamedFunction,
  timeFunctions,
} from './time-functions.ts';

/** Supplies the replaced functions with the current log entry and statement. */
export interface DeterministicFunctions extends Disposable {
  startEntry(timeMs: number, seed: Uint8Array): void;
  /** `storesTimes`: it builds an index or alters a table, so 'now' is an error, as in SQLite. */
  startStatement(number: number, storesTimes?: boolean): void;
  /** How many times 'now' has been read. */
  clockReads(): number;
}

/** SQLITE_MAX_LENGTH of the engine: larger values are an error there as well. */
const valueBytesMax = 2 ** 29 - 24;

/** The end of the year 9999, the last that SQLite's time functions know. */
const timeMsMax = 253_402_300_799_999;

const toInteger = (value: SqlValue): bigint => {
  if (typeof value === 'bigint') return value;
  if (typeof value === 'number') return BigInt(Math.trunc(Number.isFinite(value) ? value : 0));
  const text = value instanceof Uint8Array ? Buffer.from(value).toString('latin1') : (value ?? '');
  const digits = /^[ \t\n\f\r\v]*([+-]?\d+)/.exec(text)?.[1];
  return digits === undefined ? 0n : BigInt(Math.max(0, Math.min(Number(digits), 2 ** 53)));
};

const randomFunctions = (source: RandomSource): readonly NamedFunction[] => [
  { name: 'random', parameters: 0, call: () => source.integer() },
  {
    name: 'randomblob',
    parameters: 1,
    call: (length = null) => {
      const byteCount = toInteger(length);
      if (byteCount > valueBytesMax) {
        throw new StatementError('SQLITE_TOOBIG', 'string or blob too big');
      }
      return source.bytes(byteCount < 1n ? 1 : Number(byteCount));
    },
  },
];

/** Always fails, because the real result depends on the history of the connection. */
const totalChanges: NamedFunction = {
  name: 'total_changes',
  parameters: 0,
  call: () => {
    throw new StatementError(
      'SQLITE_ERROR',
      'total_changes() differs between nodes: use changes()',
    );
  },
};

/** Replaces the functions of `engine`. Keeps an in-memory connection open until it is disposed. */
export const defineDeterministicFunctions = (engine: Engine): DeterministicFunctions => {
  const builtins = openEngine(':memory:', { readonly: false });
  const clock: EntryClock = { timeMs: 0, reads: 0, isForbidden: false };
  const source = new RandomSource();
  const define = (functions: readonly NamedFunction[], deterministic: boolean): void => {
    for (const { name, parameters, call } of functions) {
      engine.define(name, parameters, { deterministic, call });
    }
  };
  // Constant for the length of a statement, so SQLite may compute them once. stored-times.ts keeps
  // 'now' out of indexes and generated columns.
  define(timeFunctions(builtins, clock), true);
  define(mathFunctions(builtins), true);
  define([...currentFunctions(builtins, clock), ...randomFunctions(source), totalChanges], false);
  return {
    startEntry: (timeMs, seed) => {
      clock.timeMs = Math.min(Math.max(timeMs, 0), timeMsMax);
      source.startEntry(seed);
    },
    startStatement: (number, storesTimes = false) => {
      clock.isForbidden = storesTimes;
      source.startStatement(number);
    },
    clockReads: () => clock.reads,
    [Symbol.dispose]: () => builtins.close(),
  };
};

const seedBytes = 16;
const blockBytes = 32;
const counterFromZero = Buffer.alloc(16);

/**
 * Derives random() and randomblob() from the entry's seed, identically on every replica.
 *
 * Each call computes block = SHA-256(seed, statement u32, call u32), big-endian. random() is its
 * first 8 bytes. A blob of up to 32 bytes is a prefix of the block; a longer one is the AES-256-CTR
 * key stream with the block as key and a counter from 0. Changing this derivation requires a new
 * version of the command format.
 */
class RandomSource {
  readonly #input = Buffer.alloc(seedBytes + 8);
  #statement = 0;
  #call = 0;

  /** `seed` has 16 bytes. */
  startEntry(seed: Uint8Array): void {
    this.#input.set(seed);
    this.startStatement(0);
  }

  /** `number` is the 0-based position of the statement in its command. */
  startStatement(number: number): void {
    this.#statement = number;
    this.#call = 0;
  }

  /** A signed 64-bit integer. */
  integer(): bigint {
    return this.#nextBlock().readBigInt64BE(0);
  }

  bytes(length: number): Buffer {
    const block = this.#nextBlock();
    if (length <= blockBytes) return block.subarray(0, length);
    return createCipheriv('aes-256-ctr', block, counterFromZero).update(Buffer.alloc(length));
  }

  #nextBlock(): Buffer {
    this.#input.writeUInt32BE(this.#statement, seedBytes);
    this.#input.writeUInt32BE(this.#call >>> 0, seedBytes + 4);
    this.#call += 1;
    return hash('sha256', this.#input, 'buffer');
  }
}
