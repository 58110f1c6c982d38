// The outcome chain is a running hash of the results of all applied entries. This module keeps
// samples of it (marks), and encodes the note that carries them in heartbeat replies. Marks are
// kept for the latest batches and for every 256th entry, so that nodes at different indexes still
// have one in common.

import { CodedError } from '#base/errors.ts';
import { outcomeMarkStride } from '#db/storage/outcome-chain.ts';
import { OutcomeNoteSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { endMarksMax, noteMarksMax, strideMarksMax } from './limits.ts';

/** The chain after an entry, hexadecimal. */
export interface ChainMark {
  readonly index: number;
  readonly chain: string;
}

/** The comparison of two chains at their last common index. */
export type ChainComparison =
  { readonly kind: 'unknown' } | { readonly kind: 'same' | 'different'; readonly index: number };

const insertMark = (marks: ChainMark[], mark: ChainMark, max: number): void => {
  const position = marks.findLastIndex(({ index }) => index <= mark.index);
  const exists = marks[position]?.index === mark.index;
  marks.splice(exists ? position : position + 1, exists ? 1 : 0, mark);
  if (marks.length > max) marks.shift();
};

/** A bounded set of samples of one node's chain. */
export class OutcomeMarks {
  #strides: ChainMark[] = [];
  #batchEnds: ChainMark[] = [];

  /** Adds a mark, replacing any at the same index. */
  add(mark: ChainMark): void {
    if (mark.index % outcomeMarkStride === 0) insertMark(this.#strides, mark, strideMarksMax);
    else insertMark(this.#batchEnds, mark, endMarksMax);
  }

  /** Drops all marks, after the database was replaced. */
  clear(): void {
    this.#strides = [];
    this.#batchEnds = [];
  }

  /** Drops the marks after `appliedIndex`. */
  truncateAfter(appliedIndex: number): void {
    const isBefore = ({ index }: ChainMark): boolean => index <= appliedIndex;
    this.#strides = this.#strides.filter(isBefore);
    this.#batchEnds = this.#batchEnds.filter(isBefore);
  }

  /** The newest mark; undefined when there is none. */
  get last(): ChainMark | undefined {
    const [stride, end] = [this.#strides.at(-1), this.#batchEnds.at(-1)];
    if (stride === undefined || end === undefined) return stride ?? end;
    return stride.index > end.index ? stride : end;
  }

  /** The marks to send to the leader: the latest batch end and the latest strides. */
  get reported(): readonly ChainMark[] {
    return [...this.#batchEnds.slice(-1), ...this.#strides.slice(1 - noteMarksMax)];
  }

  /** The chain at an index. */
  at(index: number): string | undefined {
    const marks = index % outcomeMarkStride === 0 ? this.#strides : this.#batchEnds;
    return marks.find((mark) => mark.index === index)?.chain;
  }

  /** Compares at the last common index. */
  compare(other: OutcomeMarks): ChainComparison {
    let last: ChainComparison = { kind: 'unknown' };
    let lastIndex = -1;
    for (const { index, chain } of [...this.#strides, ...this.#batchEnds]) {
      const otherChain = other.at(index);
      if (otherChain === undefined || index <= lastIndex) continue;
      lastIndex = index;
      last = { kind: otherChain === chain ? 'same' : 'different', index };
    }
    return last;
  }
}

const noteVersion = 1;
const chainBytes = 32;

/** A replica's report to the leader (`OutcomeNote` in protocol/peer.proto). */
export interface OutcomeNote {
  readonly appliedIndex: number;
  readonly marks: readonly ChainMark[];
  readonly quarantined: boolean;
}

export const encodeNote = (note: OutcomeNote): Buffer =>
  encodeProto(OutcomeNoteSchema, {
    version: noteVersion,
    appliedIndex: note.appliedIndex,
    marks: note.marks.map(({ index, chain }) => ({
      index,
      chain: Buffer.from(chain, 'hex'),
    })),
    quarantined: note.quarantined,
  });

/** Returns undefined if the note is malformed or has another version. */
export const decodeNote = (bytes: Uint8Array): OutcomeNote | undefined => {
  try {
    const note = decodeProto(OutcomeNoteSchema, bytes);
    const { version, appliedIndex, marks, quarantined } = note;
    if (version !== noteVersion || marks.length > noteMarksMax) return undefined;
    if (marks.some(({ chain }) => chain.length !== chainBytes)) return undefined;
    return {
      appliedIndex,
      marks: marks.map(({ index, chain }) => ({
        index,
        chain: bufferOf(chain).toString('hex'),
      })),
      quarantined,
    };
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};
