// Encodes and decodes log records (src/protocol/log.proto). Although checksummed, they are parsed
// as strictly as untrusted input.

import { CodedError } from '#errors.ts';
import { unreachable } from '#invariant.ts';
import { WireReader, WireWriter, wireType } from '#protocol/wire.ts';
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

const batchField = { record: 1 } as const;
const recordField = { entry: 1, hardState: 2, truncate: 3, snapshot: 4 } as const;
const entryField = { index: 1, term: 2, kind: 3, data: 4 } as const;
const hardStateField = { term: 1, votedFor: 2, commitIndex: 3 } as const;
const truncateField = { from: 1, previousTerm: 2 } as const;
const snapshotField = { index: 1, term: 2 } as const;

const entryKinds: readonly EntryKind[] = ['command', 'configuration', 'barrier'];

/** Serializes a batch. */
export const encodeBatch = (records: Iterable<LogRecord>, writer = new WireWriter()): Buffer => {
  for (const record of records) {
    const start = writer.begin(batchField.record);
    writeRecord(writer, record);
    writer.end(start);
  }
  return writer.finish();
};

const writeRecord = (writer: WireWriter, record: LogRecord): void => {
  const start = writer.begin(recordFieldOf[record.kind]);
  switch (record.kind) {
    case 'entry':
      writeUnlessZero(writer, entryField.index, record.entry.index);
      writeUnlessZero(writer, entryField.term, record.entry.term);
      writeUnlessZero(writer, entryField.kind, entryKinds.indexOf(record.entry.kind) + 1);
      if (record.entry.data.length > 0) writer.bytesField(entryField.data, record.entry.data);
      break;
    case 'hard-state':
      writeHardState(writer, record.hardState);
      break;
    case 'truncate':
      writeUnlessZero(writer, truncateField.from, record.from);
      writeUnlessZero(writer, truncateField.previousTerm, record.previousTerm);
      break;
    case 'snapshot':
      writeUnlessZero(writer, snapshotField.index, record.index);
      writeUnlessZero(writer, snapshotField.term, record.term);
      break;
    default:
      unreachable(record);
  }
  writer.end(start);
};

const recordFieldOf = {
  entry: recordField.entry,
  'hard-state': recordField.hardState,
  truncate: recordField.truncate,
  snapshot: recordField.snapshot,
} as const;

/** Writes the fields of a hard state, without a tag or length. */
export const writeHardState = (writer: WireWriter, hardState: HardState): void => {
  writeUnlessZero(writer, hardStateField.term, hardState.term);
  if (hardState.votedFor !== undefined) {
    writer.stringField(hardStateField.votedFor, hardState.votedFor);
  }
  writeUnlessZero(writer, hardStateField.commitIndex, hardState.commitIndex);
};

const writeUnlessZero = (writer: WireWriter, field: number, value: number): void => {
  if (value !== 0) writer.varintField(field, value);
};

/**
 * Decodes a batch. Each entry's `data` is a view into `bytes`.
 *
 * @throws CodedError `bad_request` for malformed input or an unknown record kind, which cannot
 *   safely be skipped
 */
export const decodeBatch = (bytes: Uint8Array): LogRecord[] => {
  const records: LogRecord[] = [];
  const reader = new WireReader(bytes);
  while (!reader.done) {
    const tag = reader.tag();
    if (tag !== bytesTag(batchField.record))
      throw corruptRecordError('a batch has a field that is not a record');
    const batch = reader.enter();
    const kind = reader.tag();
    const record = reader.enter();
    records.push(readRecord(kind, reader));
    reader.leave(record);
    if (!reader.done) throw corruptRecordError('a record has more than one kind');
    reader.leave(batch);
  }
  return records;
};

/** Decodes the nested message that the reader has entered. */
const readRecord = (tag: number, reader: WireReader): LogRecord => {
  switch (tag) {
    case bytesTag(recordField.entry):
      return { kind: 'entry', entry: readEntry(reader) };
    case bytesTag(recordField.hardState):
      return { kind: 'hard-state', hardState: readHardState(reader) };
    case bytesTag(recordField.truncate): {
      const fields = readVarintFields(reader);
      return {
        kind: 'truncate',
        from: logIndex(fields[truncateField.from] ?? 0),
        previousTerm: term(fields[truncateField.previousTerm] ?? 0),
      };
    }
    case bytesTag(recordField.snapshot): {
      const fields = readVarintFields(reader);
      return {
        kind: 'snapshot',
        index: logIndex(fields[snapshotField.index] ?? 0),
        term: term(fields[snapshotField.term] ?? 0),
      };
    }
    default:
      throw corruptRecordError('a record of an unknown kind');
  }
};

const noData = new Uint8Array(0);

const readEntry = (reader: WireReader): Entry => {
  let index = 0;
  let entryTerm = 0;
  let kind: EntryKind | undefined;
  let data: Uint8Array = noData;
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === varintTag(entryField.index)) index = reader.varint();
    else if (tag === varintTag(entryField.term)) entryTerm = reader.varint();
    else if (tag === varintTag(entryField.kind)) kind = entryKinds[reader.varint() - 1];
    else if (tag === bytesTag(entryField.data)) data = reader.bytes();
    else reader.skip(tag);
  }
  if (kind === undefined) throw corruptRecordError('an entry of an unknown kind');
  return { index: logIndex(index), term: term(entryTerm), kind, data };
};

/** Decodes a hard state. Throws CodedError `bad_request` for malformed input. */
export const decodeHardState = (bytes: Uint8Array): HardState =>
  readHardState(new WireReader(bytes));

const readHardState = (reader: WireReader): HardState => {
  let stateTerm = 0;
  let votedFor: string | undefined;
  let commitIndex = 0;
  while (!reader.done) {
    const tag = reader.tag();
    if (tag === varintTag(hardStateField.term)) stateTerm = reader.varint();
    else if (tag === bytesTag(hardStateField.votedFor)) votedFor = reader.string();
    else if (tag === varintTag(hardStateField.commitIndex)) commitIndex = reader.varint();
    else reader.skip(tag);
  }
  return {
    term: term(stateTerm),
    votedFor: votedFor === undefined || votedFor === '' ? undefined : nodeId(votedFor),
    commitIndex: logIndex(commitIndex),
  };
};

/** The varint fields of a message by field number. */
const readVarintFields = (reader: WireReader): Record<number, number> => {
  const fields: Record<number, number> = {};
  while (!reader.done) {
    const tag = reader.tag();
    if (tag % 8 === wireType.varint) fields[Math.floor(tag / 8)] = reader.varint();
    else reader.skip(tag);
  }
  return fields;
};

const bytesTag = (field: number): number => field * 8 + wireType.bytes;
const varintTag = (field: number): number => field * 8 + wireType.varint;
const corruptRecordError = (reason: string): CodedError =>
  new CodedError('bad_request', `corrupt log record: ${reason}`);
