// Encodes and decodes log records (src/protocol/log.proto). Although checksummed, they are parsed
// as strictly as untrusted input.

import {
  BatchSchema,
  type HardState as HardStateMessage,
  type Record as RecordMessage,
} from '#protocol/generated/log_pb.js';
import { decodeProto, encodeProto, malformedMessage, uint64 } from '#protocol/protobuf.ts';
import {
  type Entry,
  type EntryKind,
  type HardState,
  type LogIndex,
  logIndex,
  nodeId,
  type Term,
  term,
} from '#raft/types.ts';

/** One change to the log. The records of a batch are written atomically. */
export type LogRecord =
  | { readonly kind: 'entry'; readonly entry: Entry }
  | { readonly kind: 'hard-state'; readonly hardState: HardState }
  /** Removes entries from `from` on. `previousTerm` is the term of the entry before. */
  | { readonly kind: 'truncate'; readonly from: LogIndex; readonly previousTerm: Term }
  /** Empties the log, which continues after this entry. */
  | { readonly kind: 'snapshot'; readonly index: LogIndex; readonly term: Term };

/** In the order of EntryKind in log.proto, which starts at 1. */
const entryKinds: readonly EntryKind[] = ['command', 'configuration', 'barrier'];

/** The size of a frame limits its records. */
const limits = { records: Number.POSITIVE_INFINITY };

/** Serializes a batch. */
export const encodeBatch = (records: readonly LogRecord[]): Buffer =>
  encodeProto(BatchSchema, {
    records: records.map((record) => ({ record: recordFields(record) })),
  });

/**
 * Decodes a batch. Each entry's `data` is a view into `bytes`.
 *
 * @throws CodedError `bad_request` for malformed input or an unknown record kind, which cannot
 *   safely be skipped
 */
export const decodeBatch = (bytes: Uint8Array): LogRecord[] =>
  decodeProto(BatchSchema, bytes, limits).records.map(recordFrom);

const recordFields = (record: LogRecord) => {
  switch (record.kind) {
    case 'entry': {
      const { entry } = record;
      const kind = entryKinds.indexOf(entry.kind) + 1;
      const value = {
        index: uint64(entry.index),
        term: uint64(entry.term),
        kind,
        data: entry.data,
      };
      return { case: 'entry', value } as const;
    }
    case 'hard-state':
      return { case: 'hardState', value: hardStateFields(record.hardState) } as const;
    case 'truncate': {
      const value = { from: uint64(record.from), previousTerm: uint64(record.previousTerm) };
      return { case: 'truncate', value } as const;
    }
    case 'snapshot': {
      const value = { index: uint64(record.index), term: uint64(record.term) };
      return { case: 'snapshot', value } as const;
    }
  }
};

const recordFrom = ({ record: { case: kind, value } }: RecordMessage): LogRecord => {
  switch (kind) {
    case 'entry': {
      const entryKind = entryKinds[value.kind - 1];
      if (entryKind === undefined) throw malformedMessage('an entry of an unknown kind');
      const index = logIndex(Number(value.index));
      const entry = { index, term: term(Number(value.term)), kind: entryKind, data: value.data };
      return { kind, entry };
    }
    case 'hardState':
      return { kind: 'hard-state', hardState: hardStateFrom(value) };
    case 'truncate':
      return {
        kind,
        from: logIndex(Number(value.from)),
        previousTerm: term(Number(value.previousTerm)),
      };
    case 'snapshot':
      return { kind, index: logIndex(Number(value.index)), term: term(Number(value.term)) };
    case undefined:
      throw malformedMessage('a record of an unknown kind');
  }
};

/** The fields of a HardState message. */
export const hardStateFields = (state: HardState) => ({
  term: uint64(state.term),
  votedFor: state.votedFor ?? '',
  commitIndex: uint64(state.commitIndex),
});

/** An absent message is the state of a new log. */
export const hardStateFrom = (message: HardStateMessage | undefined): HardState => ({
  term: term(Number(message?.term ?? 0)),
  votedFor: message?.votedFor ? nodeId(message.votedFor) : undefined,
  commitIndex: logIndex(Number(message?.commitIndex ?? 0)),
});
