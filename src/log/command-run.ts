// A fast path for scanning batches. Appending and recovery only need to know that commands are
// consecutive, so runs of them are counted without allocating entries. Other records go through
// `decodeBatch`.
import { type LogIndex, logIndex, type Term, term } from '#raft/types.ts';
import { decodeBatch, type LogRecord } from './log-record.ts';

/** Consecutive commands of one term. */
export interface CommandRun {
  readonly kind: 'commands';
  readonly from: LogIndex;
  readonly term: Term;
  readonly count: number;
}

/** A decoded record or a run of commands. */
export type ReadRecord = LogRecord | CommandRun;

/** Field tags from src/protocol/log.proto. */
const [recordTag, entryTag, indexTag, termTag, kindTag, dataTag] = [
  0x0a, 0x0a, 0x08, 0x10, 0x18, 0x22,
];
const command = 1;

/** A cursor over a batch. Methods return -1 if the bytes do not match. */
class RunReader {
  readonly #bytes: Uint8Array;
  #at = 0;
  index = 0;
  term = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Returns the end offset of the record at `start`. */
  record(start: number): number {
    this.#at = start;
    return this.#end(recordTag);
  }

  /** Like `record`, but matches only a command, and sets `index` and `term`. */
  command(start: number): number {
    const end = this.record(start);
    if (end < 0 || this.#end(entryTag) !== end) return -1;
    this.index = this.#field(indexTag);
    this.term = this.#field(termTag);
    if (this.index <= 0 || this.term <= 0 || this.#field(kindTag) !== command) return -1;
    return this.#end(dataTag) === end ? end : -1;
  }

  /** Returns the end offset of a length-delimited field, leaving `#at` at its content. */
  #end(tag: number): number {
    const length = this.#field(tag);
    const end = this.#at + length;
    return length < 0 || end > this.#bytes.length ? -1 : end;
  }

  #field(tag: number): number {
    const bytes = this.#bytes;
    let at = this.#at;
    if (bytes[at] !== tag) return -1;
    let value = 0;
    for (let factor = 1; factor <= 2 ** 42; factor *= 0x80) {
      at += 1;
      const byte = bytes[at];
      if (byte === undefined) return -1;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      this.#at = at + 1;
      return value;
    }
    return -1;
  }
}

/** Returns a batch's records in order. Throws like `decodeBatch`. */
export const readBatch = (bytes: Uint8Array): readonly ReadRecord[] => {
  const reader = new RunReader(bytes);
  const records: ReadRecord[] = [];
  let at = 0;
  while (at < bytes.length) {
    let end = reader.command(at);
    if (end < 0) {
      end = reader.record(at);
      // `decodeBatch` reports a truncated record.
      records.push(...decodeBatch(bytes.subarray(at, end < 0 ? bytes.length : end)));
      at = end < 0 ? bytes.length : end;
      continue;
    }
    const { index, term: ofRun } = reader;
    let count = 0;
    while (end >= 0 && reader.index === index + count && reader.term === ofRun) {
      count += 1;
      at = end;
      end = reader.command(at);
    }
    records.push({ kind: 'commands', from: logIndex(index), term: term(ofRun), count });
  }
  return records;
};
