// Replaces, on the writer's connection, every SQL function whose result is not a function of its
// arguments alone: time, random numbers, mathematics that differs by CPU. What cannot be replaced
// is refused by the guard.

import { createCipheriv, hash } from 'node:crypto';
import { type Engine, openEngine, type SqlValue, StatementError } from '#db/sqlite/connection.ts';
import { mathFunctions } from './math-functions.ts';
import {
  currentFunctions,
  type EntryClock,
  type NamedFunction,
  timeFunctions,
} from './time-functions.ts';

/** The functions of one connection: set before each entry and each statement. */
export interface DeterministicFunctions {
  startEntry(timeMs: number, seed: Uint8Array): void;
  /** `storesTimes`: it builds an index or alters a table, so 'now' is an error, as in SQLite. */
  startStatement(number: number, storesTimes?: boolean): void;
  /** How often 'now' was asked for so far. */
  clockReads(): number;
  close(): void;
}

/** SQLITE_MAX_LENGTH of the engine: larger values are an error there as well. */
const valueBytesMax = 2 ** 29 - 24;

/** The end of the year 9999, the last that SQLite's time functions know. */
const timeMsMax = 253_402_300_799_999;

const integerOf = (value: SqlValue): bigint => {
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
      const wanted = integerOf(length);
      if (wanted > valueBytesMax) {
        throw new StatementError('SQLITE_TOOBIG', 'string or blob too big');
      }
      return source.bytes(wanted < 1n ? 1 : Number(wanted));
    },
  },
];

/** Differs by what this connection did since it was opened. */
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

/**
 * Replaces the functions of `engine`; opens a side connection in memory and keeps it until `close`.
 */
export const defineDeterministicFunctions = (engine: Engine): DeterministicFunctions => {
  const side = openEngine(':memory:', { readonly: false, busyTimeoutMs: 0 });
  const clock: EntryClock = { timeMs: 0, reads: 0, isForbidden: false };
  const source = new RandomSource();
  const define = (functions: readonly NamedFunction[], deterministic: boolean): void => {
    for (const { name, parameters, call } of functions) {
      engine.define(name, parameters, { deterministic, call });
    }
  };
  // Constant for the length of a statement, so SQLite may compute them once. stored-times.ts keeps
  // 'now' out of indexes and generated columns.
  define(timeFunctions(side, clock), true);
  define(mathFunctions(side), true);
  define([...currentFunctions(side, clock), ...randomFunctions(source), totalChanges], false);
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
    close: () => {
      side.close();
    },
  };
};

// random() and randomblob() while an entry is applied: a function of the entry's seed, the number
// of the statement in its command and the number of the call in that statement, so that every
// replica draws the same. Version 1 of the derivation, big-endian: block = SHA-256(seed, statement
// u32, call u32); random() is its first 8 bytes; up to 32 random bytes are its first ones, more are
// the stream of AES-256-CTR with the block as its key and a counter from 0. Changing it forks
// history: it would need a new version of the command.

const seedBytes = 16;
const blockBytes = 32;
const counterFromZero = Buffer.alloc(16);

/** The source of one connection. */
export class RandomSource {
  readonly #input = Buffer.alloc(seedBytes + 8);
  #statement = 0;
  #call = 0;

  /** Before an entry: 16 bytes. */
  startEntry(seed: Uint8Array): void {
    this.#input.set(seed.subarray(0, seedBytes));
    this.startStatement(0);
  }

  /** Before each statement: its number in the command, from 0. */
  startStatement(number: number): void {
    this.#statement = number;
    this.#call = 0;
  }

  /** A signed 64-bit integer. */
  integer(): bigint {
    return this.#nextBlock().readBigInt64BE(0);
  }

  /** That many bytes. */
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
