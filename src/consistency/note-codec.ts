// The note in the answer to a heartbeat: how far a replica is and what it did (OutcomeNote in
// src/protocol/peer.proto). What cannot be read is no note: a peer's bytes are never believed.

import { CodedError } from '#errors.ts';
import { OutcomeNoteSchema } from '#protocol/generated/peer_pb.js';
import { bufferOf, decodeProto, encodeProto } from '#protocol/protobuf.ts';
import { noteMarksMax } from './bounds.ts';
import type { ChainMark } from './marks.ts';

/** The version of the note. */
const noteVersion = 1;
const chainBytes = 32;

/** What a replica tells the leader. */
export interface OutcomeNote {
  readonly appliedIndex: number;
  readonly marks: readonly ChainMark[];
  readonly quarantined: boolean;
}

export const encodeNote = (note: OutcomeNote): Buffer =>
  encodeProto(OutcomeNoteSchema, {
    version: noteVersion,
    appliedIndex: BigInt(note.appliedIndex),
    marks: note.marks.map(({ index, chain }) => ({
      index: BigInt(index),
      chain: Buffer.from(chain, 'hex'),
    })),
    quarantined: note.quarantined,
  });

/** The note in these bytes; undefined for another version and for anything broken. */
export const decodeNote = (bytes: Uint8Array): OutcomeNote | undefined => {
  try {
    const { version, appliedIndex, marks, quarantined } = decodeProto(OutcomeNoteSchema, bytes);
    if (version !== noteVersion || marks.length > noteMarksMax) return undefined;
    if (marks.some(({ chain }) => chain.length !== chainBytes)) return undefined;
    return {
      appliedIndex: Number(appliedIndex),
      marks: marks.map(({ index, chain }) => ({
        index: Number(index),
        chain: bufferOf(chain).toString('hex'),
      })),
      quarantined,
    };
  } catch (error) {
    if (error instanceof CodedError) return undefined;
    throw error;
  }
};
