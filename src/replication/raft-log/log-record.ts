// Encodes and decodes log records (src/protocol/log.proto). Although checksummed, they are parsed
// as strictly as untrusted input.

import {
  BatchSchema,
  type HardState as HardStateMessage,
  type Record as RecordMessage,
} from '#protocol/generated/log_pb.js';
import { decodeProto, encodeProto, type Fields, malformedMessage } from '#protocol/protobuf.ts';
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
  encodeProto(BatchSchema, { records: records.map(recordFields) });

/**
 * Decodes a batch. Each entry's `data` is a view into `bytes`.
 *
 * @throws CodedError `bad_request` for malformed input or an unknown record kind, which cannot
 *   safely be skipped
 */
export const decodeBatch = (bytes: Uint8Array): LogRecord[] =>
  decodeProto(BatchSchema, bytes, limits).records.map(recordFrom);

const recordFields = (record: LogRecord): Fields<RecordMessage> => {
  switch (record.kind) {
    case 'entry': {
      const { entry } = record;
      const kind = entryKinds.indexOf(entry.kind) + 1;
      return { entry: { index: entry.index, term: entry.term, kind, data: entry.data } };
    }
    case 'hard-state':
      return { hardState: record.hardState };
    case 'truncate':
      return { truncate: record };
    case 'snapshot':
      return { snapshot: record };
  }
};

const recordFrom = ({ entry, hardState, truncate, snapshot }: RecordMessage): LogRecord => {
  if (entry !== undefined) {
    const kind = entryKinds[entry.kind - 1];
    if (kind === undefined) throw malformedMessage('an entry of an unknown kind');
    const index = logIndex(entry.index);
    return { kind: 'entry', entry: { index, term: term(entry.term), kind, data: entry.data } };
  }
  if (hardState !== undefined) return { kind: 'hard-state', hardState: hardStateFrom(hardState) };
  if (truncate !== undefined) {
    const previousTerm = term(truncate.previousTerm);
    return { kind: 'truncate', from: logIndex(truncate.from), previousTerm };
  }
  if (snapshot === undefined) throw malformedMessage('a record of an unknown kind');
  return { kind: 'snapshot', index: logIndex(snapshot.index), term: term(snapshot.term) };
};

/** An absent message is the state of a new log. */
export const hardStateFrom = (message: HardStateMessage | null): HardState => ({
  term: term(message?.term ?? 0),
  votedFor: message?.votedFor ? nodeId(message.votedFor) : undefined,
  commitIndex: logIndex(message?.commitIndex ?? 0),
});
