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
export type ScannedRecord = LogRecord | CommandRun;

/** Field tags from src/protocol/log.proto. */
const [recordTag, entryTag, indexTag, termTag, kindTag, dataTag] = [
  0x0a, 0x0a, 0x08, 0x10, 0x18, 0x22,
];
const commandKind = 1;

/** A cursor over a batch. Methods return -1 if the bytes do not match. */
class RunReader {
  readonly #bytes: Uint8Array;
  #offset = 0;
  index = 0;
  term = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Returns the end offset of the record at `start`. */
  record(start: number): number {
    this.#offset = start;
    return this.#end(recordTag);
  }

  /** Like `record`, but matches only a command, and sets `index` and `term`. */
  command(start: number): number {
    const end = this.record(start);
    if (end < 0 || this.#end(entryTag) !== end) return -1;
    this.index = this.#field(indexTag);
    this.term = this.#field(termTag);
    if (this.index <= 0 || this.term <= 0 || this.#field(kindTag) !== commandKind) return -1;
    return this.#end(dataTag) === end ? end : -1;
  }

  /** Returns the end offset of a length-delimited field, leaving `#offset` at its content. */
  #end(tag: number): number {
    const length = this.#field(tag);
    const end = this.#offset + length;
    return length < 0 || end > this.#bytes.length ? -1 : end;
  }

  #field(tag: number): number {
    const bytes = this.#bytes;
    let offset = this.#offset;
    if (bytes[offset] !== tag) return -1;
    let value = 0;
    for (let factor = 1; factor <= 2 ** 42; factor *= 0x80) {
      offset += 1;
      const byte = bytes[offset];
      if (byte === undefined) return -1;
      value += (byte & 0x7f) * factor;
      if (byte >= 0x80) continue;
      this.#offset = offset + 1;
      return value;
    }
    return -1;
  }
}

/** Returns a batch's records in order. Throws like `decodeBatch`. */
export const scanBatch = (bytes: Uint8Array): readonly ScannedRecord[] => {
  const reader = new RunReader(bytes);
  const records: ScannedRecord[] = [];
  let offset = 0;
  while (offset < bytes.length) {
    let end = reader.command(offset);
    if (end < 0) {
      end = reader.record(offset);
      // `decodeBatch` reports a truncated record.
      records.push(...decodeBatch(bytes.subarray(offset, end < 0 ? bytes.length : end)));
      offset = end < 0 ? bytes.length : end;
      continue;
    }
    const { index, term: runTerm } = reader;
    let count = 0;
    while (end >= 0 && reader.index === index + count && reader.term === runTerm) {
      count += 1;
      offset = end;
      end = reader.command(offset);
    }
    records.push({ kind: 'commands', from: logIndex(index), term: term(runTerm), count });
  }
  return records;
};
